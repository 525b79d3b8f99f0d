# Run `make help` to list the targets. CI runs `make test-all`, whose stages are in scripts/gate.sh.

SHELL := bash
CARGO ?= cargo
TARGET_DIR := $(abspath $(or $(CARGO_TARGET_DIR),target))

# Puts the installed test tools on the PATH.
WITH_TOOLS := . scripts/tools.sh &&
# proto-generator enables different features, so including it would force a second build.
WORKSPACE := --workspace --exclude proto-generator --locked

.PHONY: help
# In this file, "##@" starts a heading and "##" after a target describes it.
help:
	@awk -F ':.*## ' '/^##@/ { print "\n" substr($$0, 5) } /^[a-z-]+:.*## / { printf "  %-21s%s\n", $$1, $$2 }' Makefile

##@ Everyday targets
.PHONY: build debug optimized check test test-slow clients tools lint test-all openapi reference docs clean

build: ## Build target/release/quorate
	$(CARGO) build --release

# The Rust SDK's suites run the examples.
debug: ## Build target/debug/quorate and the examples
	$(CARGO) build --locked --bin quorate --examples

optimized: ## Build target/gate/quorate, which the slow tests and the client suites run
	scripts/gate.sh optimized

check: ## Check a typical change with the lints and the quick tests
	scripts/gate.sh lint-format lint-clippy lint-changed test

test: ## Run the unit, HTTP, and smoke tests (needs only Rust and a C compiler)
	$(CARGO) test --locked --no-fail-fast

test-slow: ## Run the cluster tests, the simulation, and the tests marked as ignored
	scripts/gate.sh test-ignored test-kit-docs test-simulation test-processes

clients: ## Run real clients against real members (all suites, or SUITES="go tooz")
	tests/clients/run.sh $(SUITES)

tools: ## Install the client suites' tools without running them (accepts SUITES)
	tests/clients/run.sh --install $(SUITES)

lint: ## Check formatting, lints, types, dependencies, the API, released fixtures, and the chart
	scripts/gate.sh lint-format lint-clippy lint-rustdoc lint-other

test-all: ## Run both test tiers, the quick client suites, and the lints, installing tools as needed
	scripts/gate.sh all

openapi: ## Regenerate openapi/openapi.json and the table in docs/recipes.md
	QUORATE_WRITE_OPENAPI=1 $(CARGO) test $(WORKSPACE) --test http docs::
	QUORATE_WRITE_OPENAPI=1 $(CARGO) test $(WORKSPACE) --lib openapi

reference: $(if $(PROGRAM),,debug) ## Regenerate the command, flag, metric, and problem references (accepts PROGRAM)
	$(WITH_TOOLS) scripts/site/reference.py "$(or $(PROGRAM),$(TARGET_DIR)/debug/quorate)"

docs: ## Build the documentation site in target/site and check its links
	scripts/site/build.sh "$(TARGET_DIR)/site"

clean: ## Remove build output
	$(CARGO) clean

##@ Long-running tests
.PHONY: test-long long-clients sim sim-validated bugs faults kills overload memory soak churn age wan fuzz
.PHONY: upgrade scenarios crashes fleet routine macos kubernetes round-trip conformance keycloak deployments advisories

# Keep this list in sync with the jobs in .github/workflows/nightly.yml.
test-long: CAMPAIGNS = long-clients macos upgrade round-trip conformance keycloak deployments kubernetes scenarios crashes fleet routine faults kills overload memory soak age wan fuzz sim sim-validated bugs
test-long: ## Run this group except churn and advisories (or CAMPAIGNS="kills sim")
	SEEDS=2000 scripts/gate.sh $(CAMPAIGNS)

long-clients: ## Run the client suites that test-all skips, such as Schemathesis and the whole console
	tests/clients/run.sh long

sim: SEEDS ?= 100
sim: ## Run the simulation (SEEDS=n, FROM=n, STEP=n, or SEED=n to trace one seed)
	QUORATE_SIM_SEEDS=$(SEEDS) QUORATE_SIM_FROM=$(FROM) QUORATE_SIM_STEP=$(STEP) QUORATE_SIM_SEED=$(SEED) \
		$(CARGO) test --profile sim -p sim --lib guarantees_hold_for_all_seeds -- --nocapture

sim-validated: ## Run 20 seeds with openraft's state validation, and check that 10 replay exactly
	QUORATE_SIM_REPEATED=10 $(CARGO) test --profile sim -p sim --lib \
		--config profile.sim.package.validit.debug-assertions=true

bugs: ## Check that the simulation finds every seeded bug
	tests/sim/bugs.sh

faults: ## Run the longest process tests in an optimized build
	scripts/install.sh etcd-3.4 etcd-3.5 etcd-3.6 || [ $$? = 77 ]
	$(WITH_TOOLS) $(CARGO) test --locked --profile sim --test it -- --include-ignored ::long::

kills: CYCLES ?= 1000
kills: ## Repeatedly kill a member under load (CYCLES=n)
	QUORATE_KILL_CYCLES=$(CYCLES) $(CARGO) test $(WORKSPACE) --test it kill:: -- --nocapture

overload: MEMORY ?= chart machine
overload: $(if $(PROGRAM),,build) ## Run SECURITY.md's overload scenarios at full size (PROGRAM, ONLY="scans drain", MEMORY=chart)
	for memory in $(MEMORY); do \
		QUORATE_OVERLOAD_MEMORY=$$memory \
		QUORATE_OVERLOAD_PROGRAM="$(abspath $(or $(PROGRAM),$(TARGET_DIR)/release/quorate))" \
		$(CARGO) test $(WORKSPACE) --test it -- --nocapture --test-threads 1 \
		$(or $(foreach name,$(ONLY),bursts::$(name) honest::$(name)),bursts:: honest::) || exit; \
	done

memory: $(if $(PROGRAM),,build) ## Send huge requests to members with cgroup memory limits (PROGRAM, ONLY="full_leases schema")
	QUORATE_OVERLOAD_PROGRAM="$(abspath $(or $(PROGRAM),$(TARGET_DIR)/release/quorate))" \
		$(CARGO) test $(WORKSPACE) --test it -- --ignored --nocapture --test-threads 1 \
		$(or $(ONLY:%=overload::memory::%),overload::memory::)

soak: QUOTA_MIB ?= 64
soak: $(if $(PROGRAM),,build) ## Write ten times the storage quota and plot resource use (PROGRAM, QUOTA_MIB)
	$(WITH_TOOLS) tests/soak/run.py "$(or $(PROGRAM),$(TARGET_DIR)/release/quorate)" \
		--quota-mib $(QUOTA_MIB) --output "$(TARGET_DIR)/soak"

churn: MINUTES ?= 60
churn: $(if $(PROGRAM),,build) ## Track heap usage under a light workload (PROGRAM, MINUTES)
	$(WITH_TOOLS) tests/soak/churn.py "$(or $(PROGRAM),$(TARGET_DIR)/release/quorate)" \
		--minutes $(MINUTES) --output "$(TARGET_DIR)/churn"

# With compaction off, the run stops after an hour of CPU time or when it fills an 8 GiB quota.
age: COMPACTION ?= default
age: WRITES ?= $(if $(filter off,$(COMPACTION)),1000000000,50000000)
age: ## Age a store with small writes and plot its costs (WRITES, COMPACTION=off)
	$(CARGO) test $(WORKSPACE) --bin age ::long::
	ulimit -Sn hard; $(CARGO) run --locked --release -p age -- "$(TARGET_DIR)/age" $(COMPACTION) $(WRITES)

wan: $(if $(PROGRAM),,build) ## Compare with etcd on slow networks, disks, and DNS (PROGRAM, ARGS)
	bench/wan/run.sh "$(or $(PROGRAM),$(TARGET_DIR)/release/quorate)" --output "$(TARGET_DIR)/wan" $(ARGS)

fuzz: FUZZ_SECONDS ?= 20
fuzz: ## Fuzz every decoder (FUZZ_SECONDS=n each)
	BOLERO_RANDOM_TEST_TIME_MS=$(FUZZ_SECONDS)000 $(CARGO) test $(WORKSPACE) --lib --bins --test '*' _fuzzed

upgrade: ## Test this build against the previous release (ONLY="rolling mixed docs sdk")
	scripts/gate.sh $(addprefix upgrade-,$(or $(ONLY),rolling mixed docs sdk))

upgrade-%:
	tests/upgrade/run.sh $*

scenarios: optimized ## Run every shared SDK scenario with every SDK
	tests/clients/run.sh --install sdk
	tests/clients/sdk.sh each "$(TARGET_DIR)/gate/quorate"

crashes: $(if $(PROGRAM),,debug) ## Kill and freeze lock holders in every SDK (PROGRAM, FAULTS=n, STREAMS=n, SEED=n)
	tests/clients/run.sh --install sdk
	tests/clients/sdk.sh crashes "$(or $(PROGRAM),$(TARGET_DIR)/debug/quorate)" \
		$(FAULTS:%=--faults=%) $(STREAMS:%=--streams=%) $(SEED:%=--seed=%)

fleet: debug ## Put nginx, a browser, and every SDK through bad releases and outages
	tests/clients/run.sh --install fleet
	tests/clients/sdk.sh full-fleet "$(TARGET_DIR)/debug/quorate"

routine: $(if $(PROGRAM),,build) ## Perform routine operations while clients run (PROGRAM, ONLY="rotate_ca restart")
	tests/routine/run.sh full "$(or $(PROGRAM),$(TARGET_DIR)/release/quorate)" \
		--output "$(TARGET_DIR)/routine" --only $(ONLY)

macos: ## Check that Quorate compiles for macOS
	scripts/macos.sh

kubernetes: $(if $(PROGRAM),,build) ## Test the chart on a Kubernetes cluster backed by Quorate (needs root; PROGRAM, ONLY=member_down)
	tests/kubernetes/run.sh "$(or $(PROGRAM),$(TARGET_DIR)/release/quorate)" tests/kubernetes/checks.sh $(ONLY)

round-trip: $(if $(PROGRAM),,debug) ## Migrate kube-apiserver from etcd to Quorate and back (PROGRAM)
	tests/kubernetes/round-trip.sh "$(or $(PROGRAM),$(TARGET_DIR)/debug/quorate)"

conformance: $(if $(PROGRAM),,build) ## Run etcd's robustness validators and Kubernetes' storage tests (PROGRAM, ONLY=TestRobustness)
	tests/conformance/run.sh "$(or $(PROGRAM),$(TARGET_DIR)/release/quorate)" "$(TARGET_DIR)/conformance" "$(ONLY)"

keycloak: $(if $(PROGRAM),,debug) ## Follow the OIDC guide against a real Keycloak (PROGRAM)
	tests/keycloak/run.sh "$(or $(PROGRAM),$(TARGET_DIR)/debug/quorate)"

deployments: $(if $(PROGRAM),,debug) ## Test the Debian package and the Compose file (needs root; PROGRAM, ONLY=compose)
	tests/deployments/run.sh "$(or $(PROGRAM),$(TARGET_DIR)/debug/quorate)" $(ONLY)

advisories: ## Check dependencies for known vulnerabilities (needs the network)
	scripts/deny.sh advisories

##@ Other generated files
.PHONY: proto limits cluster-version-log api-baseline stored-data

proto: ## Regenerate proto/src/generated after editing a .proto file
	QUORATE_WRITE_PROTO=1 scripts/gate.sh test-proto

limits: ## Regenerate the table in docs/reference/limits.md
	QUORATE_WRITE_LIMITS=1 $(CARGO) test $(WORKSPACE) --lib table_on_limits_page

cluster-version-log: ## Add a new release's command logs, which later versions must replay (never overwrites)
	QUORATE_WRITE_CLUSTER_VERSION_LOG=1 $(CARGO) test $(WORKSPACE) --test http every_operation_admits
	QUORATE_WRITE_CLUSTER_VERSION_LOG=1 $(CARGO) test $(WORKSPACE) --lib released_logs_replay
	git ls-files --others tests/cluster-versions | xargs sha256sum >>tests/compatibility/SHA256SUMS

api-baseline: ## Make the current API the baseline, unless it breaks the old one (run at each release)
	scripts/lint-api.sh
	cp openapi/openapi.json tests/compatibility/openapi.json

stored-data: $(if $(PROGRAM),,debug) ## Add a new release's data, which later versions must open (never overwrites; PROGRAM)
	$(WITH_TOOLS) tests/compatibility/write.py "$(or $(PROGRAM),$(TARGET_DIR)/debug/quorate)"

##@ Benchmarks and packages
.PHONY: dist-binary bench bench-sdk dist dist-check address

# Builds target/dist/quorate with the same optimizations and features as the packages.
dist-binary: HOST = $(shell rustc --print host-tuple)
dist-binary:
	profile=$$(deploy/pgo.sh build $(HOST)) && \
		$(CARGO) build --config "build.rustflags=['-Cprofile-use=$$profile']" \
		--locked --package quorate --no-default-features --profile dist --target $(HOST)
	install -D "$(TARGET_DIR)/$(HOST)/dist/quorate" "$(TARGET_DIR)/dist/quorate"

bench: $(if $(PROGRAM),,dist-binary) ## Benchmark the dist build against etcd and write bench/REPORT.md (PROGRAM, ARGS)
	$(CARGO) build --locked --release -p bench
	"$(TARGET_DIR)/release/bench" --quorate "$(or $(PROGRAM),$(TARGET_DIR)/dist/quorate)" $(ARGS)

bench-sdk: ## Benchmark the SDKs, their crash recovery, and their failover for bench/sdk/REPORT.md (PROGRAM, ARGS, FLEET_ARGS)
	$(CARGO) build --locked --release $(if $(PROGRAM),,--bin quorate) --example contender
	bench/sdk/run.sh "$(or $(PROGRAM),$(TARGET_DIR)/release/quorate)" \
		--rust-contender "$(TARGET_DIR)/release/examples/contender" $(ARGS)
	bench/sdk/barrier.sh "$(or $(PROGRAM),$(TARGET_DIR)/release/quorate)"
	bench/sdk/crashes.sh "$(or $(PROGRAM),$(TARGET_DIR)/release/quorate)"
	bench/sdk/fleet.sh "$(or $(PROGRAM),$(TARGET_DIR)/release/quorate)" $(FLEET_ARGS)

dist: ## Build archives, system, pip, and npm packages, an OCI image, and the chart in dist/ (PROGRAM or DIST_PROFILE)
	deploy/dist.sh $(PROGRAM)

dist-check: ## Start each binary in dist/ and check its health (needs root; same PROGRAM as dist)
	deploy/dist-check.sh $(PROGRAM)

address: ## Set the repository's address everywhere (REPOSITORY=github.com/OWNER/NAME, optionally MAVEN_GROUP)
	scripts/address.py "$(REPOSITORY)" $(MAVEN_GROUP)
