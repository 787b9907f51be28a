# `corelog-perf reproduce` runs these steps, and passes the node ids in CORELOG_BROKERS.
- when: corelog_is_broker and corelog_node.id in lookup('env', 'CORELOG_BROKERS').split(',')
  block:
    - name: Kill the broker
      ansible.builtin.script: {cmd: "host.py kill {{ corelog_argument }}", executable: "{{ corelog_python }}"}
      tags: [never, kill]

    - name: Start the killed broker
      ansible.builtin.script: {cmd: "host.py revive {{ corelog_argument }}", executable: "{{ corelog_python }}"}
      tags: [never, restart]
