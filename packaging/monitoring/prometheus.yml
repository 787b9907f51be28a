# A Prometheus config for one Corelog cluster. Copy the job and the rule file into your own config.

global:
  scrape_interval: 15s # The rules need 1m or less.
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  # Use one job for each cluster, and start its name with "corelog". The rules and the dashboard tell clusters apart by the job.
  - job_name: corelog
    static_configs:
      # The admin.listener of every node, including nodes that are only controllers. By default it accepts only local connections.
      - targets: ["one.example:9644", "two.example:9644", "three.example:9644"]
    # For a cluster with logins. With ACLs, the user needs:
    #   corelog acl add --principal User:prometheus --operation Describe --cluster --topic '*' --group '*'
    #scheme: https
    #tls_config: {ca_file: /etc/prometheus/corelog-ca.crt}
    #basic_auth: {username: prometheus, password_file: /etc/prometheus/corelog.password}
