- ansible.builtin.import_tasks: can_stop.yml

- name: Choose the next step of peer TLS
  ansible.builtin.set_fact:
    corelog_peer_step: "{{ corelog_peer_step + 1 }}"

- ansible.builtin.import_tasks: install.yml
- ansible.builtin.import_tasks: health.yml
