- name: Record the state of the host before the change
  ansible.builtin.script: {cmd: "host.py claim {{ corelog_argument }}", executable: "{{ corelog_python }}"}

- name: Copy the package
  ansible.builtin.copy: {src: "{{ corelog_package }}", dest: /var/lib/corelog-ansible/package, mode: "0600"}

- name: Install the package
  ansible.builtin.script: {cmd: "host.py install {{ corelog_argument }}", executable: "{{ corelog_python }}"}

- name: Write the peer certificate
  ansible.builtin.copy:
    content: "{{ corelog_peer_key_store | corelog_authority if item.endswith('.crt') else corelog_peer_key_store }}"
    dest: "/etc/corelog/{{ item }}"
    owner: root
    group: corelog
    mode: "0640"
  loop: [ansible-peer-ca.crt, ansible-peer.pem]
  diff: false
  no_log: true
  when: corelog_peer_step > 0

- name: Write server.properties
  ansible.builtin.template: {src: server.properties.j2, dest: /etc/corelog/server.properties, owner: root, group: corelog, mode: "0640"}
  # The configs may hold passwords.
  diff: false
  when: corelog_is_broker

- name: Write the broker's environment
  ansible.builtin.template: {src: environment.j2, dest: /etc/corelog/ansible.env, owner: root, group: root, mode: "0600"}
  diff: false
  when: corelog_is_broker

- name: Start or restart Corelog
  ansible.builtin.script: {cmd: "host.py start {{ corelog_argument }}", executable: "{{ corelog_python }}"}
