# Ansible evaluates a variable again at each use, and this one reads the variables of every broker.
- name: List the brokers
  ansible.builtin.set_fact:
    corelog_nodes: "{{ corelog_nodes }}"
  run_once: true
