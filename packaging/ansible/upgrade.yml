# The steps of deploy.yml. Here the package may differ from the installed one, and every broker must already be deployed.
- ansible.builtin.import_playbook: deploy.yml
  vars:
    corelog_action: upgrade
