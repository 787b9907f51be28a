# These tasks leave nothing on the hosts. With any_errors_fatal, a failure on one host ends the run for all.
# --limit skips the play that checks the inventory.
- ansible.builtin.import_tasks: names.yml
  when: ansible_limit is defined
  run_once: true

- name: Check the variables
  ansible.builtin.fail:
    msg: "{{ problems }}"
  when: problems | length > 0
  vars:
    rules:
      - broken: "{{ not (corelog_package is abs and corelog_package is file) }}"
        text: set corelog_package to the absolute path of a .deb or a tarball from scripts/package
      - broken: "{{ corelog_data_paths | length == 0 or corelog_data_paths | reject('abs') | list | length > 0 }}"
        text: corelog_data_dir must be an absolute path, or a list of them
      - broken: "{{ corelog_configs is not mapping or corelog_configs.values() | select('none') | list | length > 0 }}"
        text: corelog_configs must map config names to values
      - broken: "{{ ['node.id', 'broker.id', 'broker.rack', 'log.dir', 'log.dirs'] | select('in', corelog_configs) | list | length > 0 }}"
        text: set node_id, rack and corelog_data_dir in the inventory, not their configs in corelog_configs
      - broken: >-
          {{ corelog_is_broker and corelog_configs is mapping
             and (corelog_all_configs.listeners | string) is not search(':' ~ corelog_port ~ '(?![0-9])') }}
        text: "listeners in corelog_configs must include corelog_port ({{ corelog_port }}), on which the playbooks check the broker"
      - broken: >-
          {{ corelog_action != 'reproduce' and not corelog_without_login | bool and corelog_configs is mapping
             and 'listeners' not in corelog_configs
             and corelog_configs['listener.security.protocol.map'] | default('') | string is not search('(?<![A-Z_])PLAINTEXT:S')
             and corelog_own_address is not match('(127[.][0-9.]+|::1|localhost)$') }}
        text: >-
          whoever reaches {{ corelog_own_address }} could read and delete all data; set up logins (see 'Security' in
          packaging/ansible/README.md), or accept that with corelog_without_login=true in the inventory
      - broken: >-
          {{ corelog_environment is not mapping or corelog_environment.values() | select('none') | list | length > 0
             or corelog_environment | map('string') | reject('match', '[A-Za-z_][A-Za-z0-9_]*$') | list | length > 0 }}
        text: corelog_environment must map the names of environment variables to values
      - broken: "{{ corelog_voters is string or corelog_voters | reject('in', groups.brokers) | list | length > 0 }}"
        text: corelog_voters must be a list of hosts of the group 'brokers'
    problems: "{{ rules | selectattr('broken') | map(attribute='text') | list }}"

- name: Unpack the package on this machine
  ansible.builtin.set_fact:
    corelog_package_hash: "{{ lookup('pipe', [role_path ~ '/files/unpack', corelog_package, corelog_scratch] | map('quote') | join(' ')) }}"
  run_once: true

- ansible.builtin.include_tasks: peer_tls.yml
  when: corelog_generates_peer_tls

- name: Look for other installations, used ports, old data and too little disk space
  ansible.builtin.script: {cmd: "host.py inspect {{ corelog_argument }}", executable: "{{ corelog_python }}"}
  register: corelog_inspection
  changed_when: false
  check_mode: false

- name: Look for unused disks
  ansible.builtin.script: {cmd: "disks.py {{ request | to_json | b64encode }}", executable: "{{ corelog_python }}"}
  vars:
    request: {data_paths: "{{ corelog_data_paths }}", is_deployed: "{{ corelog_state.deployed }}"}
  register: corelog_disks
  changed_when: false
  check_mode: false
  when: corelog_is_broker and not corelog_allow_root_volume | bool

- ansible.builtin.import_tasks: findings.yml
  vars:
    corelog_results: "{{ [corelog_inspection, corelog_disks] }}"

- ansible.builtin.import_tasks: ports.yml

# The script module runs a temporary copy of the program, which also shows that the package fits the host's CPU and glibc.
- name: Run preflight
  ansible.builtin.script:
    cmd: >-
      {{ (corelog_scratch ~ '/' ~ corelog_package_hash ~ '/corelog') | quote }} preflight
      --data {{ (corelog_data_paths | join(',') if corelog_is_broker else '/var/tmp') | quote }}
      {% if corelog_is_broker and corelog_data_paths | length > 1 -%}
      --set node.id={{ corelog_node.id | quote }} --set metadata.log.dir={{ corelog_metadata_dir | quote }}
      {%- endif %}
  register: corelog_preflight
  changed_when: false
  check_mode: false
  # A load machine stores nothing, so only a program that cannot run at all fails there.
  failed_when: corelog_preflight.rc not in ([0] if corelog_is_broker else [0, 3])
  when: not corelog_state.current

- name: Show the warnings of preflight
  ansible.builtin.debug:
    msg: "{{ warnings }}"
  vars:
    warnings: "{{ corelog_preflight.stdout_lines | default([]) | select('match', 'WARN| +fix:') | list }}"
  when: corelog_is_broker and warnings | length > 0
