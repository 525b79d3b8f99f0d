# What a developer runs. `make help` lists the targets, and CI runs `make test`.

SHELL := bash
CARGO ?= cargo
TARGET_DIR := $(abspath $(or $(CARGO_TARGET_DIR),target))

# Puts the tools of `make tools` on the PATH.
WITH_TOOLS := . tests/clients/tools.sh &&

.PHONY: help build test test-long tools lint lint-rust test-build test-rust clients advisories
.PHONY: docs reference test-portable round-trip sdk-build scenarios restarts
.PHONY: sim bugs kills overload soak fuzz upgrade macos kubernetes proto openapi limits cluster-version-log bench bench-sdk dist dist-check clean

help: ## Lists the targets
	@grep -E '^[a-z-]+:.*##' $(MAKEFILE_LIST) | sed 's/:.*## /\t/' | expand -t 22

build: ## Builds target/release/quorate
	$(CARGO) build --release

# Downloads mostly wait, so they run beside the build. The two kinds of tests run one after the
# other: on two cores, the clusters of the Rust tests starve the browser.
test: ## All that must pass: installs its tools, then lints, the site, Rust tests and real clients
	$(MAKE) --jobs=2 sdk-build test-build
	$(MAKE) lint
	$(MAKE) --keep-going docs test-rust clients

test-long: ## The long campaigns, and the check for macOS
	$(MAKE) --keep-going macos upgrade round-trip scenarios restarts kills overload soak fuzz sim bugs SEEDS=2000

tools: ## Installs what the tests need beyond Rust, into the user's cache
	tests/clients/install.sh

lint: tools lint-rust ## Checks Rust, its dependencies, the console, scripts, the chart and workflows
	tests/deny.sh bans licenses sources
	tests/lint-web.sh
	tests/lint-shell.sh
	tests/lint-deploy.sh

lint-rust: ## Runs rustfmt, clippy and rustdoc
	$(CARGO) fmt --all --check
	$(CARGO) clippy --workspace --all-targets -- -D warnings
	RUSTDOCFLAGS='-D warnings' $(CARGO) doc --workspace --no-deps

test-build:
	$(CARGO) test --workspace --locked --no-run

# With empty caches these take many minutes, which would count towards the time limit of a suite.
sdk-build: tools
	$(WITH_TOOLS) if has npm; then tests/clients/typescript_build.sh; fi
	$(WITH_TOOLS) if has mvn; then tests/clients/java_build.sh; fi

test-portable: ## The Rust tests that need no other tools
	$(CARGO) test --workspace --locked --no-fail-fast

test-rust: tools ## All Rust tests, also those that need etcd and other tools
	$(WITH_TOOLS) $(CARGO) test --workspace --no-fail-fast -- --include-ignored --test-threads 6

clients: tools ## Real clients against real members: all, or SUITES="go tooz"
	tests/clients/run.sh $(SUITES)

advisories: ## Known vulnerabilities of dependencies; needs the network
	tests/deny.sh advisories

sim: SEEDS ?= 100
sim: ## The simulation: SEEDS=n runs from FROM=n on, or SEED=n with its whole trace
	QUORATE_SIM_SEEDS=$(SEEDS) QUORATE_SIM_FROM=$(FROM) QUORATE_SIM_SEED=$(SEED) \
		$(CARGO) test --profile sim -p sim --lib no_seed -- --nocapture

bugs: ## Checks that the simulation finds each seeded bug
	tests/sim/bugs.sh

kills: CYCLES ?= 1000
kills: ## Kills a member under load, CYCLES=n times
	QUORATE_KILL_CYCLES=$(CYCLES) $(CARGO) test --workspace --test it kill_ -- --nocapture

overload: $(if $(PROGRAM),,build) ## The scenarios of SECURITY.md at full size; takes PROGRAM, and ONLY="s1 h2"
	QUORATE_OVERLOAD_PROGRAM="$(abspath $(or $(PROGRAM),$(TARGET_DIR)/release/quorate))" \
		$(CARGO) test --workspace --test it -- --nocapture --test-threads 1 \
		$(or $(foreach name,$(ONLY),bursts::$(name) honest::$(name)),cluster::overload)

soak: QUOTA_MIB ?= 64
soak: $(if $(PROGRAM),,build) ## Writes ten quotas to three members, and plots their resources; takes PROGRAM, QUOTA_MIB
	tests/soak/run.py "$(or $(PROGRAM),$(TARGET_DIR)/release/quorate)" \
		--quota-mib $(QUOTA_MIB) --output "$(TARGET_DIR)/soak"

fuzz: FUZZ_SECONDS ?= 20
fuzz: ## Fuzzes each decoder for FUZZ_SECONDS=n
	BOLERO_RANDOM_TEST_TIME_MS=$(FUZZ_SECONDS)000 $(CARGO) test --workspace _fuzzed

upgrade: ## A rolling upgrade of three members under load, a rollback, and the upgrade again
	$(CARGO) test --workspace --test it --no-run
	cp "$(TARGET_DIR)/debug/quorate" "$(TARGET_DIR)/previous-release"
	QUORATE_PREVIOUS="$(TARGET_DIR)/previous-release" \
		$(CARGO) test --workspace --features next-release --test it cluster::upgrade -- --nocapture

scenarios: tools test-build ## Each scenario of sdk/tests with each SDK
	tests/clients/sdk.sh each "$(TARGET_DIR)/debug/quorate"

restarts: ROUNDS ?= 10
restarts: tools test-build ## Restarts three replicas of each example service under load, ROUNDS=n times
	ROUNDS=$(ROUNDS) tests/clients/sdk.sh services "$(TARGET_DIR)/debug/quorate"

macos: ## Checks that the program compiles for macOS
	tests/macos.sh

kubernetes: tools $(if $(PROGRAM),,build) ## The chart in a Kubernetes whose store is Quorate; needs root; takes PROGRAM
	tests/kubernetes/run.sh "$(or $(PROGRAM),$(TARGET_DIR)/release/quorate)"

round-trip: tools $(if $(PROGRAM),,test-build) ## Moves kube-apiserver from etcd to Quorate and back; takes PROGRAM
	tests/kubernetes/round-trip.sh "$(or $(PROGRAM),$(TARGET_DIR)/debug/quorate)"

proto: ## Writes proto/src/generated after a change of the .proto files
	QUORATE_WRITE_PROTO=1 $(CARGO) test -p quorate-proto --test generated

docs: ## Builds the documentation site in target/site, and checks its links
	tests/site/build.sh "$(TARGET_DIR)/site"

reference: $(if $(PROGRAM),,test-build) ## Writes docs/reference from the program; takes PROGRAM
	tests/site/reference.py "$(or $(PROGRAM),$(TARGET_DIR)/debug/quorate)"

limits: ## Writes the table in docs/limits.md
	QUORATE_WRITE_LIMITS=1 $(CARGO) test -p admission page_of_limits

openapi: ## Writes openapi/openapi.json and the table in docs/recipes.md
	QUORATE_WRITE_OPENAPI=1 $(CARGO) test -p rest --lib openapi

cluster-version-log: ## Records the log that later releases must replay, until this release is published
	QUORATE_WRITE_CLUSTER_VERSION_LOG=1 $(CARGO) test -p rest --test http every_operation_is_for

bench: ## Measures the distributed program beside etcd, and writes bench/REPORT.md; takes PROGRAM and ARGS
	$(if $(PROGRAM),,$(CARGO) build --profile dist)
	$(CARGO) run --release -p bench -- --quorate "$(or $(PROGRAM),$(TARGET_DIR)/dist/quorate)" $(ARGS)

bench-sdk: $(if $(PROGRAM),,build) ## Measures the SDKs beside Curator and redis-py; takes PROGRAM and ARGS
	bench/sdk/run.sh "$(or $(PROGRAM),$(TARGET_DIR)/release/quorate)" $(ARGS)

dist: ## Writes archives, packages, an OCI image and the chart to dist/; takes PROGRAM or DIST_PROFILE
	deploy/dist.sh $(PROGRAM)

dist-check: ## Starts each program in dist/ and checks /health; needs root; takes the PROGRAM of dist
	deploy/dist-check.sh $(PROGRAM)

clean: ## Removes what was built
	$(CARGO) clean
