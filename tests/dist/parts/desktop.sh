# shellcheck shell=bash
# The desktop app's package on a machine that has only an X server and a notification daemon, following docs/guide/desktop.md.

install_desktop() {
  BASE_ROOT=$DESKTOP_ROOT boot 8
  on 8 apt-get update
  on 8 env --chdir=/dist sh -c 'apt-get install --yes ./rockpool_*.deb ./rockpool-desktop_*.deb'
  on 8 apt-get install --yes "/dist/$(artefact 'rockpool-node_*.deb')"
  equal "$(on 8 dpkg --verify rockpool-desktop)" ""
  equal "$(on 8 desktop-file-validate /usr/share/applications/rockpool-desktop.desktop)" ""
  on 8 ls /usr/share/icons/hicolor/scalable/apps/rockpool-desktop.svg /usr/share/man/man1/rockpool-desktop.1.gz
  on 8 grep "^wry " /usr/share/doc/rockpool-desktop/copyright
  prints rockpool-desktop.desktop as_ann 8 gio mime x-scheme-handler/rockpool
}

use_desktop() {
  on 8 install -d -o ann -m 700 /run/user/1000
  as_ann 8 xvfb-run --auto-servernum dbus-run-session /dist-test/use-desktop
}

remove_desktop() {
  on 8 apt-get purge --yes rockpool-desktop
  exits 1 "" on 8 grep rockpool /usr/share/applications/mimeinfo.cache
  as_ann 8 ls .rockpool/device.key
}

check "the desktop package installs with its menu entry, icon and link handler" install_desktop
check "without a display the app says so" exits 5 "there is no display" as_ann 8 rockpool-desktop
check "the app opens the pool, notifies while hidden, and takes a link" use_desktop
check "purging it keeps the device" remove_desktop
check "the machine shuts down" power_off 8
