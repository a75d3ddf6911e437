# Everything a developer needs has a short name here; each is one command that also runs alone.

.PHONY: demo fuzz simulate simulate-promotions failovers test test-long lint doc deny bench bench-peers dist install package clean

# The main job, in under a minute, with nothing else installed.
demo:
	cargo run --release -- demo

# Installs what the tests run against (see tests/install-tools.sh), then passes them all; or those of some areas:
# `make test ONLY="patroni cluster"`. The compiler works while packages are installed.
ONLY ?=
test:
	$(if $(ONLY),,./tests/build.sh --quiet &) ./tests/install-tools.sh; installed=$$?; wait; exit $$installed
	./tests/run.sh $(ONLY)

# The same with TIMES as many tries of every randomised test, and all cases where `make test` takes some of many.
# Then the long matrix of real clusters; both, whatever one finds.
# A system that could not be had fails its tests there; POINTSMAN_TEST_REQUIRE=no lets them pass with a remark.
TIMES ?= 20
test-long:
	./tests/install-tools.sh --long
	./tests/install-tools-long.sh
	failed=; export POINTSMAN_TEST_REQUIRE=$${POINTSMAN_TEST_REQUIRE:-1} CARGO_PROFILE_RELEASE_DEBUG_ASSERTIONS=true; \
	POINTSMAN_TEST_TIMES=$(TIMES) cargo test --release --locked --no-fail-fast || failed=1; \
	cargo test --release --locked --no-fail-fast --test clusters --test system -- --ignored --test-threads 2 --skip schedule:: || failed=1; \
	test -z "$$failed"

# Looks for inputs that break what reads from networks and files, SECONDS of it for each target.
# Needs the nightly toolchain and `cargo install cargo-fuzz`; the tests run the same targets, on seeds
# and changed seeds, with neither.
SECONDS ?= 60
fuzz:
	for target in packet proxy tsig update zone_file; do \
	    mkdir -p tests/fuzz/corpus/$$target && \
	    cargo +nightly fuzz run --fuzz-dir tests/fuzz $$target \
	        tests/fuzz/corpus/$$target tests/fuzz/seeds/$$target -- \
	        -max_total_time=$(SECONDS) -max_len=4096 -timeout=20 || exit 1; \
	done

# Runs whole daemons through random troubles, one run for each of SEEDS numbers from SEED on. `make test` tries a few.
SEED ?= 1
SEEDS ?= 1000
simulate: simulate-promotions
	SEED=$(SEED) SEEDS=$(SEEDS) cargo test --release --locked --test integration -- simulate::whatever --nocapture

# Runs the model of databases through the rules that move their writer. A seed takes about 1 ms.
simulate-promotions:
	SEED=$(SEED) SEEDS=$(SEEDS) cargo test --release --locked --test integration -- promotions::no_commit --nocapture

# Breaks real databases at random for ROUNDS rounds, PARALLEL clusters at a time, from SEED on. `make test` plays three.
ROUNDS ?= 500
PARALLEL ?= 10
failovers:
	SEED=$(SEED) ROUNDS=$(ROUNDS) PARALLEL=$(PARALLEL) cargo test --locked --test promotions -- no_commit --nocapture

lint:
	cargo fmt --all -- --check
	cargo clippy --all-targets --locked -- -D warnings

doc:
	RUSTDOCFLAGS="-D warnings" cargo doc --no-deps --locked

deny:
	cargo deny --locked check bans licenses sources

# CPU per query beside a bare echo loop, in the same run; then what a table and what checks take, and how that grows.
bench:
	cargo bench --bench udp_load
	cargo bench --bench table
	cargo bench --bench checks
	cargo bench --bench sizes

# The same beside gdnsd, Knot, NSD, PowerDNS and BIND, which it installs (about half an hour).
bench-peers:
	cargo bench --bench peers -- --install
	cargo bench --bench peers -- zone dynamic --share
	cargo bench --bench peers -- zone dynamic --share --sockets 100
	cargo bench --bench peers -- zone dynamic --flood
	cargo bench --bench updates

# The program as people install it.
dist:
	cargo build --profile dist --locked --bin pointsman

# Installs what `make dist` has built. Its symbols go to a file of their own, in which backtraces and gdb find them.
BUILT = $(or $(CARGO_TARGET_DIR),target)/dist/pointsman
SYMBOLS = $(DESTDIR)/usr/lib/debug/usr/bin/pointsman.debug
install:
	@test -x $(BUILT) || { echo "there is no $(BUILT): run make dist first" >&2; exit 1; }
	install -d $(dir $(SYMBOLS)) $(DESTDIR)/usr/bin
	objcopy --only-keep-debug $(BUILT) $(SYMBOLS)
	objcopy --strip-all --add-gnu-debuglink=$(SYMBOLS) $(BUILT) $(DESTDIR)/usr/bin/pointsman.new
	chmod 755 $(DESTDIR)/usr/bin/pointsman.new && chmod 644 $(SYMBOLS)
	mv $(DESTDIR)/usr/bin/pointsman.new $(DESTDIR)/usr/bin/pointsman

# Builds Debian packages into target/package. Needs `apt-get install debhelper`.
package:
	./debian/rules binary

clean:
	cargo clean
