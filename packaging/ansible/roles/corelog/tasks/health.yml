- name: Wait until the cluster is healthy
  ansible.builtin.script: {cmd: "host.py await-health {{ corelog_argument }}", executable: "{{ corelog_python }}"}
  changed_when: false
  when: corelog_is_broker
