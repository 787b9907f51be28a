# The certificate exists only on the brokers, so any machine can run the playbooks. These tasks also ask the brokers that --limit leaves out.
- name: Read the state of peer TLS
  ansible.builtin.script: {cmd: peer_state.py, executable: "{{ corelog_python }}"}
  register: corelog_own_peer_state
  changed_when: false
  check_mode: false

- name: Read it on the brokers that are left out
  ansible.builtin.script: {cmd: peer_state.py, executable: "{{ hostvars[item].ansible_python_interpreter | default('python3') }}"}
  loop: "{{ groups.brokers | reject('in', ansible_play_hosts) | list }}"
  delegate_to: "{{ item }}"
  register: corelog_other_peer_states
  run_once: true
  ignore_unreachable: true
  changed_when: false
  check_mode: false

- name: List the states
  ansible.builtin.set_fact:
    corelog_peer_states: >-
      {%- set states = {} -%}
      {%- for name in ansible_play_hosts if hostvars[name].corelog_own_peer_state.stdout_lines is defined -%}
        {%- set _ = states.update({name: hostvars[name].corelog_own_peer_state.stdout_lines[-1] | from_json}) -%}
      {%- endfor -%}
      {%- for other in corelog_other_peer_states.results | default([]) -%}
        {%- set _ = states.update({other.item: other.stdout_lines[-1] | from_json if other.stdout_lines | default([]) else none}) -%}
      {%- endfor -%}
      {{ states }}
  run_once: true

- vars:
    holders: "{{ corelog_peer_states | dict2items | selectattr('value') | selectattr('value.has_certificate') | map(attribute='key') | list }}"
    silent: "{{ corelog_peer_states | dict2items | rejectattr('value') | map(attribute='key') | list }}"
  run_once: true
  block:
    - name: Stop if only an unreachable broker may have the peer certificate
      ansible.builtin.fail:
        msg: "cannot ask {{ silent | join(', ') }} for the peer certificate; bring a deployed broker back, or remove those from the inventory"
      when: holders | length == 0 and silent | length > 0

    - name: Read the peer certificate
      ansible.builtin.slurp: {src: /etc/corelog/ansible-peer.pem}
      loop: "{{ holders[:1] }}"
      delegate_to: "{{ item }}"
      register: corelog_kept_key_store
      no_log: true

    - name: Keep or generate the peer certificate
      ansible.builtin.set_fact:
        corelog_peer_key_store: >-
          {{ corelog_kept_key_store.results[0].content | b64decode if holders else 'corelog-peer' | corelog_new_key_store }}
      no_log: true

- name: Choose this broker's step
  ansible.builtin.set_fact:
    corelog_peer_step: "{{ corelog_peer_states | corelog_next_peer_step(inventory_hostname) }}"
