- name: Wait until this broker can be stopped
  ansible.builtin.script: {cmd: "host.py await-can-stop {{ corelog_argument }}", executable: "{{ corelog_python }}"}
  changed_when: false
