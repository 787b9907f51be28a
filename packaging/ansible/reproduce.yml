# The steps of a reproduction on the hosts. scripts/machines runs one step at a time, and measures between them.
- name: Check the inventory
  hosts: localhost
  gather_facts: false
  vars: {corelog_action: reproduce}
  tasks:
    - ansible.builtin.import_role: {name: corelog, tasks_from: inventory}
      tags: [never, check, clean]

- name: Reproduce the estimate
  hosts: brokers:load
  gather_facts: false
  become: true
  any_errors_fatal: true
  vars: {corelog_action: reproduce}
  tasks:
    - ansible.builtin.import_role: {name: corelog, tasks_from: nodes}
      tags: [never, check, install, kill, restart]

    - tags: [never, check]
      block:
        - ansible.builtin.import_role: {name: corelog, tasks_from: check}
        - name: Save the addresses and the preflight results on this machine
          ansible.builtin.copy:
            dest: "{{ corelog_scratch }}/hosts/{{ inventory_hostname }}.json"
            content: "{{ {'endpoints': corelog_endpoints, 'preflight': corelog_preflight.stdout_lines | default([])} | to_json }}"
            mode: "0600"
          delegate_to: localhost
          vars: {ansible_become: false}
          changed_when: false

    - tags: [never, install]
      block:
        - ansible.builtin.import_role: {name: corelog, tasks_from: install}
        - ansible.builtin.import_role: {name: corelog, tasks_from: health}

    - ansible.builtin.import_role: {name: corelog, tasks_from: failure}

- name: Clean up on every host that answers
  hosts: brokers:load
  gather_facts: false
  become: true
  vars: {corelog_action: reproduce}
  tasks:
    - tags: [never, clean]
      block:
        - ansible.builtin.import_role: {name: corelog, tasks_from: nodes}
        - ansible.builtin.import_role: {name: corelog, tasks_from: clean}
