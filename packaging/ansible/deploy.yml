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
