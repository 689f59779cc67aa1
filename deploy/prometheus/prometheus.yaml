# Scrapes one wpd cluster that has TLS and tokens. Without them, remove scheme, tls_config and
# authorization. docs/operations/monitor.md explains the rest.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yaml]

scrape_configs:
  - job_name: wpd # one job for each cluster, with "wpd" in its name
    scheme: https
    tls_config: {ca_file: ca.crt}
    authorization: {credentials_file: metrics.token}
    static_configs:
      - targets: [10.0.0.1:7073, 10.0.0.2:7073, 10.0.0.3:7073]
