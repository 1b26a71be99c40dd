# shellcheck shell=bash
# Checks and machines for the dist test.
# shellcheck source=tests/dist/assert.sh
source tests/dist/assert.sh

# Reserved for documentation; exists only in the test's network namespace.
SUBNET=192.0.2
passed=0 failed=0

# Runs a command with errexit in a subshell. Its output is shown only if it fails.
check() { # DESCRIPTION COMMAND...
  local description=$1 started=$SECONDS status
  shift
  # Not in an `if`, which would switch errexit off inside.
  (
    set -eE
    shopt -s inherit_errexit
    trap backtrace ERR
    "$@"
  ) </dev/null >"$WORK/check.log" 2>&1
  status=$?
  if [ "$status" -eq 0 ]; then
    passed=$((passed + 1))
    echo "ok      $description ($((SECONDS - started)) s)"
  else
    failed=$((failed + 1))
    echo "FAILED  $description"
    tail -n 40 "$WORK/check.log" | sed 's/^/        /'
  fi
}

# Boots machine N (1 to 9) with systemd on a copy-on-write root. Its name is hostN.test, and it has the user ann, the
# artefacts in /dist and this folder in /dist-test.
boot() {
  create_root "$1"
  join_lan "host$1" "$1"
  power_on "$1"
}

create_root() {
  local machine=$WORK/host$1 n
  mkdir -p "$machine"/{upper,work,root}
  mount -t overlay overlay -o "lowerdir=$BASE_ROOT,upperdir=$machine/upper,workdir=$machine/work" "$machine/root"
  echo "host$1" >"$machine/root/etc/hostname"
  : >"$machine/root/etc/machine-id"
  : >"$machine/root/etc/resolv.conf"
  {
    echo "127.0.0.1 localhost"
    # Chromium looks the names of STUN servers up with a final dot.
    for n in {1..9}; do echo "$SUBNET.$n host$n.test host$n host$n.test."; done
  } >"$machine/root/etc/hosts"
  # The machines have no way to a mirror.
  echo 'APT::Install-Recommends "false";' >"$machine/root/etc/apt/apt.conf.d/90offline"
  chroot "$machine/root" useradd --create-home --uid 1000 --shell /bin/bash ann
  cp -R tests/dist "$machine/root/dist-test"
  chmod -R a+rX "$machine/root/dist-test"
}

# Creates a network namespace whose eth0 is on the bridge, with the address $SUBNET.N.
join_lan() { # NAMESPACE N
  ip netns add "$1"
  ip link add "$1" up master lan type veth peer name eth0 netns "$1"
  ip -n "$1" address add "$SUBNET.$2/24" dev eth0
  ip -n "$1" link set eth0 up
  ip -n "$1" link set lo up
}

power_on() {
  local machine=$WORK/host$1
  mkdir -p "/sys/fs/cgroup/host$1"
  (
    echo "$BASHPID" >"/sys/fs/cgroup/host$1/cgroup.procs"
    exec systemd-nspawn --quiet --boot --register=no --keep-unit --link-journal=no --resolv-conf=off --timezone=off \
      --console=pipe --machine="host$1" --directory="$machine/root" \
      --network-namespace-path="/run/netns/host$1" --bind-ro="$DIST:/dist"
  ) </dev/null >"$machine/console.log" 2>&1 &
  echo $! >"$machine/nspawn.pid"
  eventually on "$1" systemctl is-active multi-user.target || { cat "$machine/console.log"; return 1; }
}

power_off() {
  local pid
  pid=$(<"$WORK/host$1/nspawn.pid")
  # nspawn turns this into an orderly shutdown.
  kill -TERM "$pid"
  eventually test ! -e "/proc/$pid"
  find "/sys/fs/cgroup/host$1" -depth -type d -delete
}

# Runs a command as root on machine N.
on() {
  local init
  init=$(<"/sys/fs/cgroup/host$1/payload/init.scope/cgroup.procs") || return
  shift
  nsenter --target "${init%%$'\n'*}" --all env -i HOME=/root LANG=C.UTF-8 DEBIAN_FRONTEND=noninteractive \
    PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin "$@"
}

# The same as the unprivileged user ann, in her home folder.
as_ann() {
  on "$1" setpriv --reuid=ann --regid=ann --init-groups env --chdir=/home/ann HOME=/home/ann USER=ann \
    XDG_RUNTIME_DIR=/run/user/1000 "${@:2}"
}

# The one artefact that matches a pattern, without its folder.
artefact() {
  local path
  path=$(compgen -G "$DIST/$1")
  basename "$path"
}

# Succeeds if `status --json` on stdin shows N reachable voters and no other member.
voters_are() {
  jq --exit-status --argjson count "$1" \
    '.leader and (.members | length == $count and all(.role == "leader" or .role == "follower"))'
}

# Starts Pebble on the bridge, with FOLDER/NAME.pem under FOLDER/ca.pem as its own certificate. It knows the machines 4 to 6 by name.
# Its root goes to FOLDER/pebble-root.pem.
start_acme_authority() { # FOLDER NAME
  local n get=(eventually curl --silent --fail --noproxy '*' --cacert "$1/ca.pem")
  cat >"$1/pebble.json" <<END
{"pebble": {"listenAddress": "$SUBNET.254:14000", "managementListenAddress": "$SUBNET.254:14001", "httpPort": 80, "tlsPort": 443,
  "certificate": "$1/$2.pem", "privateKey": "$1/$2.key", "certificateValidityPeriod": 518400}}
END
  pebble-challtestsrv -dns01 127.0.0.1:14053 -management 127.0.0.1:14055 -defaultIPv4 "" -defaultIPv6 "" -http01 "" -https01 "" \
    -tlsalpn01 "" >"$1/dns.log" 2>&1 &
  for n in 4 5 6; do "${get[@]}" --data "{\"host\": \"host$n.test\", \"addresses\": [\"$SUBNET.$n\"]}" 127.0.0.1:14055/add-a; done
  PEBBLE_VA_NOSLEEP=1 PEBBLE_WFE_NONCEREJECT=0 pebble -config "$1/pebble.json" -dnsserver 127.0.0.1:14053 >"$1/pebble.log" 2>&1 &
  "${get[@]}" --output "$1/pebble-root.pem" "https://$SUBNET.254:14001/roots/0"
}
