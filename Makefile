# Short names for the commands that a developer needs.

.PHONY: fleet demo fuzz simulate simulate-outages simulate-promotions combinations failovers outages chaos soak test test-changed test-clean test-long check-oldest-rust lint lint-drivers lint-page lint-python lint-shell lint-workflows doc manual deny bench bench-peers dist etcd install package check-tag release-tools release check-release clean

# debian/rules runs in another directory, and must not inherit a relative BINARY from the command line.
MAKEOVERRIDES =

# The compiler is faster with huge pages; see tests/build.sh. These targets start no server that would inherit this.
dist release lint doc: export MALLOC_CONF = thp:always,metadata_thp:always

# Builds Pointsman and shows a failover. It needs nothing else installed.
demo:
	cargo run -- demo

# Installs the servers that the tests use (tests/install-tools.sh), then runs all tests, or those of some areas:
# `make test ONLY="patroni cluster"`. In a complete run, the compiler works while packages are installed. It has a
# process group of its own, which is ended if the installation fails or is interrupted.
ONLY ?=
test:
	./tests/install-tools.sh --check $(ONLY)
ifeq ($(strip $(ONLY)),)
	setsid ./tests/build.sh & build=$$!; \
	trap 'kill -TERM -$$build 2>/dev/null' EXIT; trap 'exit 130' HUP INT TERM; \
	./tests/install-tools.sh && wait
else
	./tests/install-tools.sh $(ONLY)
endif
	./tests/run.sh $(ONLY)

# Runs `make test` on the last commit in a new Debian root, which has only what the README requires, and checks that no
# service was enabled there: `make test-clean DEBIAN=13 ONLY=patroni`. Needs root and debootstrap.
DEBIAN ?= 12
test-clean:
	DEBIAN='$(DEBIAN)' ONLY='$(ONLY)' ./tests/clean-root.sh

# `make test` with a new seed and TIMES as many tries of every randomised test. Then the long tests, and the tests of
# databases with other versions. PART chooses among the parts of tests/long.sh: `make test-long PART="clusters newest"`.
TIMES ?= 20
PART =
test-long:
	TIMES=$(TIMES) ./tests/long.sh $(PART)

# Runs the tests of the areas that the uncommitted change touches. With a clean tree it takes the commits that the
# upstream or main branch lacks, or else the last commit. `make test-changed SINCE=COMMIT` takes everything since then.
SINCE =
test-changed:
	@./tests/changed/main.py --since='$(SINCE)'

# Looks for inputs that break what reads from networks and files, SECONDS of it for each target.
# Needs the nightly toolchain and `cargo install cargo-fuzz`; the tests run the same targets, on seeds
# and changed seeds, with neither.
SECONDS ?= 60
fuzz:
	for target in packet proxy tsig update zone_file database broker; do \
	    mkdir -p tests/fuzz/corpus/$$target && \
	    cargo +nightly fuzz run --fuzz-dir tests/fuzz $$target \
	        tests/fuzz/corpus/$$target tests/fuzz/seeds/$$target -- \
	        -max_total_time=$(SECONDS) -max_len=4096 -timeout=20 || exit 1; \
	done

# Runs whole daemons through random faults, one run for each of SEEDS numbers from SEED on. `make test` tries a few.
SEED ?= 1
SEEDS ?= 1000
simulate: simulate-outages simulate-promotions
	SEED=$(SEED) SEEDS=$(SEEDS) cargo test --release --locked --test integration -- simulate::whatever --nocapture

# Runs whole installations under random faults, and checks that they fail over when they should, and lose nothing
# unreported. With MINUTES=30, it plays as many seeds as fit into that time.
simulate-outages:
	SEED=$(SEED) SEEDS=$(SEEDS) MINUTES=$(MINUTES) cargo test --release --locked -p pointsman-testbed --test histories -- --nocapture a_failover

# Runs the model of databases through the code that moves their writer.
simulate-promotions:
	SEED=$(SEED) SEEDS=$(SEEDS) cargo test --release --locked --test integration -- promotions::no_commit --nocapture

# Plays random events on random mixes of the features that change answers.
combinations:
	SEED=$(SEED) SEEDS=$(SEEDS) cargo test --release --locked --test integration -- combination::clients

# Breaks real databases at random for ROUNDS rounds, PARALLEL clusters at a time, from SEED on. `make test` plays two.
ROUNDS ?= 500
failovers:
	SEED=$(SEED) ROUNDS=$(ROUNDS) PARALLEL=$(or $(PARALLEL),10) cargo test --locked --test promotions -- no_commit --nocapture

# Outages and evacuations with many services, as root. See docs/development/performance.md.
fleet:
	$(if $(BINARY),,cargo build --locked --release --bin pointsman)
	unshare --net sh -c 'ip link set lo up && exec python3 -Bu benches/fleet/fleet.py \
	    $(or $(BINARY),$(TARGET_DIR)/release/pointsman) $(or $(ARGS),outages)'

# Plays outages against the package, on hosts with a running systemd. Needs root, and installs its tools. It takes
# BINARY, EARLIER, SEED, ONLY, SYSTEM, LAYOUT, PARALLEL, PEER, GOALS and PAIRS; see docs/development/outages.md.
outages:
	$(if $(BINARY),,cargo build --locked --bin pointsman $(if $(GOALS),--release))
	root=$$(tests/outages/make-root.sh) && exec python3 -B tests/outages/run.py --root "$$root" \
	    --binary $(or $(BINARY),$(TARGET_DIR)/$(if $(GOALS),release,debug)/pointsman) \
	    --logs $(TARGET_DIR)/outages --seed $(SEED) $(addprefix --goals=,$(GOALS)) \
	    --only '$(ONLY)' $(addprefix --layout=,$(LAYOUT)) $(addprefix --parallel=,$(PARALLEL)) \
	    $(addprefix --system=,$(SYSTEM)) $(addprefix --peer=,$(PEER)) $(addprefix --earlier=,$(EARLIER)) $(if $(PAIRS),--pairs)

# Plays random histories of overlapping faults on the same hosts: one for SEED, or as many as begin within MINUTES. It also
# takes BINARY, WITHOUT, LAYOUT, PARALLEL, PEER and SYSTEM; see docs/development/chaos.md.
chaos:
	$(if $(BINARY),,cargo build --locked --bin pointsman)
	root=$$(tests/outages/make-root.sh) && exec python3 -B tests/outages/chaos.py --root "$$root" \
	    --binary $(or $(BINARY),$(TARGET_DIR)/debug/pointsman) --logs $(TARGET_DIR)/chaos --seed $(SEED) \
	    --without '$(WITHOUT)' $(addprefix --minutes=,$(MINUTES)) $(addprefix --layout=,$(LAYOUT)) \
	    $(addprefix --parallel=,$(PARALLEL)) $(addprefix --peer=,$(PEER)) $(addprefix --system=,$(SYSTEM))

# Runs three sites for an hour, and checks that their memory, descriptors and stores level off.
soak:
	POINTSMAN_TEST_PROFILE=release ./tests/run.sh -- --profile=long --run-ignored=only --no-capture soak::

# `--all-targets` omits the suites that plain `cargo test` does not run.
lint:
	cargo fmt --all -- --check
	cargo clippy --workspace --all-targets --locked -- -D warnings
	cargo clippy --workspace --test='*' --locked -- -D warnings

# Checks that the `rust-version` of Cargo.toml compiles the program. Needs rustup.
OLDEST_RUST = $(shell sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
check-oldest-rust:
	rustup toolchain install --profile minimal --no-self-update $(OLDEST_RUST)
	cargo +$(OLDEST_RUST) check --locked --bin pointsman

# Checks the formatting, the lints and the types of the status page and the beacon. Needs npm; building Pointsman does not.
lint-page:
	cd crates/daemon/admin/src/page && npx --yes @biomejs/biome@2.6.13 ci --error-on-warnings --colors=off
	cd config/beacon && npx --yes @biomejs/biome@2.6.13 ci --error-on-warnings --colors=off --indent-style=space --line-width=120
	cd crates/daemon/admin/src/page && npx --yes --package typescript@7.1.2 tsc

# The same for the outage suite's programs in TypeScript and Go. Needs npm, and Go or micromamba. The program in Java is
# compiled with all warnings as errors when a trial needs it.
DRIVERS = tests/outages/drivers
FETCHED_GO = $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/pointsman-tests/conda-go
lint-drivers: export PATH := $(PATH):$(FETCHED_GO)/bin
lint-drivers:
	cd $(DRIVERS)/node-postgres && npm ci --silent --ignore-scripts
	cd $(DRIVERS)/node-postgres && npx --yes @biomejs/biome@2.6.13 ci --error-on-warnings --colors=off --indent-style=space --line-width=120
	cd $(DRIVERS)/node-postgres && npx --yes --package typescript@7.1.2 tsc
	command -v go >/dev/null || micromamba create -y -q -p $(FETCHED_GO) --override-channels -c conda-forge go-nocgo
	cd $(DRIVERS)/pgx && ! gofmt -d . | grep . && CGO_ENABLED=0 GOTOOLCHAIN=auto go vet

# Checks the formatting, the lints and the types of the Python scripts, and runs their unit tests.
LINTERS = $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/pointsman-tests/linters
PYTHON_SOURCES = benches/fleet config/kafka-agent.py deploy/release tests/changed tests/cloudnative-pg tests/containers \
    tests/outages tests/test_long.py
lint-python:
	test "$$($(LINTERS)/bin/python -V 2>&1)" = "$$(python3 -V)" || python3 -m venv --clear $(LINTERS)
	$(LINTERS)/bin/pip install -q ruff==0.17.9 mypy==2.5.0 confluent-kafka==2.16.2 \
	    -r $(DRIVERS)/psycopg-sqlalchemy/requirements.txt
	$(LINTERS)/bin/ruff format --config deploy/release/ruff.toml --no-cache --check $(PYTHON_SOURCES)
	$(LINTERS)/bin/ruff check --config deploy/release/ruff.toml --no-cache $(PYTHON_SOURCES)
	$(LINTERS)/bin/mypy --cache-dir=/dev/null --strict $(PYTHON_SOURCES)
	python3 -B -m unittest discover --quiet --start-directory tests/outages
	python3 -B -m unittest discover --quiet --start-directory tests/changed
	python3 -B -m unittest discover --quiet --start-directory deploy/release
	python3 -B -m unittest --quiet tests/test_long.py

lint-shell:
	command -v shellcheck >/dev/null || ./tests/install-tools.sh
	shellcheck --severity=warning .ci/run .github/*.sh tests/*.sh tests/containers/*.sh tests/outages/*.sh \
	    $(DRIVERS)/*.sh config/anycast/*.sh config/managed/*.sh deploy/etcd/*.sh

# Checks GitHub's workflows, and with ShellCheck their scripts. Installing actionlint needs micromamba or Go.
ACTIONLINT_VERSION = 1.7.12
ACTIONLINT = $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/pointsman-tests/actionlint-$(ACTIONLINT_VERSION)
lint-workflows:
	test -x $(ACTIONLINT)/bin/actionlint || \
	    micromamba create -y -q -p $(ACTIONLINT) --override-channels -c conda-forge actionlint=$(ACTIONLINT_VERSION) || \
	    GOBIN=$(ACTIONLINT)/bin go install github.com/rhysd/actionlint/cmd/actionlint@v$(ACTIONLINT_VERSION)
	PATH="$(ACTIONLINT)/bin:$$PATH" actionlint .github/workflows/*.yml

doc:
	RUSTDOCFLAGS="-D warnings" cargo doc --workspace --no-deps --locked

# Builds the manual as a searchable site in target/manual, together with the files that its pages link to.
# It copies only files that Git tracks, because a daemon that ran the examples may have left keys in config/.
MDBOOK_VERSION = 0.5.2
MDBOOK = $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/pointsman-tests/mdbook-$(MDBOOK_VERSION)
BOOK = $(TARGET_DIR)/manual-source
manual:
	test -x $(MDBOOK)/bin/mdbook || \
	    micromamba create -y -q -p $(MDBOOK) --override-channels -c conda-forge mdbook=$(MDBOOK_VERSION) || \
	    cargo install --locked --root $(MDBOOK) mdbook@$(MDBOOK_VERSION)
	rm -rf $(BOOK) && mkdir -p $(BOOK)/src
	git ls-files docs config deploy systemd CHANGELOG.md SECURITY.md ':!docs/development' | xargs cp --parents -t $(BOOK)/src
	cp docs/book.toml $(BOOK)
	{ sed '1d; s|](|](docs/|' docs/SUMMARY.md; \
	  printf '\n%s\n' '[Changelog](CHANGELOG.md)' '[Report a vulnerability](SECURITY.md)' '[Contents](docs/SUMMARY.md)'; \
	} >$(BOOK)/src/SUMMARY.md
	$(MDBOOK)/bin/mdbook build $(BOOK) --dest-dir $(abspath $(TARGET_DIR))/manual
# mdBook copies the first page here, where its relative links would be broken.
	echo '<!DOCTYPE html><title>Pointsman</title><meta http-equiv="refresh" content="0; url=docs/README.html">' \
	    >$(TARGET_DIR)/manual/index.html

deny:
	cargo deny --locked check bans licenses sources

# CPU per query beside a bare echo loop, in the same run; then what a table and what checks take, and how that grows.
bench:
	cargo bench --bench udp_load
	cargo bench --bench table
	cargo bench --bench checks
	cargo bench --bench sizes
	cargo bench --bench steering

# The same beside gdnsd, Knot, NSD, PowerDNS and BIND, which it installs (about half an hour).
bench-peers:
	cargo bench --bench peers -- --install
	cargo bench --bench peers -- zone dynamic --share
	cargo bench --bench peers -- zone weighted dynamic --share --sockets 100 --rounds 20
	cargo bench --bench peers -- zone dynamic --flood
	cargo bench --bench updates -- 10000
	cargo bench --bench updates -- 1000000 --unsigned

# The program for installation.
dist:
	cargo build --profile dist --locked --bin pointsman

# The etcd that the package and the archive have. Needs Go, or micromamba to fetch it.
BUILT_ETCD = $(or $(CARGO_TARGET_DIR),target)/etcd/native
etcd:
	deploy/etcd/build.sh $(BUILT_ETCD)

# Installs what `make dist` and `make etcd` have built. The symbols go to a file of their own, in which backtraces and gdb
# find them.
BUILT = $(or $(CARGO_TARGET_DIR),target)/dist/pointsman
SYMBOLS = $(DESTDIR)/usr/lib/debug/usr/bin/pointsman.debug
install:
	@test -x $(BUILT) || { echo "there is no $(BUILT): run make dist first" >&2; exit 1; }
	install -d $(dir $(SYMBOLS)) $(DESTDIR)/usr/bin
	objcopy --only-keep-debug $(BUILT) $(SYMBOLS)
	objcopy --strip-all --add-gnu-debuglink=$(SYMBOLS) $(BUILT) $(DESTDIR)/usr/bin/pointsman.new
	chmod 755 $(DESTDIR)/usr/bin/pointsman.new && chmod 644 $(SYMBOLS)
	mv $(DESTDIR)/usr/bin/pointsman.new $(DESTDIR)/usr/bin/pointsman
ifneq ($(wildcard $(BUILT_ETCD)/pointsman-etcd),)
	install -m 755 $(BUILT_ETCD)/pointsman-etcd $(DESTDIR)/usr/bin
	install -D -m 644 $(BUILT_ETCD)/LICENSE-etcd $(DESTDIR)/usr/share/doc/pointsman/LICENSE-etcd
endif

# Builds Debian packages into target/package. Needs `apt-get install debhelper`, and what `make etcd` needs.
# With the stamp of an earlier run, debhelper would package the earlier binary.
package:
	rm -f debian/debhelper-build-stamp
	./debian/rules binary

# Fails unless TAG names the version of the sources. The shell expands TAG, because a tag may contain quotes.
check-tag:
	deploy/release/check_tag.py -- "$$TAG"

# Installs what `make release` and `make check-release` need, and upgrades the packages that the image has files from.
# Needs root on Debian 12 for amd64, and micromamba unless Helm and Go are installed.
FETCHED_HELM = $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/pointsman-tests/conda-helm
HELM ?= $(or $(shell command -v helm),$(FETCHED_HELM)/bin/helm)
release-tools:
	apt-get update -qq
	DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends \
	    debhelper iproute2 python3 skopeo umoci ca-certificates libc6 libgcc-s1 tzdata
	command -v $(HELM) || micromamba create -y -p $(FETCHED_HELM) --file deploy/release/helm.lock
	test -n "$$(go env GOTOOLCHAIN 2>/dev/null)" || test -x $(FETCHED_GO)/bin/go || \
	    micromamba create -y -p $(FETCHED_GO) --file deploy/release/go.lock

# Builds an archive of the program, Debian packages, an image, the Helm chart, a bill of materials and checksums into
# target/artefacts/ARCH. BINARY names a program that is already built. See docs/development/releasing.md.
ARCH = $(shell dpkg --print-architecture)
CPU = $(or $(CPU_$(ARCH)),$(error ARCH must be amd64 or arm64))
CPU_amd64 = x86_64
CPU_arm64 = aarch64
BINARY =
TARGET_DIR = $(or $(CARGO_TARGET_DIR),target)
RUST_TARGET = $(CPU)-unknown-linux-gnu
release:
	$(if $(BINARY),,cargo build --profile dist --locked --bin pointsman --target $(RUST_TARGET) \
	    --config 'target.$(RUST_TARGET).linker="$(CPU)-linux-gnu-gcc"')
	rm -rf $(TARGET_DIR)/artefacts/$(ARCH)
	HELM=$(HELM) deploy/release/release.py --out $(TARGET_DIR)/artefacts/$(ARCH) \
	    --binary $(or $(BINARY),$(TARGET_DIR)/$(RUST_TARGET)/dist/pointsman)

# Verifies the checksums of `make release`, and runs the demo from the archive, the package and the image. Needs root.
check-release:
	deploy/release/check_release.py $(TARGET_DIR)/artefacts/$(ARCH)

clean:
	cargo clean
