- ansible.builtin.import_tasks: names.yml

- name: Check the groups, racks and node ids
  ansible.builtin.fail:
    msg: "{{ problems }}"
  when: problems | length > 0
  vars:
    nodes: "{{ corelog_nodes.values() | list }}"
    ids: "{{ nodes | map(attribute='id') | list }}"
    without_rack: "{{ corelog_nodes | dict2items | rejectattr('value.rack') | map(attribute='key') | list }}"
    is_reproduction: "{{ corelog_action == 'reproduce' }}"
    rules:
      - broken: "{{ nodes | length < (3 if is_reproduction else 1) }}"
        text: "the group 'brokers' needs at least {{ '3 hosts' if is_reproduction else 'one host' }}"
      - broken: "{{ is_reproduction and not groups.load | default([]) }}"
        text: "the group 'load' needs at least one host"
      - broken: "{{ without_rack | length > 0 and (is_reproduction or without_rack | length < nodes | length) }}"
        text: "set rack for {{ without_rack | join(', ') }}"
      - broken: "{{ ids | select('match', '(0|[1-9][0-9]*)$') | unique | length < nodes | length }}"
        text: "each broker needs a node_id of its own, a whole number; found {{ ids | join(', ') }}"
      - broken: "{{ nodes | map(attribute='peer') | unique | length < nodes | length }}"
        text: two brokers have the same address
    problems: "{{ rules | selectattr('broken') | map(attribute='text') | list }}"
