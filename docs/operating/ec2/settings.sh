# shellcheck shell=bash disable=SC2034
# Edit these before you start; see ../ec2.md.
export AWS_REGION=eu-west-1
zones=(eu-west-1a eu-west-1b eu-west-1c)
# Bucket names are global, so choose one that nobody has.
bucket=example-rockpool-backups
# Where SSH may come from: your own public address.
admin_cidr=203.0.113.7/32
# Alertmanager posts alerts to this webhook.
alert_url=https://alerts.example.org/hook
node_type=t3.medium
services_type=t3.small
volume_gib=40
# letsencrypt-staging suits a trial: its limits are higher, but browsers do not trust it.
acme=letsencrypt
