# What a developer runs. `make help` lists the targets, and CI runs those of `make test-all`.

SHELL := bash
CARGO ?= cargo
TARGET_DIR := $(abspath $(or $(CARGO_TARGET_DIR),target))

# Puts the installed tools on the PATH.
WITH_TOOLS := . tests/clients/tools.sh &&
# Lets a recipe continue if a tool is missing. In CI the installer fails with another status.
OR_SKIP := || [ $$? = 77 ]
# `make test NEXTEST=` uses `cargo test`, as on a machine without nextest.
NEXTEST ?= $(shell $(WITH_TOOLS) command -v cargo-nextest)
# With `-p`, Cargo would select other features, and compile the dependencies again.
WORKSPACE := --workspace --locked
# The program raises its own limit of open files. A store inside a test needs the same.
WITH_FILES := ulimit -Sn hard;
# Features that only the campaigns build.
FEATURES := --features seeded-bugs,next-release

.PHONY: help build test test-all test-long test-build test-program test-run test-doc test-ignored
.PHONY: test-extra extra-tests extra-lints tools sdk-build clients advisories
.PHONY: lint lint-format lint-clippy lint-rustdoc lint-other
.PHONY: docs reference round-trip keycloak scenarios restarts fleet
.PHONY: sim bugs kills overload soak age wan fuzz upgrade macos kubernetes proto openapi limits cluster-version-log bench-build bench bench-summary bench-sdk dist dist-check clean

help: ## Lists the targets
	@grep -E '^[a-z-]+:.*##' $(MAKEFILE_LIST) | sed 's/:.*## /\t/' | expand -t 22

build: ## Builds target/release/quorate
	$(CARGO) build --release

test: ## The Rust tests, with real processes and the simulation; needs only Rust and a C compiler
	tests/stages.sh test-build
	tests/stages.sh test-doc test-run

test-all: ## All that must pass: `make test`, lints, the site, SDKs and real clients; installs their tools
	tests/stages.sh lint-format
	$(MAKE) test
	$(MAKE) test-extra

# .github/workflows/nightly.yml has a job for each of these.
test-long: CAMPAIGNS = macos upgrade round-trip keycloak scenarios restarts fleet kills overload soak age wan fuzz sim bugs
test-long: ## The long campaigns, and the check for macOS: all, or CAMPAIGNS="kills sim"
	SEEDS=2000 tests/stages.sh $(CAMPAIGNS)

test-build:
	$(CARGO) test $(WORKSPACE) --no-run

# With the examples, Cargo selects the features of the tests, so both share one build.
test-program:
	$(CARGO) build $(WORKSPACE) --bin quorate --examples

test-run:
ifneq ($(NEXTEST),)
	$(WITH_FILES) "$(NEXTEST)" nextest run $(WORKSPACE)
else
	$(WITH_FILES) $(CARGO) test $(WORKSPACE) --tests --no-fail-fast -- --test-threads 6
endif

test-doc:
	$(CARGO) test $(WORKSPACE) --doc

# A test that this machine cannot run says so in its output, which nextest would hide.
test-ignored: ## The Rust tests that need etcd and other tools
	tests/clients/install.sh curl ip strace minio go-client etcd-3.4 etcd-3.5 etcd-3.6 $(OR_SKIP)
ifneq ($(NEXTEST),)
	$(WITH_TOOLS) "$(NEXTEST)" nextest run $(WORKSPACE) --run-ignored only --success-output immediate
else
	$(WITH_TOOLS) $(CARGO) test $(WORKSPACE) --tests --no-fail-fast -- --ignored --test-threads 6
endif

# What `test-all` adds to `test`. Its tests often wait, so builds and lints use the idle time.
test-extra: test-program
	$(MAKE) --jobs=2 --keep-going extra-tests extra-lints

# These run in turn: on two cores, the clusters of the Rust tests starve the browser.
extra-tests:
	QUORATE_PROGRAM="$(TARGET_DIR)/debug/quorate" tests/stages.sh test-ignored clients

extra-lints:
	nice -n 19 tests/stages.sh tools sdk-build lint-clippy lint-rustdoc lint-other docs

tools: ## Installs the tools of all client suites, or of SUITES="go tooz", into the user's cache
	tests/clients/run.sh --install $(SUITES)

# With empty caches these take many minutes, which would count towards the time limit of a suite.
sdk-build:
	$(WITH_TOOLS) if has npm; then tests/clients/typescript_build.sh; fi
	$(WITH_TOOLS) if has mvn; then tests/clients/java_build.sh; fi

clients: ## Real clients against real members: all, or SUITES="go tooz"
	tests/clients/run.sh $(SUITES)

lint: ## Runs the next four targets
	tests/stages.sh lint-format lint-clippy lint-rustdoc lint-other

lint-format: ## Checks the format of the Rust code
	$(CARGO) fmt --all --check

# Users build the SDK without the features that the server turns on.
lint-clippy: ## Runs clippy on the default build, and on the Rust SDK alone
	$(CARGO) clippy $(WORKSPACE) --all-targets -- -D warnings
	$(CARGO) clippy --locked -p quorate-client -- -D warnings

# rustdoc needs a check of our crates without clippy anyway, so that check has the features. With
# the examples, rustdoc shares its dependencies with both checks.
lint-rustdoc: ## Type-checks the features of the campaigns, and runs rustdoc
	$(CARGO) check $(WORKSPACE) $(FEATURES) --test it
	RUSTDOCFLAGS='-D warnings' $(CARGO) doc $(WORKSPACE) $(FEATURES) --no-deps --lib --bins --examples

lint-other: ## Checks the dependencies, the console, scripts, the chart and the workflows
	tests/deny.sh bans licenses sources
	tests/lint-web.sh $(OR_SKIP)
	tests/lint-shell.sh $(OR_SKIP)
	tests/lint-deploy.sh $(OR_SKIP)

advisories: ## Known vulnerabilities of dependencies; needs the network
	tests/deny.sh advisories

sim: SEEDS ?= 100
sim: ## The simulation: SEEDS=n runs from FROM=n on, STEP=n apart, or SEED=n with its whole trace
	QUORATE_SIM_SEEDS=$(SEEDS) QUORATE_SIM_FROM=$(FROM) QUORATE_SIM_STEP=$(STEP) QUORATE_SIM_SEED=$(SEED) \
		$(CARGO) test --profile sim -p sim --lib no_seed -- --nocapture

bugs: ## Checks that the simulation finds each seeded bug
	tests/sim/bugs.sh

kills: CYCLES ?= 1000
kills: ## Kills a member under load, CYCLES=n times
	QUORATE_KILL_CYCLES=$(CYCLES) $(CARGO) test $(WORKSPACE) --test it kill_ -- --nocapture

overload: MEMORY ?= chart machine
overload: $(if $(PROGRAM),,build) ## The scenarios of SECURITY.md at full size; takes PROGRAM, ONLY="s1 h2" and MEMORY=chart
	for memory in $(MEMORY); do \
		QUORATE_OVERLOAD_MEMORY=$$memory \
		QUORATE_OVERLOAD_PROGRAM="$(abspath $(or $(PROGRAM),$(TARGET_DIR)/release/quorate))" \
		$(CARGO) test $(WORKSPACE) --test it -- --nocapture --test-threads 1 \
		$(or $(foreach name,$(ONLY),bursts::$(name) honest::$(name)),bursts:: honest::) || exit; \
	done

soak: QUOTA_MIB ?= 64
soak: $(if $(PROGRAM),,build) ## Writes ten quotas to three members, and plots their resources; takes PROGRAM, QUOTA_MIB
	tests/soak/run.py "$(or $(PROGRAM),$(TARGET_DIR)/release/quorate)" \
		--quota-mib $(QUOTA_MIB) --output "$(TARGET_DIR)/soak"

# Without compaction, the run ends after an hour of CPU time, or when a quota of 8 GiB is full.
age: COMPACTION ?= default
age: WRITES ?= $(if $(filter off,$(COMPACTION)),1000000000,50000000)
age: ## Ages a store with small writes, and plots its costs; takes WRITES and COMPACTION=off
	$(WITH_FILES) $(CARGO) run --locked --release -p age -- "$(TARGET_DIR)/age" $(COMPACTION) $(WRITES)

wan: $(if $(PROGRAM),,build) ## Slow links, disks and DNS beside etcd, for bench/REPORT.md; takes PROGRAM and ARGS
	bench/wan/run.sh "$(or $(PROGRAM),$(TARGET_DIR)/release/quorate)" --output "$(TARGET_DIR)/wan" $(ARGS)

fuzz: FUZZ_SECONDS ?= 20
fuzz: ## Fuzzes each decoder for FUZZ_SECONDS=n
	BOLERO_RANDOM_TEST_TIME_MS=$(FUZZ_SECONDS)000 $(CARGO) test $(WORKSPACE) --tests _fuzzed

upgrade: test-program ## A rolling upgrade of three members under load, a rollback, and the upgrade again
	cp "$(TARGET_DIR)/debug/quorate" "$(TARGET_DIR)/previous-release"
	QUORATE_PREVIOUS="$(TARGET_DIR)/previous-release" \
		$(CARGO) test $(WORKSPACE) --features next-release --test it cluster::upgrade -- --nocapture

scenarios: test-program ## Each scenario of sdk/tests with each SDK
	tests/clients/run.sh --install sdk
	tests/clients/sdk.sh each "$(TARGET_DIR)/debug/quorate"

restarts: ROUNDS ?= 10
restarts: test-program ## Restarts three replicas of each example service under load, ROUNDS=n times
	tests/clients/run.sh --install services
	ROUNDS=$(ROUNDS) tests/clients/sdk.sh services "$(TARGET_DIR)/debug/quorate"

fleet: test-program ## nginx, a browser and each SDK follow a configuration through bad releases and outages
	tests/clients/run.sh --install fleet
	tests/clients/sdk.sh full-fleet "$(TARGET_DIR)/debug/quorate"

macos: ## Checks that the program compiles for macOS
	tests/macos.sh

kubernetes: $(if $(PROGRAM),,build) ## The chart in a Kubernetes whose store is Quorate; needs root; takes PROGRAM
	tests/kubernetes/run.sh "$(or $(PROGRAM),$(TARGET_DIR)/release/quorate)"

round-trip: $(if $(PROGRAM),,test-program) ## Moves kube-apiserver from etcd to Quorate and back; takes PROGRAM
	tests/kubernetes/round-trip.sh "$(or $(PROGRAM),$(TARGET_DIR)/debug/quorate)"

keycloak: $(if $(PROGRAM),,test-program) ## Follows the OIDC guide with a real Keycloak; takes PROGRAM
	tests/keycloak/run.sh "$(or $(PROGRAM),$(TARGET_DIR)/debug/quorate)"

proto: ## Writes proto/src/generated after a change of the .proto files
	QUORATE_WRITE_PROTO=1 $(CARGO) test $(WORKSPACE) --test generated

docs: ## Builds the documentation site in target/site, and checks its links
	tests/site/build.sh "$(TARGET_DIR)/site"

reference: $(if $(PROGRAM),,test-program) ## Writes docs/reference from the program; takes PROGRAM
	tests/site/reference.py "$(or $(PROGRAM),$(TARGET_DIR)/debug/quorate)"

limits: ## Writes the table in docs/limits.md
	QUORATE_WRITE_LIMITS=1 $(CARGO) test $(WORKSPACE) --lib page_of_limits

openapi: ## Writes openapi/openapi.json and the table in docs/recipes.md
	QUORATE_WRITE_OPENAPI=1 $(CARGO) test $(WORKSPACE) --lib openapi

cluster-version-log: ## Records the log that later releases must replay, until this release is published
	QUORATE_WRITE_CLUSTER_VERSION_LOG=1 $(CARGO) test $(WORKSPACE) --test http every_operation_is_for

# One command for both, so that they share their dependencies.
bench-build:
	$(CARGO) build --release -p quorate -p bench

bench: bench-build ## Measures the distributed program beside etcd, and writes bench/REPORT.md; takes PROGRAM and ARGS
	$(if $(PROGRAM),,$(CARGO) build --profile dist)
	"$(TARGET_DIR)/release/bench" --quorate "$(or $(PROGRAM),$(TARGET_DIR)/dist/quorate)" $(ARGS)

bench-summary: PROFILES = dist
bench-summary: bench-build ## Repeats the README's figures and chart, in bench/summary; takes PROFILES (release, dist) and ARGS
	$(if $(filter dist,$(PROFILES)),$(CARGO) build --profile dist)
	"$(TARGET_DIR)/release/bench" --summary --servers etcd,quorate \
		$(PROFILES:%=--quorate "$(TARGET_DIR)/%/quorate") $(ARGS)

bench-sdk: $(if $(PROGRAM),,build) ## Measures the SDKs beside their rivals, and fleets in failovers; takes PROGRAM, ARGS and FLEET_ARGS
	bench/sdk/run.sh "$(or $(PROGRAM),$(TARGET_DIR)/release/quorate)" $(ARGS)
	bench/sdk/fleet.sh "$(or $(PROGRAM),$(TARGET_DIR)/release/quorate)" $(FLEET_ARGS)

dist: ## Writes archives, packages, an OCI image and the chart to dist/; takes PROGRAM or DIST_PROFILE
	deploy/dist.sh $(PROGRAM)

dist-check: ## Starts each program in dist/ and checks /health; needs root; takes the PROGRAM of dist
	deploy/dist-check.sh $(PROGRAM)

clean: ## Removes what was built
	$(CARGO) clean
