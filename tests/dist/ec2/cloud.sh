# shellcheck shell=bash
# Emulates the part of AWS that docs/operating/ec2.md uses. The bridge is the internet. The namespace `vpc` routes between the
# instances, translates their Elastic IPs 1:1, and filters by security group. It has no default route.
# The Nth network interface is the namespace of machine 10+N, and the Nth Elastic IP is $SUBNET.(100+N).

CLOUD=$WORK/cloud
INTERNET_HOST=$SUBNET.254
OPERATOR=19
OPERATOR_ROOT=$WORK/host$OPERATOR/root
OPERATOR_FOLDER=$OPERATOR_ROOT/home/ann/rockpool-ec2
# Resolved by the machines' hosts files, to the test's own server.
S3_NAME=s3.eu-west-1.amazonaws.com

in_vpc() { ip netns exec vpc "$@"; }

create_cloud() {
  local new_key=(-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 1)
  mkdir -p "$CLOUD/weed"
  # One certificate serves S3, ACME and TURN over TLS.
  openssl req -x509 "${new_key[@]}" -subj /CN=test-ca -keyout "$CLOUD/ca.key" -out "$CLOUD/ca.pem"
  openssl req -x509 "${new_key[@]}" -subj /CN=server -keyout "$CLOUD/server.key" -out "$CLOUD/server.pem" \
    -CA "$CLOUD/ca.pem" -CAkey "$CLOUD/ca.key" -addext basicConstraints=CA:FALSE \
    -addext "subjectAltName=DNS:$S3_NAME,DNS:*.$S3_NAME,DNS:turn.example.org,IP:$INTERNET_HOST"
  start_acme_authority "$CLOUD" server
  join_lan vpc 100
  in_vpc sysctl -qw net.ipv4.ip_forward=1 net.ipv4.conf.{all,default}.send_redirects=0
  in_vpc nft -f - <<END
table ip vpc {
  map private_of { type ipv4_addr : ipv4_addr; }
  map public_of { type ipv4_addr : ipv4_addr; }
  chain to_private { type nat hook prerouting priority dstnat; dnat to ip daddr map @private_of; }
  chain to_public {
    type nat hook postrouting priority srcnat
    oifname eth0 snat to ip saddr map @public_of
    ct status dnat snat to ip saddr map @public_of
  }
  chain groups {
    type filter hook forward priority 0; policy drop
    ct state established,related accept
    oifname eth0 accept
    iifname eth0 ct status ! dnat drop
  }
}
END
}

create_instance_root() { # N
  local root=$WORK/host$1/root
  BASE_ROOT=$EC2_ROOT create_root "$1"
  echo "$INTERNET_HOST $S3_NAME example-rockpool-backups.$S3_NAME"$'\n'"$SUBNET.104 turn.example.org" >>"$root/etc/hosts"
  cat "$CLOUD/ca.pem" >>"$root/etc/ssl/certs/ca-certificates.crt"
}

# Starts SeaweedFS and creates the page's bucket. The nodes' key has no rights of its own. It gets the page's policy as the
# bucket's, since SeaweedFS 4.18 denies everything to a user whose policy is in this file.
start_s3() { # ACCESS_KEY SECRET
  jq --null-input --arg key "$1" --arg secret "$2" '{identities: [
    {name: "admin", credentials: [{accessKey: "admin", secretKey: "admin"}], actions: ["Admin"]},
    {name: "backups", credentials: [{accessKey: $key, secretKey: $secret}]}]}' >"$CLOUD/s3.json"
  "$WEED" server -dir="$CLOUD/weed" -ip=127.0.0.1 -ip.bind=127.0.0.1 -master.telemetry=false -master.volumeSizeLimitMB=64 \
    -volume.max=32 -volume.minFreeSpace=10MiB -filer.localSocket="$CLOUD/filer.sock" -s3 -s3.ip.bind="$INTERNET_HOST" \
    -s3.port=8333 -s3.port.https=443 -s3.port.iceberg=0 -s3.localSocket="$CLOUD/s3.sock" -s3.domainName="$S3_NAME" \
    -s3.config="$CLOUD/s3.json" -s3.cert.file="$CLOUD/server.pem" -s3.key.file="$CLOUD/server.key" >"$CLOUD/weed.log" 2>&1 &
  echo $! >"$CLOUD/weed.pid"
  eventually s3 admin:admin PUT "$(<"$CLOUD/bucket")"
  eventually s3 admin:admin PUT "$(<"$CLOUD/bucket")/first-object" --data 'allocates a volume'
  s3 admin:admin PUT "$(<"$CLOUD/bucket")?versioning=" \
    --data "<VersioningConfiguration><Status>$(<"$CLOUD/versioning")</Status></VersioningConfiguration>"
  # Unlike AWS, SeaweedFS checks a listing against BUCKET/PREFIX.
  s3 admin:admin PUT "$(<"$CLOUD/bucket")?policy=" --data "$(jq '.Statement[] |= (.Principal = "*" |
    if .Action == ["s3:ListBucket"] then .Resource += [.Resource[0] + "/*"] else . end)' "$CLOUD/policy.json")"
}

s3() { # KEY:SECRET METHOD PATH [CURL OPTION...]
  curl --silent --show-error --fail --noproxy '*' --max-time 30 --aws-sigv4 aws:amz:eu-west-1:s3 --user "$1" --request "$2" \
    --header 'x-amz-content-sha256: UNSIGNED-PAYLOAD' "http://$INTERNET_HOST:8333/$3" "${@:4}"
}

# Prints 1, 2, 3 and so on.
next_number() { # KIND
  echo >>"$CLOUD/count-$1"
  wc -l <"$CLOUD/count-$1"
}

create_network_interface() { # GROUP PRIVATE_IP
  local n
  n=$((10 + $(next_number interface)))
  ip netns add "host$n"
  ip -n vpc link add "host$n" up type veth peer name eth0 netns "host$n"
  ip -n vpc address add 10.0.0.1/32 dev "host$n"
  ip -n "host$n" link set lo up
  ip -n "host$n" link set eth0 up
  ip -n "host$n" address add "$2/32" dev eth0
  ip -n "host$n" route add default via 10.0.0.1 dev eth0 onlink
  ip -n vpc route add "$2" dev "host$n"
  in_vpc nft add element ip vpc "$1" "{ $2 }"
  echo "$2" >"$CLOUD/eni-$n"
  echo "eni-$n"
}

run_instance() { # N USER_DATA
  local seed=$WORK/host$1/root/var/lib/cloud/seed/nocloud
  [ ! -e "$WORK/host$1" ] || { echo "The interface is in use." >&2; return 1; }
  [ "$(wc -c <"$2")" -le 16384 ] || { echo "User data is limited to 16 KiB." >&2; return 1; }
  create_instance_root "$1"
  install -D -m 600 "$2" "$seed/user-data"
  printf 'instance-id: i-%s\npublic-keys: ["%s"]\n' "$1" "$(<"$CLOUD/key.pub")" >"$seed/meta-data"
  power_on "$1"
}

terminate_instance() { # N
  power_off "$1"
  umount "$WORK/host$1/root"
  rm -rf --one-file-system "$WORK/host$1"
}

# Carries out one command of the AWS CLI, and prints what the page's --query selects.
answer_aws() {
  local -A option
  local argument name='' public private source secret
  for argument in "${@:3}"; do
    if [[ $argument == --* ]]; then name=${argument#--}; else option[${name:-first}]=$argument; fi
  done
  case "$1 $2" in
    'ec2 create-vpc' | 'ec2 create-internet-gateway' | 'ec2 describe-route-tables' | 'ec2 create-subnet' | 'ec2 describe-images')
      echo "id-$(next_number id)" ;;
    'ec2 wait')
      # A new VPC is not visible at once, and only the first of these waiters retries then.
      [ "$3" != vpc-exists ] || touch "$CLOUD/vpc-visible"
      [ "$3" != vpc-available ] || [ -e "$CLOUD/vpc-visible" ] || { echo InvalidVpcID.NotFound >&2; return 1; } ;;
    'ec2 attach-internet-gateway' | 'ec2 create-route' | 'iam create-user') ;;
    's3api put-bucket-lifecycle-configuration') jq --exit-status .Rules <<<"${option[lifecycle-configuration]}" >/dev/null ;;
    'ec2 import-key-pair') cp "$OPERATOR_FOLDER/${option[public-key-material]#fileb://}" "$CLOUD/key.pub" ;;
    'ec2 create-security-group')
      name=sg-$(next_number group)
      in_vpc nft add set ip vpc "$name" '{ type ipv4_addr; }'
      echo "$name" ;;
    'ec2 authorize-security-group-ingress')
      # A group as the source matches only traffic that was not sent to an Elastic IP.
      source=${option[cidr]:-"@${option[source-group]} ct status ! dnat"}
      in_vpc nft "add rule ip vpc groups ip daddr @${option[group-id]} ip saddr $source" \
        "${option[protocol]} dport ${option[port]} accept" ;;
    'ec2 create-network-interface') create_network_interface "${option[groups]}" "${option[private-ip-address]}" ;;
    'ec2 allocate-address') echo "eipalloc-$((100 + $(next_number address)))" ;;
    'ec2 describe-addresses') echo "$SUBNET.${option[allocation-ids]#eipalloc-}" ;;
    'ec2 associate-address')
      public=$SUBNET.${option[allocation-id]#eipalloc-} private=$(<"$CLOUD/${option[network-interface-id]}")
      ip -n vpc address add "$public/24" dev eth0
      in_vpc nft "add element ip vpc private_of { $public : $private }; add element ip vpc public_of { $private : $public }"
      echo "eipassoc-$(next_number id)" ;;
    'ec2 run-instances')
      name=${option[network-interfaces]#*eni-}
      run_instance "$name" "$OPERATOR_FOLDER/${option[user-data]#file://}" >/dev/null
      echo "i-$name" ;;
    'ec2 describe-instances') [ ! -e "$WORK/host${option[filters]#*Values=i-}" ] || echo "${option[filters]#*Values=}" ;;
    'ec2 terminate-instances') terminate_instance "${option[instance-ids]#i-}" ;;
    's3 mb') echo "${option[first]#s3://}" >"$CLOUD/bucket" ;;
    's3api put-bucket-versioning') echo "${option[versioning-configuration]#Status=}" >"$CLOUD/versioning" ;;
    'iam put-user-policy') echo "${option[policy-document]}" >"$CLOUD/policy.json" ;;
    'iam create-access-key')
      secret=$(openssl rand -base64 30)
      start_s3 backups "$secret" >/dev/null
      printf 'backups\t%s\n' "$secret" ;;
    *) echo "The stand-in for aws has no '$1 $2'." >&2; return 1 ;;
  esac
}

# Answers the operator's `aws` commands, one at a time, until it is killed.
serve_aws() {
  local spool=$OPERATOR_ROOT/srv/aws arguments
  # A failed command is reported to the caller, and must not end the loop.
  set +e
  trap - ERR
  while mapfile -d '' arguments <"$spool/request"; do
    (
      set -e
      answer_aws "${arguments[@]}"
    ) >"$spool/stdout" 2>"$spool/stderr"
    echo $? >"$spool/status"
  done
}
