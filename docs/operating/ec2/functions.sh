# shellcheck shell=bash disable=SC2154,SC1091
# Shell functions for ../ec2.md. Source this in bash, in your copy of this folder. HOST is node1, node2, node3 or services.
# The folder holds secrets.
umask 077
export AWS_DEFAULT_OUTPUT=text AWS_PAGER=
touch ids.sh known_hosts
source ./settings.sh
# Version 1 of the CLI does not read AWS_REGION.
export AWS_DEFAULT_REGION=$AWS_REGION
source ./ids.sh

# Stores a command's output in a variable, and in ids.sh for later shells. Skips the command if ids.sh has the name.
save() { # NAME COMMAND...
  local value
  if grep -q "^$1=" ids.sh; then return; fi
  value=$("${@:2}") || return
  [[ $value && $value != None ]] || { echo "save: '${*:2:3}' gave no value for $1" >&2; return 1; }
  printf '%s=%q\n' "$1" "$value" >>ids.sh
  source ./ids.sh
}

saved() { # NAME
  [ -n "${!1:-}" ] || { echo "ids.sh has no $1. Check the host's name, and that the earlier steps succeeded." >&2; return 1; }
  echo "${!1}"
}

# Runs ssh. A host's key is trusted at the first connection, and must not change after that.
on() { # HOST [COMMAND...]
  local ip
  ip=$(saved "$1_ip") || return
  ssh -i ssh-key -o IdentitiesOnly=yes -o UserKnownHostsFile=known_hosts -o StrictHostKeyChecking=accept-new \
    -o ConnectTimeout=20 "admin@$ip" "${@:2}"
}

# Writes standard input to a file that only root and GROUP can read. The content is never on a command line.
put() { # HOST GROUP PATH
  on "$1" sudo install -D -m 640 -g "$2" /dev/stdin "$3"
}

# Gives a host the private and public addresses that its instances will have, one after another.
create_interface() { # HOST SUBNET GROUP PRIVATE_IP
  save "$1_interface" aws ec2 create-network-interface --description "rockpool-$1" --subnet-id "$2" --groups "$3" \
    --private-ip-address "$4" --query NetworkInterface.NetworkInterfaceId &&
    save "$1_allocation" aws ec2 allocate-address --domain vpc --query AllocationId &&
    save "$1_association" aws ec2 associate-address --allocation-id "$(saved "$1_allocation")" \
      --network-interface-id "$(saved "$1_interface")" --query AssociationId &&
    save "$1_ip" aws ec2 describe-addresses --allocation-ids "$(saved "$1_allocation")" --query 'Addresses[0].PublicIp'
}

# Starts an instance of the newest Debian 12 on the host's interface. The owner is Debian's account.
launch() { # HOST
  local role=${1%[0-9]} image volume=VolumeSize=$volume_gib,VolumeType=gp3,Encrypted=true,DeleteOnTermination=false
  saved "$1_ip" >/dev/null &&
    image=$(aws ec2 describe-images --owners 136693071363 --filters 'Name=name,Values=debian-12-amd64-*' \
      --query 'sort_by(Images, &CreationDate)[-1].ImageId') &&
    sed "s/@HOST@/$1/g" "$role.yaml" >"$1.user-data" &&
    save "$1_instance" aws ec2 run-instances --image-id "$image" --instance-type "$(saved "${role}_type")" --key-name rockpool \
      --network-interfaces "DeviceIndex=0,NetworkInterfaceId=$(saved "$1_interface")" --user-data "file://$1.user-data" \
      --block-device-mappings "DeviceName=/dev/xvda,Ebs={$volume}" \
      --metadata-options HttpTokens=required --tag-specifications "ResourceType=instance,Tags=[{Key=Name,Value=rockpool-$1}]" \
      "ResourceType=volume,Tags=[{Key=Name,Value=rockpool-$1}]" --query 'Instances[0].InstanceId'
}

# Ends the host's instance for good, and forgets its SSH key. Its addresses and its volume stay.
terminate() { # HOST
  local instance
  instance=$(saved "$1_instance") &&
    instance=$(aws ec2 describe-instances --filters "Name=instance-id,Values=$instance" \
      --query 'Reservations[].Instances[].InstanceId') || return
  # AWS soon forgets an instance that somebody has terminated already.
  if [ -n "$instance" ]; then
    aws ec2 terminate-instances --instance-ids "$instance" || return
    aws ec2 wait instance-terminated --instance-ids "$instance" || return
  fi
  sed -i "/^$1_instance=/d" ids.sh
  unset "$1_instance"
  ssh-keygen -f known_hosts -R "$(saved "$1_ip")"
}

# Waits up to five minutes for SSH, and then until cloud-init has finished. Fails if cloud-init did.
wait_for() { # HOST
  local deadline=$((SECONDS + 300))
  saved "$1_instance" >/dev/null || return
  until on "$1" true 2>/dev/null; do
    [ "$SECONDS" -lt "$deadline" ] || { on "$1" true || return; }
    sleep 3
  done
  on "$1" sudo cloud-init status --wait --long
}

# Installs or upgrades the package, keeping the settings, and copies the secrets. A new node is not started.
install_node() { # HOST
  wait_for "$1" &&
    on "$1" 'cat >rockpool-node.deb' <rockpool-node.deb &&
    on "$1" sudo apt-get install --yes -o DPkg::Lock::Timeout=300 -o Dpkg::Options::=--force-confold ./rockpool-node.deb &&
    put "$1" rockpool /etc/rockpool/backup.key.pub <backup.key.pub &&
    put "$1" rockpool /etc/rockpool/aws-credentials <aws-credentials
}

# Runs setup. Devices reach a node at its public address, and the other nodes at its private one.
set_up() { # HOST OPTION...
  local ip
  ip=$(saved "$1_ip") || return
  on "$1" sudo rockpool-node setup --public "$ip" --advertise "10.0.${1#node}.10" --acme "$acme" --agree-terms "${@:2}"
}

# Passes a new single-use token from a member to a new node.
join_node() { # HOST MEMBER
  on "$2" sudo rockpool-nodectl token | set_up "$1" --join "10.0.${2#node}.10"
}

# Gives the instance `services` the alert rules and the webhook. It can be repeated to change them.
install_services() {
  wait_for services &&
    put services prometheus /etc/prometheus/rules/rockpool.yml <alerts.yml &&
    put services prometheus /etc/prometheus/alertmanager.yml \
      <<<"{route: {receiver: operator, group_by: [alertname]},
           receivers: [{name: operator, webhook_configs: [{url: '$alert_url'}]}]}" &&
    on services sudo systemctl restart prometheus prometheus-alertmanager
}
