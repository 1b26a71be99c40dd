#cloud-config
# User data of the instance for monitoring; see ../ec2.md. Every process on an instance can read its user data, so this
# holds no secret. The files are written before the packages are installed, so no service ever runs with Debian's defaults.
hostname: @HOST@
manage_etc_hosts: localhost
package_update: true
package_upgrade: true
packages: [prometheus, prometheus-alertmanager]
# Prometheus recommends an exporter that would listen on every address.
apt: {conf: 'APT::Install-Recommends "false";'}

write_files:
  - path: /etc/default/prometheus
    content: |
      ARGS="--web.listen-address=127.0.0.1:9090 --storage.tsdb.retention.size=10GB"

  - path: /etc/prometheus/prometheus.yml
    content: |
      global: {scrape_interval: 15s, evaluation_interval: 15s}
      rule_files: [rules/*.yml]
      alerting:
        alertmanagers:
          - static_configs: [{targets: ["127.0.0.1:9093"]}]
      scrape_configs:
        - job_name: rockpool
          static_configs:
            - targets: ["10.0.1.10:7480", "10.0.2.10:7480", "10.0.3.10:7480"]

  - path: /etc/default/prometheus-alertmanager
    content: |
      ARGS="--web.listen-address=127.0.0.1:9093 --cluster.listen-address="
