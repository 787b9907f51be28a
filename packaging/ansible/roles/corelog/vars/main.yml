corelog_is_broker: "{{ inventory_hostname in groups.brokers }}"
corelog_is_worker: "{{ corelog_action == 'reproduce' and inventory_hostname in groups.load | default([]) }}"
corelog_python: "{{ ansible_python_interpreter | default('python3') }}"

# From the inventory alone, so that a run with --limit writes the same configs.
corelog_nodes: >-
  {%- set nodes = {} -%}
  {%- for name in groups.brokers | default([]) -%}
    {%- set host = hostvars[name] -%}
    {%- set address = host.corelog_address | default(host.ansible_host) | default(name) -%}
    {%- set _ = nodes.update({name: {
          'id': host.node_id | default(loop.index) | string,
          'number': host.node_id | default(loop.index) | int,
          'rack': host.rack | default('') | string,
          'kafka': ('[%s]:%s' if ':' in address else '%s:%s') | format(address, host.corelog_port | default(9092)),
          'peer': ('[%s]:%s' if ':' in address else '%s:%s') | format(address, host.corelog_peer_port | default(9093))}}) -%}
  {%- endfor -%}
  {{ nodes }}
corelog_node: "{{ corelog_nodes[inventory_hostname] | default({'id': ''}) }}"

# The lowest id of each rack comes first, so that the loss of one rack leaves a majority.
corelog_voter_names: >-
  {%- set by_id = corelog_nodes | dict2items | sort(attribute='value.number') -%}
  {%- set first = by_id | unique(case_sensitive=true, attribute='value.rack') | list -%}
  {{ corelog_voters or ((first + by_id) | map(attribute='key') | unique(case_sensitive=true) | list)[:3 if by_id | length >= 3 else 1] }}

corelog_own_address: "{{ corelog_address | default(ansible_host) | default(inventory_hostname) }}"
corelog_url_host: "{{ ('[%s]' if ':' in corelog_own_address else '%s') | format(corelog_own_address) }}"
corelog_broker_endpoints:
  kafka: "{{ corelog_url_host }}:{{ corelog_port }}"
  peer: "{{ corelog_url_host }}:{{ corelog_peer_port }}"
  admin: "{{ corelog_url_host }}:{{ corelog_admin_port }}"
corelog_endpoints: >-
  {{ (corelog_broker_endpoints if corelog_is_broker else {})
     | combine({'worker': corelog_url_host ~ ':' ~ corelog_worker_port} if corelog_is_worker else {}) }}

# A list, or paths separated by commas.
corelog_data_paths: "{{ (corelog_data_dir.split(',') if corelog_data_dir is string else corelog_data_dir) | map('trim') | list }}"
corelog_metadata_dir: "{{ corelog_configs['metadata.log.dir'] | default('') }}"

# A reproduction keeps its logs in a directory of its own, which the clean-up can delete as a whole.
corelog_log_dir: "{{ corelog_data_paths | product(['/reproduce-' ~ corelog_run if corelog_run else '']) | map('join') | join(',') }}"

corelog_base_configs:
  node.id: "{{ corelog_node.id }}"
  log.dirs: "{{ corelog_log_dir }}"
  listeners: "PLAINTEXT://{{ corelog_broker_endpoints.kafka }}"
  peer.listener: "{{ corelog_broker_endpoints.peer }}"
  admin.listener: "{{ corelog_broker_endpoints.admin }}"
  controller.quorum.voters: >-
    {% for node in corelog_voter_names | map('extract', corelog_nodes) %}{{ node.id }}@{{ node.peer }}{{ '' if loop.last else ',' }}{% endfor %}

# Leader moves and scrubbing are not part of the predicted load.
corelog_reproduce_configs:
  auto.leader.rebalance.enable: false
  replica.scrub.bytes.per.second: 0

# A reproduction measures without TLS. Each of these configs can choose the peer listener's protocol or certificate.
corelog_generates_peer_tls: >-
  {{ corelog_action != 'reproduce' and corelog_configs | select('match', corelog_peer_config_names) | list | length == 0 }}
corelog_peer_config_names: '(peer\.security\.protocol|peer\.tls\.|listener\.name\.peer\.|security\.inter\.broker\.|inter\.broker\.listener\.|controller\.listener\.)'

# By corelog_peer_step, which filter_plugins/peer_tls.py explains. The CA has signed only this certificate, so it needs no host names.
corelog_peer_configs: >-
  {{ {'peer.security.protocol': 'SSL',
      'listener.name.peer.ssl.keystore.location': '/etc/corelog/ansible-peer.pem',
      'listener.name.peer.ssl.truststore.location': '/etc/corelog/ansible-peer-ca.crt',
      'listener.name.peer.ssl.endpoint.identification.algorithm': ''}
     | combine({'peer.tls.migration': ['accept', 'connect'][corelog_peer_step - 1]} if corelog_peer_step < 3 else {})
     if corelog_peer_step > 0 else {} }}

corelog_all_configs: >-
  {{ corelog_base_configs
     | combine(corelog_peer_configs)
     | combine({'broker.rack': corelog_node.rack} if corelog_node.rack else {})
     | combine(corelog_reproduce_configs if corelog_action == 'reproduce' else {})
     | combine(corelog_configs) }}

# With as many racks as replicas, each rack holds one whole replica of the load, however few brokers it has.
corelog_load_share: >-
  {%- set racks = corelog_nodes.values() | map(attribute='rack') | list -%}
  {%- set rack_count = racks | unique(case_sensitive=true) | length -%}
  {{ [3 / racks | length, 1 / racks.count(corelog_node.rack) if rack_count <= 3 else 0] | max }}

# The fields of Request in files/host.py.
corelog_request:
  action: "{{ corelog_action }}"
  run: "{{ corelog_run }}"
  alone: "{{ groups.brokers | length == 1 }}"
  endpoints: "{{ corelog_endpoints }}"
  bootstrap: "{{ corelog_nodes.values() | map(attribute='kafka') | join(',') }}"
  node_id: "{{ corelog_node.id }}"
  data_dir: "{{ corelog_data_paths | join(',') }}"
  metadata_dir: "{{ corelog_metadata_dir }}"
  log_dir: "{{ corelog_log_dir }}"
  disk_bytes_min: >-
    {{ (corelog_load_bytes * corelog_load_share | float + corelog_spare_bytes if corelog_load_bytes and corelog_is_broker
        else corelog_disk_bytes_min) | int }}
  package_format: "{{ 'deb' if corelog_package.endswith('.deb') else 'tarball' }}"
  package_hash: "{{ corelog_package_hash | default('') }}"
  config_hash: >-
    {{ ([corelog_all_configs, corelog_environment] if corelog_environment else corelog_all_configs)
       | to_json(sort_keys=true) | hash('sha256') if corelog_is_broker else '' }}
  peer_step: "{{ corelog_peer_step }}"
  has_own_peer_certificate: "{{ 'listener.name.peer.ssl.keystore.location' in corelog_configs }}"
  health_timeout: "{{ corelog_health_timeout | string }}"
  allow_stop: "{{ corelog_allow_stop if corelog_allow_stop is string else corelog_allow_stop | join(',') }}"
  command_config: "{{ corelog_command_config }}"
corelog_state: "{{ corelog_inspection.stdout_lines[-1] | from_json }}"
corelog_argument: "{{ corelog_request | to_json | b64encode }}"
