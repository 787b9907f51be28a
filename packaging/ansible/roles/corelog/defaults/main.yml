# ../../../README.md describes these variables.
corelog_package: ""
corelog_data_dir: /var/lib/corelog
corelog_allow_root_volume: false
corelog_without_login: false
corelog_configs: {}
corelog_environment: {}
corelog_port: 9092
corelog_peer_port: 9093
corelog_admin_port: 9644
corelog_worker_port: 9096
corelog_voters: []
corelog_disk_bytes_min: 2000000000
corelog_health_timeout: "{{ '5m' if corelog_action == 'reproduce' else '30m' }}"
corelog_allow_stop: []
corelog_command_config: ""

# The playbooks and scripts/machines set these.
corelog_action: deploy
corelog_scratch: "{{ '~/.cache/corelog' | expanduser }}"
corelog_run: ""
corelog_peer_step: 0
corelog_load_bytes: 0
corelog_spare_bytes: 0
