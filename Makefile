# Rockpool's commands. `make help` lists them.
#
# The demo, the tests and editing share the quick build in target/debug. What is installed, measured or tested at length is
# the optimised build in target/release (docs/decisions/0002-one-build.md).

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
STAGES :=
BASE :=
ARCH :=
PROFILE := debug
export CARGO

TARGET := $(or $(CARGO_TARGET_DIR),target)
# The desktop app is a workspace of its own, so that only its targets and `dist` need GTK.
DESKTOP_FLAGS := --release --locked --manifest-path peer/desktop/Cargo.toml --target-dir $(TARGET)/desktop
# Nothing is built where BIN names the programs, in another user's checkout (`sudo make install`), or without cargo.
PROGRAMS := $(shell [ -z "$(BIN)" ] && [ -O Makefile ] && command -v $(firstword $(CARGO)) >/dev/null && echo programs)
# ARCH, unless that is this machine's.
CROSS := $(if $(ARCH),$(filter-out $(shell dpkg --print-architecture),$(ARCH)))
$(if $(filter-out arm64,$(CROSS)),$(error ARCH is arm64, or this machine's architecture))
DIST_BIN := $(or $(BIN),$(TARGET)/$(if $(CROSS),cross/aarch64-unknown-linux-gnu/)lto)
DIST_ENV := ARCH=$(ARCH) BIN='$(DIST_BIN)' DIST='$(or $(DIST),$(TARGET)/dist$(CROSS:%=-%))'
DIST_PROGRAMS := $(if $(PROGRAMS),$(if $(CROSS),programs-arm64,programs-lto $(if $(filter no,$(DESKTOP)),,desktop)))

# No target is a file.
.PHONY: $(shell sed -nE 's/^([a-z0-9-]+):.*/\1/p' Makefile)

## Start here

help: ## This list
	@sed -nE 's/^## (.*)/\n\1/p; s/^([a-z0-9-]+):.*## (.*)/  make \1\t\2/p' Makefile | expand -t 25

demo: ## Show the whole product at work; KEEP=1 leaves it running, STORE=postgres, PROFILE=release optimises
	@scripts/prepare $(PROFILE) --if-possible
	@{ scripts/lab $(if $(filter postgres,$(STORE)),postgresql openssl,iproute2 nftables chromium || echo "Going on without them."); } >&2 | \
	  $(CARGO) build $(if $(filter release,$(PROFILE)),--release) --locked --workspace --bin rockpool --bin rockpool-node --bin rockpool-demo
	$(TARGET)/$(PROFILE)/rockpool-demo $(if $(filter postgres,$(STORE)),--postgres,$(if $(KEEP),--keep))

check: ## Lint and test what the uncommitted changes affect; BASE=origin/main includes the commits since
	@scripts/test check $(BASE)

test: ## Everything that CI checks; STAGES=clippy,unit
	@scripts/test test $(STAGES)

test-all: ## The long checks, on optimised programs; takes hours, and resumes where it stopped; STAGES=upgrade,nat
	@scripts/test test-all $(STAGES)

## Build and install

quick: ## Build all programs with little optimisation into target/debug
	@scripts/prepare debug --if-possible
	$(CARGO) build --locked --workspace --bins

build: pages ## Build all programs, optimised, into target/release
	$(CARGO) build --release --locked --workspace --bins

programs: web ## Build only rockpool and rockpool-node, with their pages, into target/release
	$(CARGO) build --release --locked --workspace --bin rockpool --bin rockpool-node

programs-lto: web ## Build rockpool and rockpool-node with link-time optimisation, as for `make dist`, into target/lto
	$(CARGO) build --profile lto --locked --workspace --bin rockpool --bin rockpool-node

programs-arm64: ## The same for arm64, into target/cross; installs the cross compiler
	@scripts/arm64

desktop: ## Build rockpool-desktop into target/release; installs WebKitGTK's headers
	@scripts/lab gcc pkg-config libwebkit2gtk-4.1-dev libayatana-appindicator3-1 librsvg2-common
	$(CARGO) build $(DESKTOP_FLAGS)
	install -D -t $(TARGET)/release $(TARGET)/desktop/release/rockpool-desktop

install: $(PROGRAMS) ## Install both programs with man pages, completions and docs; PREFIX=/usr/local, DESTDIR=
	@scripts/packaging/install

uninstall: ## Remove what `make install` installed, but no data; PREFIX=/usr/local, DESTDIR=
	@scripts/packaging/files/install.sh --uninstall

dist: $(DIST_PROGRAMS) ## Debian packages, a tarball, the node's image, a Compose file and checksums, into target/dist; DESKTOP=no, ARCH=arm64
	$(if $(filter desktop,$(DIST_PROGRAMS)),install -t '$(DIST_BIN)' $(TARGET)/release/rockpool-desktop)
	@$(DIST_ENV) scripts/packaging/dist

setup: ## Before using cargo by hand: install the tools (Debian; elsewhere it names them), and compile RocksDB for both builds
	@scripts/setup
	@ROCKPOOL_PROFILE=debug scripts/rocksdb
	@scripts/rocksdb

web: ## Build the pages for browsers, which the optimised programs carry (Node.js)
	@scripts/prepare release

pages: ## The same, but leave out the pages whose tools are missing
	@scripts/prepare release --if-possible

clean: ## Remove what was built and what the demonstration left; the compiled RocksDB stays (scripts/rocksdb --path)
	$(CARGO) clean
	rm -rf demo-data .build node_modules

## Parts of make test

lint: ## Formatting, linters, types, documentation, the released Rust API and licences
	@scripts/test test format,lint,clippy,api
	@scripts/audit

unit: ## The Rust tests, except the long ones, and the doctests
	@scripts/test test unit,doctests

crate: ## The tests of one crate; CRATE=rockpool-sql, ONLY=part of a name
	@test -n "$(CRATE)" || { echo "Which? make crate CRATE=rockpool-sql (Cargo.toml lists them)" >&2; exit 2; }
	@scripts/prepare debug --if-possible
	@scripts/test build
	@scripts/test rust --only '$(ONLY)' $(CRATE)

web-test: ## The pages and the tab in Chromium and Firefox ESR, with screenshots in target/web-test; ONLY=tab,board, MIB=1024
	@scripts/test test browsers

simulate: ## The simulator's smoke seeds, every seventh twice; SEEDS=20
	@scripts/test test simulator

sqldiff-short: ## A few fixed cases of sqldiff
	@scripts/test test sqldiff

squall: ## Check that fault injection detects a lying disk, then run it for a minute
	@scripts/test test faults

## Parts of make test-all

upgrade: $(if $(NEW),,programs) ## Roll a cluster from the last release to this tree and back, and compile its examples; OLD=, NEW=
	@scripts/upgrade

dist-test: dist ## Install and use each of those on minimal Debian 12 machines (root or sudo); ONLY=packages,containers, or ec2, or home, ARCH=arm64
	@$(DIST_ENV) tests/dist/$(or $(CROSS),run) $$(tr , ' ' <<<'$(ONLY)')

install-test: ## Install as the README says and with cargo, use the result, and package in a new clone; ONLY=readme,cargo,prebuilt
	@tests/dist/from-source $$(tr , ' ' <<<'$(ONLY)')

test-store: build ## Test the services and stateless nodes on PostgreSQL, which it installs, with faults; URL= tests the services on yours
	@CARGO='$(CARGO)' scripts/test-store '$(URL)'

nat: build ## Devices behind every kind of NAT, in network namespaces; ONLY=matrix,doctor
	@scripts/lab iproute2 nftables coturn openssl tinyproxy-bin chromium libnss3-tools postgresql-client
	target/release/rockpool-nat $(if $(ONLY),--only $(ONLY))

interop: build ## Chat and move files with Chromium, node-datachannel and aiortc, also under 1 % loss; ONLY=aiortc, MIB=256
	@scripts/lab iproute2 ethtool
	target/release/rockpool-clients --webrtc --mib $(or $(MIB),256) $(if $(ONLY),--only $(ONLY))
	target/release/rockpool-clients --webrtc --mib $(or $(MIB),256) --loss 1 $(if $(ONLY),--only $(ONLY))

clients: build ## Run the drivers and tools of tests/clients against three nodes; ONLY=psycopg,jdbc
	target/release/rockpool-clients $(if $(ONLY),--only $(ONLY))

desktop-test: programs desktop ## Lint and test the desktop app, also under Xvfb, with screenshots in target/desktop-test; ONLY=
	$(CARGO) clippy $(DESKTOP_FLAGS) --all-targets -- -D warnings
	$(CARGO) test $(DESKTOP_FLAGS)
	@tests/desktop/run $$(tr , ' ' <<<'$(ONLY)')

acme: build ## A node gets, keeps and renews its certificate for browsers from Debian's pebble: one minute
	@scripts/lab pebble curl openssl
	@scripts/acme

mutants: ## Plant bugs in a copy of the engine and the peer; the simulator must detect each; ONLY=vote-forgotten
	@scripts/setup
	@scripts/mutants --seeds $(SEEDS) $$(tr , ' ' <<<'$(ONLY)')

years: build ## Histories of a pool on real processes and folders, from fresh seeds; MINUTES=10
	target/release/rockpool-years --real --jobs 6 --minutes $(MINUTES)

campaign: build ## A longer simulation, from fresh seeds; counts the faults of each kind; MINUTES=10
	target/release/rockpool-sim --minutes $(MINUTES)

storm: build ## Real nodes under kills, partitions, power loss, full disks and clock jumps; MINUTES=10, ONLY=pause,kill
	target/release/rockpool-storm --minutes $(MINUTES) $(if $(ONLY),--only $(ONLY))

kills: build ## Kill senders, receivers and relays during real transfers, in network namespaces; KILLS=1000
	@scripts/lab iproute2 nftables
	target/release/rockpool-kills $(if $(KILLS),--kills $(KILLS))

sqldiff: build ## Compare generated SQL on a node and on PostgreSQL 15, which it installs; MINUTES=10, ONLY=joins,triggers, SEED=, CASES=
	@scripts/sqldiff --minutes $(MINUTES) $(if $(ONLY),--only $(ONLY)) $(if $(SEED),--seed $(SEED)) $(if $(CASES),--cases $(CASES))

## Other checks

fresh: ## The README's two commands on a minimal Debian 12 made for it (root, debootstrap; as long as a first build)
	@scripts/fresh

audit: ## Licences, sources and advisories of all dependencies; fails for an advisory that deny.toml does not answer
	@scripts/audit --strict

overlay: build ## 10,000 simulated sequences of churn with up to 300 devices, and one with 500
	target/release/rockpool-sim --kind overlay --seeds 10000 --twice 20
	target/release/rockpool-sim --kind crowd --seed 1 --twice

backup-s3: build ## Back up to a real S3 server on loopback and restore from it; installs SeaweedFS with micromamba
	@scripts/lab curl openssl
	@scripts/backup-s3

history: ## Sync 100,000 messages to a new device from two others, of which one leaves halfway
	ROCKPOOL_HISTORY=100000 $(CARGO) test --release --locked -p rockpool-peer-core --lib a_late_device_gets_a_long_history -- --nocapture

fuzz: pages ## Fuzz every parser of untrusted input; MINUTES=10 each, ONLY=sql,frames
	@scripts/fuzz $(MINUTES) $$(tr , ' ' <<<'$(ONLY)')

convict: build ## Check that fault injection detects data loss in NATS 2.12.1, which it installs, and in Rockpool without real fsync
	@scripts/convict

windows-test: programs ## Cross-build rockpool for Windows, and test it under Wine against Linux; installs MinGW and Wine; ONLY=os,unit,devices
	@tests/windows/run $$(tr , ' ' <<<'$(ONLY)')

macos-check: ## Type-check rockpool for macOS
	@scripts/macos-check

release-fixtures: quick ## Record a release's data and surface in tests/releases; COMMIT=abc1234, BIN=folder of its programs
	@scripts/release-fixtures '$(COMMIT)' '$(BIN)'

## Benchmarks

bench: build ## Measure what docs/reference/performance.md states
	target/release/rockpool-bench all

bench-engine: build ## The store against its goals, beside Debian's postgresql and etcd-server: 25 minutes, into target/bench
	target/release/rockpool-bench engine --against etcd,postgres

household: build ## A small node's disk writes while its pool is idle, then its memory under load; MINUTES=10, MIB=256 caps it (root)
	@scripts/lab curl postgresql-client
	@scripts/household $(MINUTES) $(MIB)

AGAINST ?= rsync,croc,syncthing
ROUNDS ?= 1
bench-transfer: web build ## Transfers over emulated links beside installed rivals, into target/bench; ONLY=loss,chat, MIB=, ROUNDS=1, AGAINST=
	@scripts/lab iproute2 ethtool rsync iperf3 iputils-ping chromium
	target/release/rockpool-bench transfer --against $(AGAINST) --rounds $(ROUNDS) $(if $(ONLY),--only $(ONLY)) $(if $(MIB),--mib $(MIB))

web-bench: web build ## Measure a tab's first load, and its transfer rate against two daemons and against a bare data channel; MIB=128
	@scripts/lab chromium
	ROCKPOOL_TAB_MIB=$(MIB) ROCKPOOL_BIN_DIR=$(TARGET)/release ROCKPOOL_BENCH=1 npm test --silent
