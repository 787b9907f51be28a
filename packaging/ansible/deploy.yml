# Deploys a lasting cluster, adds brokers to it, or changes its configs. README.md has the commands and the variables.
- name: Check the inventory
  hosts: localhost
  gather_facts: false
  tasks:
    - ansible.builtin.import_role: {name: corelog, tasks_from: inventory}

- name: Check every broker, then start those that are not running
  hosts: brokers
  gather_facts: false
  become: true
  any_errors_fatal: true
  tasks:
    - ansible.builtin.import_role: {name: corelog, tasks_from: nodes}
    - ansible.builtin.import_role: {name: corelog, tasks_from: check}
    - ansible.builtin.import_role: {name: corelog, tasks_from: install}
      when: not corelog_state.running

# The cluster may never become healthy while such a broker runs, so this comes before the wait.
- name: Correct the brokers whose last change failed, one at a time
  hosts: brokers
  gather_facts: false
  become: true
  any_errors_fatal: true
  serial: 1
  tasks:
    - when: corelog_state.running and not corelog_state.current and not corelog_state.was_healthy
      block:
        - ansible.builtin.import_role: {name: corelog, tasks_from: can_stop}
        - ansible.builtin.import_role: {name: corelog, tasks_from: install}

- name: Check the cluster through every broker
  hosts: brokers
  gather_facts: false
  become: true
  any_errors_fatal: true
  tasks:
    - ansible.builtin.import_role: {name: corelog, tasks_from: health}

- name: Restart the brokers whose package or configs differ, one at a time
  hosts: brokers
  gather_facts: false
  become: true
  any_errors_fatal: true
  serial: 1
  tasks:
    - when: corelog_state.running and not corelog_state.current and corelog_state.was_healthy
      block:
        - ansible.builtin.import_role: {name: corelog, tasks_from: can_stop}
        - ansible.builtin.import_role: {name: corelog, tasks_from: install}
        - ansible.builtin.import_role: {name: corelog, tasks_from: health}

# A cluster that ran without peer TLS needs two more rolling restarts. Each must reach every broker, so --limit postpones them.
- name: Connect to the other brokers with TLS, one broker at a time
  hosts: brokers
  gather_facts: false
  become: true
  any_errors_fatal: true
  serial: 1
  tasks:
    - ansible.builtin.include_role: {name: corelog, tasks_from: next_peer_step}
      when: corelog_peer_step | default(0) == 1 and ansible_play_hosts_all | length == groups.brokers | length

- name: Refuse peers without TLS, one broker at a time
  hosts: brokers
  gather_facts: false
  become: true
  any_errors_fatal: true
  serial: 1
  tasks:
    - ansible.builtin.include_role: {name: corelog, tasks_from: next_peer_step}
      when: corelog_peer_step | default(0) == 2 and ansible_play_hosts_all | length == groups.brokers | length
