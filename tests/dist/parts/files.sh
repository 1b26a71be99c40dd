# shellcheck shell=bash
# The artefacts as files, judged by their formats' own tools.

checksums() {
  cd "$DIST" || return
  sha256sum --check --strict SHA256SUMS
  equal "$(cut -d ' ' -f 3 SHA256SUMS | sort)" "$(printf '%s\n' ./*.deb ./*.tar* compose.yaml | sed 's|^\./||' | sort)"
}

licenses() {
  local docs=$WORK/unpacked/usr/share/doc component
  dpkg-deb --extract "$DIST"/rockpool-node_*.deb "$WORK/unpacked"
  # A Rust crate, C++ that a crate bundles, the code of a tab, and an npm package.
  for component in tokio librocksdb-sys wasm-bindgen solid-js; do
    grep "^$component " "$docs/rockpool-node/copyright"
    zgrep "^$component .*: .*LICENSE" "$docs/rockpool-node/third-party-licenses.txt.gz"
  done
  zgrep "Copyright.*Martin Porter" "$docs/rockpool-node/third-party-licenses.txt.gz"
}

# Docker itself is not run; its manifest is read by skopeo.
image_formats() {
  local image format
  image=$DIST/$(artefact 'rockpool-node-*.oci.tar')
  for format in oci-archive docker-archive; do
    skopeo --insecure-policy --tmpdir "$WORK" copy "$format:$image" "dir:$WORK/$format"
    skopeo inspect --config --raw "$format:$image" | jq --exit-status '.config | .User == "65532:65532" and .Healthcheck.Test'
  done
}

check "SHA256SUMS matches and lists every artefact" checksums
check "lintian finds no error or warning" \
  lintian --allow-root --tag-display-limit 0 --fail-on error,warning "$DIST"/*.deb
check "the package carries the licenses of its dependencies" licenses
check "the image is valid as an OCI and as a Docker archive (validator only: skopeo)" image_formats
