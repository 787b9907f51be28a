# A misspelled name must not prevent a clean-up.
- when: "'clean' not in ansible_run_tags"
  vars:
    default_values: "{{ lookup('file', role_path ~ '/defaults/main.yml') | from_yaml }}"
    findings: "{{ hostvars | corelog_inventory_names(groups, default_values.keys() | list) }}"
  block:
    - name: Show what the playbooks do not read
      ansible.builtin.debug:
        msg: "{{ findings.warnings | map('regex_replace', '^', 'warning: ') | list }}"
      when: findings.warnings | length > 0

    - name: Check the spelling of the variables and groups
      ansible.builtin.fail:
        msg: "{{ findings.errors }}"
      when: findings.errors | length > 0
