# prometheus --config.file=prometheus.yml
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files: [alerts.yml]
scrape_configs:
  - job_name: esker
    # If the nodes have passwords, only an unrestricted user gets the names of keyspaces:
    # basic_auth: {username: default, password_file: esker-password}
    # With TLS:
    # scheme: https
    # tls_config: {ca_file: tls/ca.pem}
    static_configs:
      # The HTTP port of each node.
      - targets: ["127.0.0.1:8379"]
