#cloud-config
# User data of a node; see ../ec2.md. Every process on an instance can read its user data, so this holds no secret.
hostname: @HOST@
manage_etc_hosts: localhost
package_update: true
package_upgrade: true
packages: [ca-certificates, postgresql-client]

write_files:
  - path: /etc/rockpool/rockpool.toml
    content: |
      http = "0.0.0.0:7480"

  # The unit hides home folders, and with them ~/.aws.
  - path: /etc/systemd/system/rockpool-node.service.d/backups.conf
    content: |
      [Service]
      Environment=AWS_SHARED_CREDENTIALS_FILE=/etc/rockpool/aws-credentials

# Gives `sudo rockpool-nodectl backup` and `restore` the same credentials.
runcmd:
  - install -d -m 700 /root/.aws
  - ln -s /etc/rockpool/aws-credentials /root/.aws/credentials
