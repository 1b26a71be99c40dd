# shellcheck shell=bash
# `rockpool-node setup` for each case, from the package. After each, a phone behind one NAT scans the printed QR code, and talks with
# a laptop behind another. The bridge is the internet, on which Pebble is the ACME authority. CASES selects checks by their functions.

node_deb=/dist/$(artefact 'rockpool-node_*.deb')
home=$WORK/home
acme=(--acme "https://$SUBNET.254:14000/dir" --acme-ca /etc/ssl/certs/ca-certificates.crt)
LAPTOP=9

setup() { on "$1" rockpool-node setup "${@:2}" | tee "$home/setup.out"; }
site_answers() { curl --silent --show-error --fail --noproxy '*' --cacert "$home/pebble-root.pem" "https://$1/cluster.json"; }

bare_machine() {
  boot "$1"
  on "$1" apt-get install --yes "$node_deb"
  install -D -m 644 "$home/ca.pem" "$WORK/host$1/root/etc/ssl/certs/ca-certificates.crt"
}

# Puts a new network namespace behind a router of its own.
behind_router() { # NAMESPACE N
  join_lan "router$2" "$2"
  ip netns add "$1"
  ip -n "router$2" link add lan up type veth peer name eth0 netns "$1"
  ip -n "router$2" address add "192.168.$2.1/24" dev lan
  ip netns exec "router$2" sysctl -q net.ipv4.ip_forward=1
  printf '%s\n' "address add 192.168.$2.2/24 dev eth0" "link set eth0 up" "link set lo up" "route add default via 192.168.$2.1" |
    ip -n "$1" -batch -
}

set_router() { # N KIND
  local ports='' passing=''
  case $2 in
    symmetric) ports=fully-random ;;
    443-only) passing='oifname eth0 tcp dport 443 accept; oifname eth0 drop' ;;
    proxy-only) passing='oifname eth0 tcp dport 8888 accept; oifname eth0 drop' ;;
  esac
  ip netns exec "router$1" nft -f - <<END
flush ruleset
table inet router {
  chain outward { type nat hook postrouting priority 100; oifname eth0 masquerade $ports; }
  chain passing { type filter hook forward priority 0; $passing
  }
  chain knocking { type filter hook input priority 0; meta l4proto udp drop; }
}
END
}

start_internet() {
  local key=(-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes)
  mkdir "$home"
  behind_router phone 101
  behind_router "host$LAPTOP" 102
  create_root "$LAPTOP"
  power_on "$LAPTOP"
  on "$LAPTOP" apt-get install --yes "/dist/$(artefact 'rockpool_*.deb')"
  mount --bind "$WORK/host$LAPTOP/root/etc/hosts" /etc/hosts

  openssl req -x509 "${key[@]}" -subj /CN=test -keyout "$home/ca.key" -out "$home/ca.pem"
  openssl req -x509 "${key[@]}" -subj /CN=site -CA "$home/ca.pem" -CAkey "$home/ca.key" -addext basicConstraints=CA:FALSE \
    -addext "subjectAltName=IP:$SUBNET.254,DNS:host7.test,DNS:host8.test" -keyout "$home/site.key" -out "$home/site.pem"
  start_acme_authority "$home" site
  cat "$home/ca.pem" "$home/pebble-root.pem" | install -D -m 644 /dev/stdin "$WORK/host$LAPTOP/root/etc/ssl/certs/ca-certificates.crt"
  printf 'Listen %s\nPort 8888\nConnectPort 443\n' "$SUBNET.254" >"$home/tinyproxy.conf"
  tinyproxy -d -c "$home/tinyproxy.conf" >"$home/tinyproxy.log" 2>&1 &
}

# Turns the printed blocks into a picture, as a screen does, and decodes that.
scan_qr_code() {
  python3 - "$home/setup.out" >"$home/qr.pbm" <<'END'
import re, sys
lines = re.findall("█[█▀▄ ]{30,}█", open(sys.argv[1], encoding="utf-8").read())
rows = [" ".join("0" if it in light else "1" for it in line for _ in range(4)) for line in lines for light in ("█▀", "█▄")]
print("P1", 4 * len(lines[0]), 4 * len(rows), *(row for row in rows for _ in range(4)), sep="\n")
END
  zbarimg --quiet --raw --nodbus -Sdisable -Sqrcode.enable "$home/qr.pbm"
}

# The phone scans the latest QR code and invites the laptop. Their link must take ROUTE, as the laptop describes it.
meet() { # NAME PHONE_ROUTER LAPTOP_ROUTER ROUTE [LAPTOP_SERVER]
  local folder=$home/$1 name=$1 phone offer authority proxy=()
  set_router 101 "$2"
  set_router 102 "$3"
  [ "$2" != proxy-only ] || proxy=("https_proxy=http://$SUBNET.254:8888")
  laptop() { as_ann "$LAPTOP" env "${proxy[@]}" timeout 90 rockpool --home "/home/ann/$name" "$@"; }
  mkdir -p "$folder/.pki/nssdb"
  certutil -d "sql:$folder/.pki/nssdb" -N --empty-password
  for authority in ca pebble-root; do certutil -d "sql:$folder/.pki/nssdb" -A -t C,, -n "$authority" -i "$home/$authority.pem"; done
  scan_qr_code >"$folder/link"
  ip netns exec phone env -i "${proxy[@]}" HOME="$folder" PATH="$PATH" node tests/dist/phone.mjs "$(command -v chromium)" "$folder" &
  phone=$!
  until [ -s "$folder/invite" ]; do
    kill -0 "$phone"
    sleep 0.3
  done
  [ -z "${5:-}" ] || laptop server add "$5"
  cp "$folder/invite" "$WORK/host$LAPTOP/root/home/ann/invite"
  laptop signup "bob-$1" --invite-file invite --password-file - <<<"a test password of bob"
  laptop open reef --detach
  laptop say "hello from the laptop"
  eventually prints "hello from the phone" laptop history
  eventually prints phone.jpg laptop offers
  offer=$(laptop offers | awk '/phone.jpg/ { print $1 }')
  laptop get "$offer" --to "$1-in" --yes
  eventually prints "$4" laptop status
  as_ann "$LAPTOP" sh -c "cat $1-in/phone.jpg invite >$1-in/laptop.jpg"
  laptop send "$1-in/laptop.jpg"
  wait "$phone"
  laptop close
}

public_name() {
  bare_machine 4
  exits 4 "has no address" setup 4 --public misspelt.test --agree-terms --relay on "${acme[@]}"
  ip netns exec host4 nft 'table inet wall { chain knocking { type filter hook input priority 0; tcp dport 443 reject; }; }'
  exits 4 "open TCP port 443" setup 4 --public host4.test --agree-terms --relay on "${acme[@]}"
  equal "$(on 4 dpkg --verify rockpool-node) $(on 4 systemctl show -P ActiveState rockpool-node)" " inactive"
  ip netns exec host4 nft flush ruleset
  printf '%s\n' 1 host4.test yes yes | on 4 script --quiet --return --command "rockpool-node setup ${acme[*]}" /dev/null | tee "$home/setup.out"
  meet name symmetric cone "relayed (UDP"
  as_ann "$LAPTOP" rockpool --home stranger server add https://host4.test
  exits 4 "need an invite" as_ann "$LAPTOP" rockpool --home stranger signup eve --password-file - <<<"a test password of eve"
}

again() {
  local process
  process=$(on 4 systemctl show -P MainPID rockpool-node)
  setup 4
  equal "$(on 4 systemctl show -P MainPID rockpool-node)" "$process"
  meet again 443-only 443-only "relayed (TLS"
  exits 4 "no certificate for host3.test" setup 4 --public host3.test
  exits 4 "as it did with the earlier settings" setup 4 --listen 0.0.0.0:8443
  site_answers host4.test
  power_off 4
  power_on 4
  eventually site_answers host4.test
  eventually on 4 rockpool-nodectl backup status
  on 4 rockpool-nodectl backup verify /var/backups/rockpool --identity /etc/rockpool/backup.key
}

one_more_node() {
  bare_machine 5
  on 4 rockpool-nodectl token >"$home/token"
  local join=(--join host4.test --advertise host5.test --public host5.test --agree-terms "${acme[@]}")
  exits 4 "setup --advertise" setup 5 "${join[@]}" <"$home/token"
  setup 4 --advertise host4.test
  setup 5 "${join[@]}" <"$home/token"
  grep -E 'relay +on' "$home/setup.out"
  grep -E 'sign-ups +invited' "$home/setup.out"
  grep -E 'backups +AT RISK' "$home/setup.out"
  exits 4 "correct --advertise" on 5 rockpool-node setup --advertise "$SUBNET.99"
  meet nodes symmetric symmetric "relayed (UDP" https://host4.test
  power_off 5
  power_off 4
}

public_address() {
  bare_machine 6
  setup 6 --public "$SUBNET.6" --agree-terms --relay on "${acme[@]}"
  meet address proxy-only proxy-only relayed
}

lan() {
  setup 6 --lan "$SUBNET.6" --relay off
  meet lan cone cone reflexive
  grep "$(sha256sum <"$home/lan/lan-ca.der" | cut -c 1-64)" "$home/setup.out"
  power_off 6
}

# Prints the configuration that `setup` advises while there is no proxy, from the line that matches.
advice() { # N PATTERN
  { on "$1" rockpool-node setup --proxy "https://host$1.test" --relay on 2>&1 || true; } | sed -n "/^    $2 {/,/^    }/p" | grep .
}

behind_nginx() {
  bare_machine 7
  cat >"$home/nginx.conf" <<END
pid $home/nginx.pid;
events {}
http {
  access_log off;
  server {
    listen 443 ssl http2;
    ssl_certificate $home/site.pem;
    ssl_certificate_key $home/site.key;
$(advice 7 'location .')
  }
}
END
  ip netns exec host7 nginx -e "$home/nginx.log" -c "$home/nginx.conf"
  setup 7 --proxy https://host7.test --relay on
  meet nginx 443-only 443-only "relayed (HTTPS"
  equal "$(on 7 rockpool-nodectl psql -Atc 'SELECT network FROM meta.sessions ORDER BY 1' | xargs)" "$SUBNET.101 $SUBNET.102"
  power_off 7
}

behind_caddy() {
  bare_machine 8
  printf '{\nadmin off\nauto_https off\n}\n' >"$home/Caddyfile"
  advice 8 host8.test:443 | sed "1a tls $home/site.pem $home/site.key" >>"$home/Caddyfile"
  ip netns exec host8 env -i HOME="$home" PATH="$PATH" caddy start --config "$home/Caddyfile" >"$home/caddy.log" 2>&1
  setup 8 --proxy https://host8.test --relay on
  meet caddy proxy-only proxy-only "relayed (HTTPS"
  equal "$(on 8 rockpool-nodectl psql -Atc 'SELECT DISTINCT network FROM meta.sessions')" "$SUBNET.254"
  power_off 8
}

check_case() { [[ -n ${CASES:-} && ,$CASES, != *,$2,* ]] || check "$@"; }

check "an internet with an ACME authority, and two homes" start_internet
check_case "a public name, by four answers, after a wrong name and a closed port" public_name
check_case "running it again restarts nothing; a failed change and a reboot leave the node working" again
check_case "one more node, which relays together with the first" one_more_node
check_case "a public address, from behind HTTP proxies" public_address
check_case "a LAN, whose CA the phone is led to trust" lan
check_case "behind nginx, with only port 443" behind_nginx
check_case "behind Caddy, from behind HTTP proxies" behind_caddy
