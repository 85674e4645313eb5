# Everything a developer of Holdfast does. `make` lists the usual targets.
#
#   make test TESTS='unit/**/*.test.ts'        part of the suite, paths below test/
#   make run ARGS='--listen 127.0.0.1:7500'    flags for the server
#   make run STORE=redlock                     over five Redis processes of its own; the same goes for make demo
#   make run STORE=sentinel                    over a Redis primary, two replicas and three Sentinels
#   make run STORE=postgres                    over a PostgreSQL of its own; so does make demo

BIN := node_modules/.bin
INSTALLED := node_modules/.installed-lock.json
GENERATED := proto/gen/holdfast.binpb
PROTOS := $(shell find proto/holdfast third_party -name '*.proto')
TESTS ?=
ARGS ?=
STORE ?= embedded
HOLDFAST_HTTP_LISTEN ?= 127.0.0.1:7422
MUTANTS ?=
VARIANTS ?=
GROUPS := stores simulation sweep e2e console robustness packaging sdks sentinel
QUEUED := $(patsubst test-%,%,$(filter $(GROUPS:%=test-%),$(MAKECMDGOALS)))
TEST_TOOLS := redis-server postgres pgbouncer pgpool promtool openssl curl ps strace gcc

# Where scripts/tools/install-tools puts programs.
export PATH := $(PATH):/usr/sbin:$(CURDIR)/build/tools/bin:/opt/holdfast-test-tools/bin

.DEFAULT_GOAL := help
.DELETE_ON_ERROR:
.PHONY: help help-all node tools install generate generate-all protos build docs run test test-quick test-stores test-simulation test-e2e
.PHONY: test-sweep test-robustness test-packaging test-console test-sdks test-overload test-upgrades queue lint-python lint-go
.PHONY: lint-java fix-java
.PHONY: test-failover test-sentinel test-install coverage fuzz mutants model faults soak transfer incident sim lint fix bench bench-outages capacity demo payments pack dist release clean

##@ Build and run

# A description after three number signs is listed only by help-all.
help help-all:
	@awk -F ':.*## ' '/^##@ / { heading = "\n" substr($$0, 5) "\n" } \
	  /^[a-z2-]+:.* ## / || ("$@" == "help-all" && /^[a-z2-]+:.* ### /) \
	  { printf "%s  make %-17s %s\n", heading, $$1, $$2; heading = "" }' \
	  $(firstword $(MAKEFILE_LIST))
	@[ $@ = help-all ] || printf '\nmake help-all also lists the slow tests, the benchmarks and the steps of a release.\n'

node:
	@command -v node >/dev/null || { echo 'Node.js is missing: install version 26 or later from https://nodejs.org' >&2; exit 1; }
	@node scripts/compile/check-node.cjs

install: $(INSTALLED) ### install the dependencies named in package-lock.json, unless they are there

# A copy of the lock file marks what is installed: its content counts, not its time.
$(INSTALLED): package-lock.json | node
	@cmp -s $< $@ || { echo 'installing the npm dependencies'; npm ci --no-progress --ignore-scripts; }
	@cp $< $@

generate: $(GENERATED) ### generate only proto/gen

generate-all: $(INSTALLED) ## regenerate every generated file; needs protoc, and Helm or micromamba
	scripts/generators/generate
	scripts/build
	scripts/generators/list-chart-variables
	node --import tsx --conditions @holdfast/source scripts/generators/reference-tables.ts
	node test/packaging/chart-readme.ts
	go=$$(scripts/tools/go-toolchain) && PATH=$$go:$$PATH node scripts/generators/generate-openapi.mjs
	scripts/generators/generate-go-stubs
	scripts/generators/generate-python-sdk
	manifest=$$(scripts/generators/render-manifest) && printf '%s\n' "$$manifest" >ops/kubernetes/holdfast.yaml

$(GENERATED): $(PROTOS) buf.yaml buf.gen.yaml scripts/generators/generate | $(INSTALLED)
	@scripts/generators/generate

protos: ## copy the proto files and their imports to build/protos, to generate a client from them
	@rm -rf build/protos && mkdir -p build/protos && cp -R proto/holdfast third_party/google build/protos

build: $(INSTALLED) ## compile what changed
	@scripts/build

run: export HOLDFAST_HTTP_LISTEN := $(HOLDFAST_HTTP_LISTEN)
run: $(GENERATED) ## start a server with its HTTP API and console; STORE=redlock, sentinel or postgres also starts that store
	@scripts/build
ifneq ($(filter redlock sentinel postgres,$(STORE)),)
	@cd test && BUILT=1 exec node --import tsx --conditions @holdfast/source demo/run-server.ts $(STORE) $(ARGS)
else
	@exec node --no-memory-reducer server/dist/main.js --store $(STORE) --log-format pretty $(ARGS)
endif

docs: build ## write the reference of the TypeScript API to build/api
	@scripts/generators/api-docs

tools:
	@scripts/tools/install-tools $(TEST_TOOLS)

##@ Tests

test: $(if $(TESTS),,tools) $(INSTALLED) ## run the unit and wire tests, the store contract and a few seeds; TESTS= selects any files
	@echo 'compiling'; scripts/build || { echo '0 passed, 1 failed'; exit 1; }
	@$(if $(TESTS),cd test && exec ../$(BIN)/mocha $(foreach files,$(TESTS),'$(files)'),exec scripts/test)

test-quick: build ## run the unit tests that need only Node.js
	@scripts/test quick

test-stores: queue ## run each store's own tests, beyond the contract
test-simulation: queue ## run the simulator and the fuzzers with fixed seeds
test-sweep: queue ## search schedules and SQL races for two holders; SWEEP=long searches further
test-e2e: queue ## run servers, clients, commands, examples and upgrades as real processes
test-console: queue ## drive the web console in Chromium
test-robustness: queue ## run short loads with faults, and a selection of the incidents
test-packaging: queue ## pack the npm packages, and use them outside the checkout
test-sdks: queue ## test the Python, Go and Java SDKs, also against real servers; installs their toolchains

# The groups of one make command share a queue, which keeps the cores busy.
queue: tools build
	@exec scripts/test $(QUEUED)

##@ Slow tests and exercises

test-overload: tools $(INSTALLED) ### send rushes of CALLERS=3000 callers to each store, and check that no holder loses its lease
	@scripts/build
	@SDK_SUITE=robustness/overload scripts/test-sdks

test-failover: tools $(INSTALLED) ### fail PostgreSQL over, also under a real Patroni, and check the history; installs Patroni
	@scripts/checks/test-failover

test-sentinel: queue ### run all tests of Redis with Sentinel, with killed primaries and splits

test-upgrades: tools build ### run every test that uses a release, with all releases
	@ALL_RELEASES=1 scripts/test upgrades sdk-upgrades

test-install: tools $(INSTALLED) ### install everything that make dist builds outside the checkout, and take a lock with it; needs root
	@BASE_IMAGE=stand-in scripts/packaging/dist
	@cd test && BUILT=1 exec ../$(BIN)/mocha '$(or $(TESTS),packaging/install/*.test.ts)'

coverage: $(INSTALLED) ### measure the line coverage of the unit, wire and contract tests, or of TESTS=; see build/coverage
	@scripts/build
	@$(BIN)/c8 --all --include '{client,server,testing}/src/**/*.ts' --reporter text-summary --reporter lcov \
	  --reports-dir build/coverage $(MAKE) --no-print-directory test TESTS='$(or $(TESTS),unit/**/*.test.ts stores/**/*.test.ts)'

mutants: $(INSTALLED) ### remove one safety check at a time and require a test to fail; MUTANTS='ballot-script …' selects
	@scripts/build && scripts/releases/build-releases
	@cd test && exec node --import tsx --conditions @holdfast/source robustness/mutants/main.ts $(MUTANTS)

faults: $(INSTALLED) ### run the fault scenarios with real processes, each with a control unless CONTROLS=off; ROWS=A,C6 selects
	@scripts/build
	@cd test && node support/bundle-programs.mjs && BUILT=programs exec node --import tsx --conditions @holdfast/source robustness/faults/scenarios/main.ts

soak: $(INSTALLED) ### run normal load, then random faults, for MINUTES=5 each, and check for leaks; SEED=k; STORE=postgres, advisory, redlock, redlock-3, sentinel or embedded runs only its faults
	@scripts/build
	@PATH=$$(scripts/tools/go-toolchain):$$PATH && cd test/e2e/sdks && \
	  CGO_ENABLED=1 CC=gcc go build -race -buildvcs=false -o ../../../build/soak-client ./workers/soak
	@scripts/tools/with-java scripts/compile/build-java-worker
ifeq ($(origin STORE),file)
	@cd test && LIFE_MINUTES='$(or $(MINUTES),5)' SEED='$(SEED)' BUILT=1 ../$(BIN)/mocha robustness/daily-life.test.ts
endif
	@cd test && MINUTES='$(MINUTES)' SEED='$(SEED)' STORE='$(if $(filter command line environment,$(origin STORE)),$(STORE))' BUILT=1 \
	  exec ../scripts/tools/with-sdks ../scripts/tools/with-java node --import tsx --conditions @holdfast/source robustness/faults/soak/main.ts

transfer: $(INSTALLED) ### run the money transfer example for MINUTES=1 while processes are killed and paused; SEED=k replays
	@scripts/build
	@cd test && MINUTES='$(MINUTES)' SEED='$(SEED)' exec node --import tsx --conditions @holdfast/source robustness/faults/transfer/main.ts

incident: $(INSTALLED) ### practise being on call: NAME=dead-holder stages one, without a name they are listed
	@scripts/build
	@cd test && BUILT=1 exec node --import tsx --conditions @holdfast/source robustness/incidents/main.ts $(NAME)

fuzz: $(INSTALLED) ### fuzz bytes, messages, sequences and settings for SECONDS=60; SEED=k replays
	@scripts/build
	@cd test && SECONDS='$(or $(SECONDS),60)' SEED='$(SEED)' BUILT=1 exec node --import tsx --conditions @holdfast/source simulation/fuzz/main.ts

sim: $(INSTALLED) ### simulate faults: SEEDS=n FIRST_SEED=k runs a range, SEED=k replays one with its trace
	@scripts/build
	@cd test && exec ../$(BIN)/mocha $(if $(SEED)$(SEEDS),simulation/simulation.test.ts,simulation/*.test.ts)

model: $(INSTALLED) ### search the quorum protocol with spin, and with one rule left out at a time; VARIANTS=a,b for some
	@cd test && VARIANTS='$(VARIANTS)' exec node --import tsx --conditions @holdfast/source simulation/model/main.ts

##@ Static checks

lint: $(INSTALLED) ## check TypeScript, protos and pages: types, style, compatibility and generated files
	@scripts/lint

lint-python: $(INSTALLED) ## run ruff and mypy, and check the stubs; installs the toolchains of the SDKs
	@scripts/tools/with-sdks scripts/checks/check-python

lint-go: $(INSTALLED) ## run gofmt and go vet, and check the stubs and the API; installs the same toolchains
	@scripts/tools/with-sdks scripts/checks/check-go

lint-java: ## check the format and the API, and run Error Prone and NullAway; installs a JDK and Maven
	@scripts/tools/with-java scripts/checks/check-java

fix-java: ### format the Java code
	@scripts/tools/with-java scripts/checks/check-java --fix

fix: $(INSTALLED) ## apply the automatic fixes of Biome and Buf
	@$(BIN)/biome check --write .
	@$(BIN)/buf format -w proto

##@ Measurements

bench: $(INSTALLED) ### run the benchmarks on the Node.js of the image; needs micromamba
	@scripts/packaging/stage build/staged && $(BIN)/tsc -b test
	@tools=$$(scripts/tools/conda-tools node) && PATH=$$tools:$$PATH npm run --silent bench -w test -- $(ARGS)

bench-outages: tools build ### measure what deploys, restarts and failovers cost; OUTAGES='^Redis' selects rows
	@[ -x .tools/bench/usr/bin/etcd ] || scripts/tools/unpack-debian .tools/bench etcd-server
	@scripts/releases/build-releases && $(BIN)/tsc -b test
	@node test/dist/bench/outages/main.js

capacity: $(INSTALLED) ### measure the tables of the capacity page; ARGS=leases selects one
	@scripts/packaging/stage build/staged && $(BIN)/tsc -b test
	@node test/dist/bench/capacity/main.js $(ARGS)

##@ Demonstrations

demo: $(INSTALLED) ## watch workers contend, crash and get fenced off; MODE=console keeps a workload running to look at
	@scripts/build
ifeq ($(MODE),console)
	@cd test && BUILT=1 exec node --import tsx --conditions @holdfast/source demo/run-console.ts $(STORE)
else
	@BUILT=1 npm run --silent demo -w test -- --store $(STORE) $(ARGS)
endif

payments: $(INSTALLED) ### run the payments example with a temporary PostgreSQL and server; PORT=3000
	@scripts/build
	@cd test && BUILT=1 exec node --import tsx --conditions @holdfast/source demo/run-payments.ts

##@ Packages

pack: $(INSTALLED) ## make the npm packages, in build/packages
	@scripts/packaging/pack build/packages

dist: $(INSTALLED) ### build the image, chart, executable and packages in build/dist; BASE_IMAGE=stand-in needs no registry
	@scripts/packaging/dist

release: $(INSTALLED) ### build the same for the tag that is checked out, in build/release, after comparing it with the last release
	@scripts/releases/release

clean: ### remove what was built and installed; data directories stay
	rm -rf build */dist sdks/java/target sdks/java/*/target node_modules
