# shellcheck shell=bash
# Runs every block of docs/operating/ec2.md, as written, on an operator's machine, against the emulated AWS of ec2/cloud.sh.
# shellcheck source=tests/dist/ec2/cloud.sh
source tests/dist/ec2/cloud.sh

NODE1=11 NODE2=12 NODE3=13 SERVICES=14
RELAY_IP=$SUBNET.104
# Five machines share the CPU, and a backup or an alert alone takes up to a minute.
export PATIENCE=300

# Prints the Nth code block in LANGUAGE under a heading of a page, without its indentation.
code_block() { # PAGE LANGUAGE HEADING N
  awk -v fence='```'"$2" -v heading="## $3" -v wanted="$4" '
    inside && $1 == "```" { exit }
    inside { print substr($0, indent); found = 1 }
    /^## / { here = $0 == heading }
    here && $1 == fence && ++count == wanted { inside = 1; indent = index($0, "`") }
    END { exit !found }' "docs/operating/$1"
}

operator() { as_ann "$OPERATOR" timeout 900 bash -euo pipefail -c "$1"; }
with_functions() { operator "$(code_block ec2.md sh Prepare 2)"$'\n'"${1:?}"; }

# Prints a block of the page, and records that it was used.
page_block() { # HEADING [N]
  code_block ec2.md sh "$1" "${2:-1}"
  echo "$1 ${2:-1}" >>"$CLOUD/blocks"
}
follow() { with_functions "$(page_block "$@")"; }

nodectl() { on "$1" rockpool-nodectl "${@:2}"; }
three_voters() { nodectl "$1" status --json | voters_are 3; }
prometheus() { on "$SERVICES" curl --silent --fail --max-time 30 "http://127.0.0.1:9090/api/v1/$1" | jq --exit-status "$2"; }
all_are_scraped() { prometheus targets '[.data.activeTargets[].health] == ["up", "up", "up"]'; }
device() { HOME=$CLOUD SSL_CERT_FILE=$CLOUD/pebble-root.pem ip netns exec "$1" timeout 120 "$BIN/rockpool" --home "$CLOUD/$1" "${@:2}"; }

prepare_operator() {
  local checkout=$OPERATOR_ROOT/home/ann/checkout
  create_cloud
  create_instance_root "$OPERATOR"
  touch "$OPERATOR_ROOT/etc/cloud/cloud-init.disabled"
  echo 'ann ALL=(ALL) NOPASSWD:ALL' >"$OPERATOR_ROOT/etc/sudoers.d/ann"
  install tests/dist/ec2/aws "$OPERATOR_ROOT/usr/local/bin/"
  mkdir -p "$OPERATOR_ROOT/srv/aws" "$checkout/target"
  mkfifo -m 666 "$OPERATOR_ROOT"/srv/aws/{request,status}
  cp -R docs "$checkout/"
  chmod -R a+rX "$checkout"
  ln -s /dist "$checkout/target/dist"
  join_lan "host$OPERATOR" "$OPERATOR"
  power_on "$OPERATOR"
  serve_aws >"$CLOUD/aws.log" 2>&1 &
  echo $! >"$CLOUD/aws.pid"
  python3 tests/dist/ec2/webhook.py "$INTERNET_HOST" 8000 >"$CLOUD/alerts" 2>"$CLOUD/webhook.log" &
  echo $! >"$CLOUD/webhook.pid"

  operator "cd checkout; $(page_block Prepare)"
  sed -i "s|^admin_cidr=.*|admin_cidr=$SUBNET.$OPERATOR/32|; s|^alert_url=.*|alert_url=http://$INTERNET_HOST:8000/|" \
    "$OPERATOR_FOLDER/settings.sh"
  echo "acme=https://$INTERNET_HOST:14000/dir" >>"$OPERATOR_FOLDER/settings.sh"
  follow Prepare 2
}

create_resources() {
  local heading before
  for heading in "Create the secrets" "Create the network" "Open the ports" "Create the bucket"; do follow "$heading"; done
  before=$(cat "$OPERATOR_FOLDER"/{ids.sh,ssh-key,backup.key,aws-credentials})
  for heading in "Create the secrets" "Create the network" "Create the bucket"; do follow "$heading"; done
  equal "$(cat "$OPERATOR_FOLDER"/{ids.sh,ssh-key,backup.key,aws-credentials})" "$before"
}

launch_instances() {
  local n
  follow "Launch the instances"
  with_functions 'wait_for services; wait_for node1'
  for n in "$SERVICES" "$NODE1"; do
    prints DataSourceNoCloud on "$n" cloud-init status --long
    on "$n" cloud-init schema --system
  done
  exits 1 "ids.sh has no node4_ip" with_functions 'launch node4'
}

start_cluster() {
  follow "Start the cluster" | tee "$CLOUD/setup.out"
  eventually three_voters "$NODE3"
  nodectl "$NODE1" psql -c "CREATE TABLE notes (body text PRIMARY KEY)" -c "INSERT INTO notes VALUES ('kept')"
}

relays() { prints "relay is on" nodectl "$1" doctor; }

check_monitoring() {
  follow "Check it"
  relays "$NODE2"
  eventually all_are_scraped
  eventually prometheus rules "[.data.groups[].rules[] | select(.type == \"alerting\" and .health == \"ok\")] | length ==
    $(grep -c -- '- alert:' docs/alerts.yml)"
  eventually prometheus alertmanagers '.data.activeAlertmanagers | length == 1'
  eventually grep RockpoolTest "$CLOUD/alerts"
}

backups_reach() { # TIMESTAMP
  [ "$(nodectl "$NODE1" backup status --json | jq --raw-output '.restorable_timestamp // 0')" -ge "$1" ]
}

# Waits until the scheduled backups hold everything that was committed before the call.
wait_for_backup() {
  local timestamp
  timestamp=$(nodectl "$NODE1" backup --to /root/now | awk -F '[ ,]+' '$2 == "timestamp" { print $3 }')
  # A token is a row, so this commits something later.
  nodectl "$NODE1" token >/dev/null
  eventually backups_reach "$timestamp"
}

check_backups() {
  local key bucket
  eventually backups_reach 1
  prints "is whole" follow "Check it" 2
  bucket=$(<"$CLOUD/bucket")
  exits 3 "it is encrypted" nodectl "$NODE1" restore --from "s3://$bucket/rockpool" --data /var/lib/rockpool/copy
  key=backups:$(awk '$1 == "aws_secret_access_key" { print $3 }' "$OPERATOR_FOLDER/aws-credentials")
  exits 22 403 s3 "$key" PUT another-bucket
  exits 22 403 s3 "$key" PUT "$bucket?versioning=" \
    --data '<VersioningConfiguration><Status>Suspended</Status></VersioningConfiguration>'
}

secrets_are_contained() {
  local n
  {
    awk '$1 == "aws_secret_access_key" { print $3 }' "$OPERATOR_FOLDER/aws-credentials"
    grep ^AGE-SECRET-KEY "$OPERATOR_FOLDER/backup.key"
  } >"$CLOUD/secrets"
  equal "$(grep -c . "$CLOUD/secrets")" 2
  for n in "$NODE1" "$NODE2" "$SERVICES"; do
    exits 1 "" grep -rlFf "$CLOUD/secrets" "$WORK/host$n"/root/{var/lib/cloud,var/log,home,root}
    on "$n" journalctl --no-pager >"$CLOUD/journal"
    exits 1 "" grep -Ff "$CLOUD/secrets" "$CLOUD/journal"
  done
  equal "$(on "$NODE1" stat --format='%U:%G %a' /etc/rockpool/aws-credentials)" "root:rockpool 640"
}

connects() { timeout 2 bash -c "exec 3<>/dev/tcp/$1/$2"; }

ports_are_filtered() {
  connects "$SUBNET.101" 443
  # Each of these has a listener, and only the security group is in the way.
  exits 124 "" connects "$SUBNET.101" 22
  exits 124 "" connects "$SUBNET.101" 7400
  exits 124 "" connects "$SUBNET.101" 7480
  exits 124 "" connects "$RELAY_IP" 22
  equal "$(on "$SERVICES" ss -Hltn | awk '$4 !~ /:22$/ { print $4 }' | LC_ALL=C sort -u | xargs)" \
    "127.0.0.1:9090 127.0.0.1:9093"
}

# Puts a device's namespace behind a router with a symmetric NAT.
create_site() { # NAME N
  join_lan "$1-router" "$2"
  ip netns add "$1"
  ip -n "$1-router" link add inside up type veth peer name eth0 netns "$1"
  ip -n "$1-router" address add "192.168.$2.1/24" dev inside
  ip -n "$1" address add "192.168.$2.2/24" dev eth0
  ip -n "$1" link set lo up
  ip -n "$1" link set eth0 up
  ip -n "$1" route add default via "192.168.$2.1"
  ip netns exec "$1-router" sysctl -qw net.ipv4.ip_forward=1
  ip netns exec "$1-router" nft -f - <<END
table ip router {
  chain outgoing { type nat hook postrouting priority srcnat; oifname eth0 masquerade fully-random; }
  chain firewall { type filter hook forward priority 0; }
}
END
}

block_udp() { for name in ann bob; do ip netns exec "$name-router" nft add rule ip router firewall meta l4proto udp drop; done; }

first_accounts() {
  local password=(--password-file "$CLOUD/password")
  echo "a password for the test" >"$CLOUD/password"
  create_site ann 31
  create_site bob 32
  grep "^https://$SUBNET.101/" "$CLOUD/setup.out" | device ann signup ann "${password[@]}" --invite-file -
  device bob server add "https://$SUBNET.102"
  exits 4 "need an invite" device bob signup bob "${password[@]}"
  device ann pool create reef
  device ann pool invite reef | device bob signup bob "${password[@]}" --invite-file -
}

open_pool() { for name in ann bob; do device "$name" open reef --detach; done; }
close_pool() { for name in ann bob; do device "$name" close; done; }
paths_of() { device "$1" --json status | jq --exit-status ".paths | $2"; }

exchange_file() { # TRANSPORT
  local file offer name
  file=$(mktemp "$CLOUD/photo-XXXXXX")
  head -c 3000000 /dev/urandom >"$file"
  trap close_pool EXIT
  open_pool
  offer=$(device ann --json send "$file" | tail -n 1 | jq --raw-output .id)
  eventually prints "${file##*/}" device bob offers
  device bob get "$offer" --to "$CLOUD/received" --yes
  cmp "$file" "$CLOUD/received/${file##*/}"
  for name in ann bob; do eventually paths_of "$name" "length > 0 and all(.way == \"relayed\" and .over == \"$1\")"; done
}

exchange_without_udp() {
  block_udp
  exchange_file TLS
}

replace_services() {
  follow "Replace the monitoring"
  eventually all_are_scraped
}

reboot_everything() {
  local n
  for n in "$NODE1" "$NODE2" "$NODE3" "$SERVICES"; do power_off "$n"; done
  for n in "$NODE1" "$NODE2" "$NODE3" "$SERVICES"; do power_on "$n"; done
  with_functions 'wait_for node1; wait_for services'
  eventually three_voters "$NODE1"
  eventually relays "$NODE3"
  eventually all_are_scraped
}

replace_node() {
  terminate_instance "$NODE3"
  follow "Replace a node"
  eventually three_voters "$NODE3"
  prints kept nodectl "$NODE3" psql -Atc 'SELECT body FROM notes'
  eventually all_are_scraped
}

restore_cluster() {
  local address
  address=$(nodectl "$NODE1" address)
  nodectl "$NODE1" psql -c "INSERT INTO notes VALUES ('after the reboot')"
  wait_for_backup
  follow "Restore the cluster"
  equal "$(nodectl "$NODE1" address)" "$address"
  eventually three_voters "$NODE2"
  equal "$(nodectl "$NODE2" psql -Atc 'SELECT count(*) FROM notes')" 2
  eventually backups_reach 1
  prints "is whole" follow "Check it" 2
  secrets_are_contained
  exchange_file TLS
}

# The recipe for coturn in docs/operating/turn.md, behind 1:1 NAT.
general_recipe() {
  local root=$WORK/host$SERVICES/root
  openssl rand -hex 32 | tee "$OPERATOR_FOLDER/turn-secret" >"$WORK/host$NODE1/root/etc/rockpool/turn-secret"
  on "$SERVICES" apt-get install --yes coturn
  code_block turn.md ini TURN 1 |
    sed "s/THE_SECRET/$(<"$OPERATOR_FOLDER/turn-secret")/; s/PUBLIC_ADDRESS/$RELAY_IP/; s/PRIVATE_ADDRESS/10.0.1.20/" \
      >"$root/etc/turnserver.conf"
  install -D -m 644 "$CLOUD/server.pem" "$root/etc/coturn/fullchain.pem"
  install -D -m 644 "$CLOUD/server.key" "$root/etc/coturn/privkey.pem"
  on "$SERVICES" bash -ec "$(code_block turn.md sh TURN 1)"
  # shellcheck disable=SC2016
  with_functions 'for rule in tcp/443 tcp/3478 udp/3478; do
    aws ec2 authorize-security-group-ingress --group-id "$services" --protocol "${rule%/*}" --port "${rule#*/}" --cidr 0.0.0.0/0; done'
  code_block turn.md toml TURN 1 >"$WORK/host$NODE1/root/root/turn.toml"
  eventually prints "turns:turn.example.org:443 relays at $RELAY_IP" nodectl "$NODE1" doctor --config /root/turn.toml
  on "$SERVICES" sed -i /^external-ip=/d /etc/turnserver.conf
  on "$SERVICES" systemctl restart coturn
  eventually exits 1 "external-ip=PUBLIC/PRIVATE" nodectl "$NODE1" doctor --config /root/turn.toml
}

every_block_ran() { equal "$(sort -u "$CLOUD/blocks" | wc -l)" "$(grep -c '^ *```sh$' docs/operating/ec2.md)"; }

shut_down_cloud() {
  local n
  for n in "$NODE1" "$NODE2" "$NODE3" "$SERVICES" "$OPERATOR"; do power_off "$n"; done
  cat "$CLOUD"/{aws,webhook,weed}.pid | xargs kill
}

check "the operator's machine is prepared" prepare_operator
check "secrets, network, security groups and bucket; repeating a step replaces nothing" create_resources
check "cloud-init sets up four instances behind 1:1 NAT" launch_instances
check "three voters form a cluster, with certificates for their Elastic IPs" start_cluster
check "Prometheus scrapes all and runs the rules; an alert is delivered" check_monitoring
check "a scheduled, encrypted backup arrives under the policy, and verifies" check_backups
check "no secret is in user data or logs, or readable by other users" secrets_are_contained
check "SSH and metrics are closed to the internet" ports_are_filtered
check "the first account is created, and the second needs an invite" first_accounts
check "devices behind symmetric NATs exchange a file through the relay" exchange_file UDP
check "devices without UDP exchange a file from relay to relay" exchange_without_udp
check "the monitoring is replaced" replace_services
check "everything returns after a reboot of all instances" reboot_everything
check "a lost node is replaced" replace_node
check "the cluster is restored from the bucket, and the devices carry on" restore_cluster
check "the manual's recipe for coturn works, and doctor misses its external-ip" general_recipe
check "every block of the page was run" every_block_ran
check "the machines shut down" shut_down_cloud
