- name: Remove what the reproduction created
  ansible.builtin.script: {cmd: "host.py clean {{ corelog_argument }}", executable: "{{ corelog_python }}"}
  register: corelog_cleaning
  changed_when: corelog_cleaning.rc == 0 and (corelog_cleaning.stdout_lines[-1] | from_json).removed

- name: Save the end of the host's log on this machine
  ansible.builtin.copy:
    dest: "{{ corelog_scratch }}/logs/{{ inventory_hostname }}.log"
    content: "{{ (corelog_cleaning.stdout_lines[-1] | from_json).log }}"
    mode: "0644"
  delegate_to: localhost
  vars: {ansible_become: false}
  changed_when: false
  when: corelog_run != '' and corelog_cleaning is changed
