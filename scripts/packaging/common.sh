# shellcheck shell=bash
# Sourced by the scripts of this folder. Changes to the repository's root. See docs/internals/packaging.md.
set -euo pipefail
umask 022
export LC_ALL=C TZ=UTC
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

# Where the programs are taken from, and where `make dist` leaves its files.
export BIN=${BIN:-${CARGO_TARGET_DIR:-target}/release}
export DIST=${DIST:-${CARGO_TARGET_DIR:-target}/dist}

fail() {
  printf '%s: %s\n' "${0##*/}" "$1" >&2
  exit 1
}

# Sets $work to a folder that is removed on exit.
make_work_folder() {
  work=$(mktemp -d "${TMPDIR:-/var/tmp}/rockpool-packaging.XXXXXX")
  trap 'rm -rf "$work"' EXIT
}

# Writes a tar archive to stdout that depends only on the names, modes and contents of the files.
reproducible_tar() {
  tar --create --format=gnu --sort=name --mtime="@$SOURCE_DATE_EPOCH" --numeric-owner --owner=0 --group=0 "$@"
}

# Runs a program from $BIN. `dist` sets $FOREIGN to the output of `sysroot` if the programs are cross-compiled.
run_program() { # PROGRAM [ARGUMENT...]
  ${FOREIGN:+qemu-aarch64 -L "$FOREIGN/root"} "$BIN/$1" "${@:2}"
}
