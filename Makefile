# What a developer runs. `make test` is what CI runs, on a fresh machine that has Rust.

CARGO ?= cargo
export CARGO_TERM_COLOR ?= auto
SEEDS ?= 100
FUZZ_SECONDS ?= 5

.PHONY: help build test quick check deny advisories tests processes sim bugs kills fuzz upgrade clients kubernetes tools
.PHONY: proto openapi levels bench dist dist-check clean

help: ## What there is to make
	@grep -E '^[a-z-]+:.*##' $(MAKEFILE_LIST) | sed 's/:.*## /\t/' | expand -t 12

build: ## The release binary: target/release/quorate
	$(CARGO) build --release

# The simulation needs tokio's own chance seeded, which its flag for unstable interfaces unlocks. All tests are built with it, so that
# nothing is built twice.
test check tests processes kills fuzz sim clients upgrade: export RUSTFLAGS := --cfg tokio_unstable

# Lints and docs are checked while the tests are built, by the libraries that these are linked with.
test check tests processes kills fuzz sim clients upgrade: export RUSTC_WORKSPACE_WRAPPER := $(CURDIR)/tests/lint.sh

# What is built once and runs for long gains nothing from being built bit by bit, and runs slower. Here too, all are built alike.
test check tests processes kills fuzz sim clients bugs upgrade: export CARGO_INCREMENTAL := 0

test: ## Everything that must pass: format, lints, docs, tests, real clients, 100 seeds of the simulation
	@# What is installed mostly waits for the network.
	$(MAKE) --jobs=2 tools check
	@# Processes and clients mostly wait: other tests run beside them, and the simulation takes what all leave of the processors. Every
	@# failure is seen in one run.
	nice -n 19 $(MAKE) sim CAMPAIGN= & simulation=$$!; \
		$(MAKE) --jobs=2 --keep-going --output-sync=target processes tests clients; status=$$?; wait $$simulation && exit $$status

quick: ## Format, lints, and tests of what was changed since this branch left main, or since SINCE=commit
	tests/quick.sh $(SINCE)

check: ## Format, lints, docs, dependencies; builds all tests
	$(CARGO) fmt --all --check
	$(CARGO) test --workspace --no-run
	$(CARGO) build --workspace --example bench
	@# Last: what this needs may still be installed before.
	$(MAKE) deny

deny: ## Licences, sources and second versions of dependencies, by deny.toml
	tests/deny.sh bans licenses sources

advisories: ## Known vulnerabilities of dependencies, from a database on the network
	tests/deny.sh advisories

processes: ## Real processes and clusters of them, those that need etcd included
	QUORATE_FUZZ_SECONDS=$(FUZZ_SECONDS) $(CARGO) test --workspace --test it -- --include-ignored --test-threads 8

tests: ## All other tests: unit, model and property tests, damaged inputs, some seeds of the simulation
	QUORATE_FUZZ_SECONDS=$(FUZZ_SECONDS) QUORATE_SIM_SEEDS=2 EXCEPT=it $(CARGO) --config '$(RUNNER)' \
		test --workspace --no-fail-fast -- --include-ignored

# Leaves programs of tests out.
RUNNER := target."cfg(all())".runner = "tests/runner.sh"

# Openraft looks over its whole state each time it reads a part of it, hundreds of times for one event: two fifths of a run. Campaigns leave
# that out, so that they see more seeds; `make test` and runs of one seed have it. What must be built anew for that is optimised further.
CAMPAIGN := $(foreach setting,validit.debug-assertions=false consensus.opt-level=3 node.opt-level=3,--config profile.dev.package.$(setting))

sim: ## A simulated cluster: SEEDS=n many runs, from FROM=n on; SEED=n one, with all that happens in it
	QUORATE_SIM_SEEDS=$(SEEDS) QUORATE_SIM_FROM=$(FROM) QUORATE_SIM_SEED=$(SEED) \
		$(CARGO) test --workspace --test sim $(if $(SEED),,$(CAMPAIGN)) no_seed -- --nocapture

bugs: SEEDS = 2000
bugs: ## The simulation against mistakes made on purpose, of which it must find every one
	SEEDS=$(SEEDS) tests/sim/bugs.sh $(CAMPAIGN)

kills: CYCLES ?= 1000
kills: ## A member under load that is killed CYCLES=n times, and another one that mostly saves its state
	QUORATE_KILL_CYCLES=$(CYCLES) $(CARGO) test --workspace --test it kill_ -- --nocapture

fuzz: ## Damaged inputs for every decoder, FUZZ_SECONDS=n long each; QUORATE_FUZZ_SEED=n for others than the last time
	QUORATE_FUZZ_SECONDS=$(FUZZ_SECONDS) $(CARGO) test --workspace _fuzzed -- --nocapture

upgrade: ## Three members under load are updated to the release after this one, go back, and are updated again
	$(CARGO) test --workspace --test it --no-run
	@# The next build has the same name.
	cp target/debug/quorate target/previous-release
	RUSTC_WORKSPACE_WRAPPER=$(CURDIR)/tests/next_release.sh QUORATE_PREVIOUS=$(CURDIR)/target/previous-release \
		$(CARGO) test --workspace --test it cluster::updates -- --nocapture

clients: tools ## Real clients against real members: all, or SUITES="go tooz"
	tests/clients/run.sh $(SUITES)

kubernetes: build ## deploy/kubernetes in a real Kubernetes whose own store is Quorate, too; as root, with Go and podman
	tests/kubernetes/run.sh target/release/quorate

tools: ## What the tests need beyond Rust
	tests/clients/install.sh

proto: ## Writes proto/src/generated after a change of the .proto files
	QUORATE_WRITE_PROTO=1 $(CARGO) test -p quorate-proto --test generated

openapi: ## Writes the descriptions in openapi/ and the table in docs/recipes.md
	QUORATE_WRITE_OPENAPI=1 $(CARGO) test -p rest openapi

levels: ## Writes the log of this release in tests/levels, until the release is published
	QUORATE_WRITE_LEVEL=1 $(CARGO) test -p rest every_operation_is_for

bench: ## The program as it is distributed, side by side with the newest etcd; writes bench/REPORT.md; ARGS='--quick' and others
	$(CARGO) build --profile dist
	$(CARGO) run --release --example bench -- --quorate target/dist/quorate $(ARGS)

dist: ## What a release publishes, in dist/: archives, an OCI image, checksums; most of an hour, or DIST_PROFILE=release for a trial
	deploy/dist.sh

dist-check: ## Starts every program in dist/ and asks it for /health; as root
	deploy/dist-check.sh

clean: ## Removes what was built
	$(CARGO) clean
