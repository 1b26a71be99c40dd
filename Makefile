# Rockpool's commands. `make help` lists them.
#
# Everything is built with the release profile, so that what is shown, tested and measured is what ships, and nothing
# is compiled twice. Only `dist` adds link-time optimisation (docs/decisions/0002-one-build.md).

SHELL := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := help

CARGO ?= cargo
KEEP ?=
SEEDS ?= 200
MINUTES ?= 10
CRATE ?=
ONLY ?=
MIB ?=
# Only the command line may set these, because other tools export the same names.
URL :=
STORE :=
SEED :=
CASES :=

.PHONY: help setup build demo test lint unit pages web web-test web-bench crate simulate overlay history campaign storm squall convict fuzz audit upgrade clients interop nat fresh bench bench-engine clean

help: ## This list
	@grep -hE '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | sed -E 's/^([a-z-]+):.*## (.*)/  make \1\t\2/' | expand -t 21

setup: ## Install what the build needs (Debian; elsewhere it names the packages), and compile RocksDB once
	@scripts/setup
	@scripts/rocksdb

web: setup ## Build the pages for browsers, which the binaries carry (Node.js)
	@scripts/web

# Like `web`, but leaves out the pages whose tools are missing.
pages: setup
	@scripts/web --if-possible

.PHONY: programs
programs: web ## Build only rockpool and rockpool-node, with their pages, into target/release
	$(CARGO) build --release --locked --workspace --bin rockpool --bin rockpool-node

build: pages ## Build rockpool-node, rockpool and rockpool-bench into target/release
	$(CARGO) build --release --locked --workspace --bins

demo: pages ## Show the whole product at work, in under a minute once built; KEEP=1 leaves it running, STORE=postgres
	$(CARGO) build --release --locked --workspace --bin rockpool --bin rockpool-node --bin rockpool-demo
ifeq ($(STORE),postgres)
	@scripts/lab postgresql openssl
	target/release/rockpool-demo --postgres
else
	@scripts/lab iproute2 nftables chromium || echo "Going on without them."
	target/release/rockpool-demo $(if $(KEEP),--keep)
endif

# The pages mostly build on one core, and the simulator needs none of them.
test: setup ## Everything that CI checks
	scripts/web & pages=$$!; $(MAKE) --no-print-directory simulate; wait $$pages
	$(MAKE) --no-print-directory lint unit sqldiff-short web-test squall

lint: web
	npm run --silent check
	@scripts/lint-new
	$(CARGO) fmt --all --check
	$(CARGO) fmt --manifest-path peer/desktop/Cargo.toml --check
	$(CARGO) clippy --release --locked --workspace --all-targets -- -D warnings
	RUSTDOCFLAGS="-D warnings" $(CARGO) doc --release --locked --workspace --no-deps --lib
	@scripts/audit

# cargo-nextest runs the tests in parallel, if it is installed: more than one a core, since many wait for other processes.
unit: export RUSTC_WRAPPER ?= $(CURDIR)/scripts/rustc-for-tests
unit: pages
	$(CARGO) build --release --locked --workspace --bins --tests
	@scripts/lab iproute2 ethtool || echo "Going on without them."
	@if $(CARGO) nextest --version >/dev/null 2>&1; then \
	  $(CARGO) nextest run --release --locked --workspace --tests --test-threads $$(($$(nproc) + 1)); \
	else \
	  $(CARGO) test --release --locked --workspace --tests; \
	fi
	$(CARGO) test --release --locked --workspace --doc

web-test: web build ## The pages and the tab in Chromium and Firefox ESR, with screenshots in target/web-test; ONLY=tab,board, MIB=1024
	@scripts/lab chromium firefox-esr openssl
	ROCKPOOL_TAB_MIB=$(MIB) npm test --silent -- $$(tr , ' ' <<<'$(ONLY)')

web-bench: web build ## Measure a tab's first load, and its transfer rate against two daemons and against a bare data channel; MIB=128
	@scripts/lab chromium
	ROCKPOOL_TAB_MIB=$(MIB) ROCKPOOL_BENCH=1 npm test --silent

crate: setup ## Test one crate after a change to it: make crate CRATE=rockpool-sql
	@test -n "$(CRATE)" || { echo "Which? make crate CRATE=rockpool-sql (ARCHITECTURE.md lists them)" >&2; exit 2; }
	$(CARGO) test --locked -p $(CRATE) --tests

simulate: setup ## The simulator's smoke seeds, every seventh twice; SEEDS=200
	$(CARGO) build --release --locked --workspace --bin rockpool-sim
	target/release/rockpool-sim --seeds $(SEEDS) --twice 7
	target/release/rockpool-sim --kind overlay --seeds $(SEEDS) --twice 7
	target/release/rockpool-sim --kind downloads --seeds $(SEEDS) --twice 7
	target/release/rockpool-sim --kind swarm --seeds $(SEEDS) --twice 7

overlay: build ## 10,000 simulated sequences of churn with up to 300 devices, and one with 500
	target/release/rockpool-sim --kind overlay --seeds 10000 --twice 20
	target/release/rockpool-sim --kind crowd --seed 1 --twice

history: build ## Sync 100,000 messages to a new device from two others, of which one leaves halfway
	ROCKPOOL_HISTORY=100000 $(CARGO) test --release --locked --workspace --lib a_late_device_gets_a_long_history -- --nocapture

campaign: build ## A longer simulation, from fresh seeds; counts the faults of each kind; MINUTES=10
	target/release/rockpool-sim --minutes $(MINUTES)

storm: build ## Real nodes under kills, partitions, power loss, full disks and clock jumps; MINUTES=10, ONLY=pause,kill
	target/release/rockpool-storm --minutes $(MINUTES) $(if $(ONLY),--only $(ONLY))

# The fault injection in `make test`: check that it detects a planted anomaly, then run it for a minute.
squall: build
	target/release/rockpool-storm --minutes 0 --nodes 3 --lying-disk --expect-anomaly
	target/release/rockpool-storm --minutes 1

convict: build ## Check that fault injection detects data loss in NATS 2.12.1, which it installs, and in Rockpool without real fsync
	@scripts/convict

.PHONY: mutants
mutants: setup ## Plant bugs in a copy of the engine; the simulator must detect each; ONLY=vote-forgotten
	@scripts/mutants --seeds $(SEEDS) $$(tr , ' ' <<<'$(ONLY)')

fuzz: setup ## Fuzz every parser of untrusted input; MINUTES=10 each, ONLY=sql,frames
	@scripts/fuzz $(MINUTES) $$(tr , ' ' <<<'$(ONLY)')

audit: ## Licences, sources and advisories of all dependencies; fails for an advisory that deny.toml does not answer
	@scripts/audit --strict

upgrade: $(if $(NEW),,programs) ## Roll a cluster from the last release to this tree and back, and compile its examples; OLD=, NEW=
	@scripts/upgrade

.PHONY: release-fixtures
release-fixtures: build ## Record a release's data and surface in tests/releases; COMMIT=abc1234, BIN=folder of its programs
	@scripts/release-fixtures '$(COMMIT)' '$(BIN)'

clients: build ## Run the drivers and tools of tests/clients against three nodes; ONLY=psycopg,jdbc
	target/release/rockpool-clients $(if $(ONLY),--only $(ONLY))

.PHONY: sqldiff sqldiff-short
sqldiff: build ## Compare generated SQL on a node and on PostgreSQL 15, which it installs; MINUTES=10, ONLY=joins,triggers, SEED=, CASES=
	@scripts/sqldiff --minutes $(MINUTES) $(if $(ONLY),--only $(ONLY)) $(if $(SEED),--seed $(SEED)) $(if $(CASES),--cases $(CASES))

sqldiff-short: build
	@scripts/sqldiff --minutes 0.4 --seed 1 --cases 10 --differences 1

nat: build ## Devices behind every kind of NAT, in network namespaces with coturn; ONLY=matrix,doctor
	@scripts/lab iproute2 nftables coturn openssl
	target/release/rockpool-nat $(if $(ONLY),--only $(ONLY))

.PHONY: kills
kills: build ## Kill senders, receivers and relays during real transfers, in network namespaces; KILLS=1000
	@scripts/lab iproute2 nftables
	target/release/rockpool-kills $(if $(KILLS),--kills $(KILLS))

.PHONY: acme
acme: build ## A node gets, keeps and renews its certificate for browsers from Debian's pebble: one minute
	@scripts/lab pebble curl openssl
	@scripts/acme

.PHONY: backup-s3
backup-s3: build ## Back up to a real S3 server on loopback and restore from it; installs SeaweedFS with micromamba
	@scripts/lab curl openssl
	@scripts/backup-s3

.PHONY: test-store
test-store: export RUSTC_WRAPPER ?= $(CURDIR)/scripts/rustc-for-tests
test-store: build ## Test the services and stateless nodes on PostgreSQL, which it installs, with faults; URL= tests the services on yours
	@CARGO='$(CARGO)' scripts/test-store '$(URL)'

interop: build ## Chat and move files with Chromium, node-datachannel and aiortc, also under 1 % loss; ONLY=aiortc, MIB=256
	@scripts/lab iproute2 ethtool
	target/release/rockpool-clients --webrtc --mib $(or $(MIB),256) $(if $(ONLY),--only $(ONLY))
	target/release/rockpool-clients --webrtc --mib $(or $(MIB),256) --loss 1 $(if $(ONLY),--only $(ONLY))

# The desktop app is a workspace of its own, so that only these targets and `dist` need GTK.
TARGET := $(or $(CARGO_TARGET_DIR),target)
DESKTOP_FLAGS := --release --locked --manifest-path peer/desktop/Cargo.toml --target-dir $(TARGET)/desktop

.PHONY: desktop desktop-test
desktop: ## Build rockpool-desktop into target/release; installs WebKitGTK's headers
	@scripts/lab gcc pkg-config libwebkit2gtk-4.1-dev libayatana-appindicator3-1 librsvg2-common
	$(CARGO) build $(DESKTOP_FLAGS)
	install -D -t $(TARGET)/release $(TARGET)/desktop/release/rockpool-desktop

desktop-test: programs desktop ## Lint and test the desktop app, also under Xvfb, with screenshots in target/desktop-test; ONLY=
	$(CARGO) clippy $(DESKTOP_FLAGS) --all-targets -- -D warnings
	$(CARGO) test $(DESKTOP_FLAGS)
	@tests/desktop/run $$(tr , ' ' <<<'$(ONLY)')

.PHONY: windows-test macos-check
windows-test: programs ## Cross-build rockpool for Windows, and test it under Wine against Linux; installs MinGW and Wine; ONLY=os,unit,devices
	@tests/windows/run $$(tr , ' ' <<<'$(ONLY)')

macos-check: ## Type-check rockpool for macOS
	@scripts/macos-check

# Nothing is built where BIN names the programs, in another user's checkout (`sudo make install`), or without cargo.
PROGRAMS := $(shell [ -z "$(BIN)" ] && [ -O Makefile ] && command -v $(firstword $(CARGO)) >/dev/null && echo programs)

.PHONY: install uninstall dist dist-test
install: $(PROGRAMS) ## Install both programs with man pages, completions and docs; PREFIX=/usr/local, DESTDIR=
	@scripts/packaging/install

uninstall: ## Remove what `make install` installed, but no data; PREFIX=/usr/local, DESTDIR=
	@scripts/packaging/files/install.sh --uninstall

.PHONY: programs-lto
programs-lto: web ## Build rockpool and rockpool-node with link-time optimisation, as for `make dist`, into target/lto
	$(CARGO) build --profile lto --locked --workspace --bin rockpool --bin rockpool-node

DIST_BIN := $(or $(BIN),$(TARGET)/lto)
DIST_PROGRAMS := $(if $(PROGRAMS),programs-lto $(if $(filter no,$(DESKTOP)),,desktop))
dist: $(DIST_PROGRAMS) ## Debian packages, a tarball, the node's image, a Compose file and checksums, into target/dist; DESKTOP=no
	$(if $(filter desktop,$(DIST_PROGRAMS)),install -t '$(DIST_BIN)' $(TARGET)/release/rockpool-desktop)
	@BIN='$(DIST_BIN)' scripts/packaging/dist

dist-test: dist ## Install and use each of those on minimal Debian 12 machines (root or sudo); ONLY=packages,containers or ec2
	@BIN='$(DIST_BIN)' tests/dist/run $$(tr , ' ' <<<'$(ONLY)')

fresh: ## The README's two commands on a minimal Debian 12 made for it (root, debootstrap; as long as a first build)
	@scripts/fresh

bench: build ## Measure what docs/reference/performance.md states
	target/release/rockpool-bench all

bench-engine: build ## The store against its goals, beside Debian's postgresql and etcd-server: 25 minutes, into target/bench
	target/release/rockpool-bench engine --against etcd,postgres

.PHONY: bench-transfer
AGAINST ?= rsync,croc,syncthing
ROUNDS ?= 1
bench-transfer: web build ## Transfers over emulated links beside installed rivals, into target/bench; ONLY=loss,chat, MIB=, ROUNDS=1, AGAINST=
	@scripts/lab iproute2 ethtool rsync iperf3 iputils-ping chromium
	target/release/rockpool-bench transfer --against $(AGAINST) --rounds $(ROUNDS) $(if $(ONLY),--only $(ONLY)) $(if $(MIB),--mib $(MIB))

clean: ## Remove what was built and what the demonstration left; the compiled RocksDB stays (scripts/rocksdb --path)
	$(CARGO) clean
	rm -rf demo-data .build node_modules
