# Run `make help` to list the targets.

GO         ?= go
BIN        := bin
STATICCHECK := honnef.co/go/tools/cmd/staticcheck@v0.8.2
VERSITYGW  := github.com/versity/versitygw/cmd/versitygw@v1.12.0
BUF        := github.com/bufbuild/buf/cmd/buf@v1.76.0
FUZZTIME   ?= 10s
SEEDS      ?= 1000+200
SEED       ?= 1
DURATION   ?= 8h
PREFIX     ?= /usr/local
PROTO_OUT  := .

# Debug information takes much of the compiler's time, and stack traces and profiles do not need it. GOFLAGS also reaches
# the builds in tests and scripts, so that all share one cache. Releases record their flags, and keep the caller's.
CALLER_GOFLAGS := $(shell $(GO) env GOFLAGS 2>/dev/null)
export GOFLAGS := $(CALLER_GOFLAGS) -gcflags=all=-dwarf=false -ldflags=-w
release install package package-check image: GOFLAGS := $(CALLER_GOFLAGS)
# The compiler and the linker collect garbage less often. This affects neither their output nor the tests.
TOOLEXEC = -toolexec 'env GOGC=400 GOMEMLIMIT=1500MiB'

# The longest packages go first, so that none runs alone at the end. Tests of processes often wait: on two cores a third package uses that time.
GO_TEST = $(GO) test $(TOOLEXEC) -vet=off -timeout 30m $(if $(filter 2,$(shell getconf _NPROCESSORS_ONLN)),-p 3)
LONG_PACKAGES = ./raftnode ./cmd/trivet ./client/internal/blackbox ./client ./httpapi ./store ./internal/server/etcdapi ./cmd/trivet/internal/backup

.DEFAULT_GOAL := help

##@ Most used

.PHONY: cluster
cluster: trivet ## run a local three-member cluster (ARGS="--fresh" and other flags of `trivet dev`)
	$(BIN)/trivet dev $(ARGS)

.PHONY: test
test: ## run the tests in short mode, in which the long tests are reduced or skipped
	$(GO_TEST) -short $(LONG_PACKAGES) ./...

.PHONY: build
build: trivet ## build bin/trivet and the example service, bin/serviceb
	$(GO) build -o $(BIN)/serviceb ./examples/serviceb

.PHONY: demo
demo: build ## run a cluster and two instances of the example service
	tools/scripts/demo

.PHONY: check
check: ## run gofmt, vet and staticcheck, and check the builds for other platforms, go.mod, the import rules and the links in the docs
	@out=$$(gofmt -l $$(git ls-files '*.go')); if [ -n "$$out" ]; then echo "not gofmt-ed:"; echo "$$out"; exit 1; fi
	$(GO) vet $(TOOLEXEC) ./...
	$(GO) run ./tools/mutants $(BIN)/mutants && $(GO) build -overlay $(BIN)/mutants/overlay.json ./client ./httpapi
	$(GO) run $(STATICCHECK) ./...
	$(GO) run -C tools/crosscheck . $(CURDIR)
	$(GO) mod tidy -diff
	$(GO) test -count=1 ./internal/arch

.PHONY: test-long
test-long: ## run all tests at full size, including those of `make test`; needs Linux
	$(GO_TEST) $(LONG_PACKAGES) ./...

.PHONY: install
install: ## install Trivet, its manual, man pages, shell completions and systemd units below PREFIX; run `make release` first to avoid compiling as root
	@[ -x $(BIN)/release/trivet ] && [ -x $(BIN)/release/kubectl-trivet ] && [ -z "$$(find . -name '*.go' -newer $(BIN)/release/trivet -print -quit)" ] || $(MAKE) release
	tools/scripts/package-files $(BIN)/release/trivet $(BIN)/release/trivet "$(DESTDIR)" "$(PREFIX)"

.PHONY: package
package: ## build .deb, .rpm and .tar.gz packages for amd64 and arm64 in dist (ARCH=amd64 for one architecture)
	tools/scripts/package

.PHONY: clean
clean: ## remove build output, but not cluster data
	rm -rf $(BIN) dist

.PHONY: help
help: ## list the targets
	@awk -F':.*## ' '/^##@ / {print "\n" substr($$0, 5)} /^[a-z0-9-]+:.*## / {printf "  %-20s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

##@ Build and run

.PHONY: trivet
trivet: ## build bin/trivet
	$(GO) build $(TOOLEXEC) -o $(BIN)/trivet ./cmd/trivet

.PHONY: kubectl-trivet
kubectl-trivet: ## build the kubectl plugin, bin/kubectl-trivet
	$(GO) build -o $(BIN)/kubectl-trivet ./cmd/kubectl-trivet

.PHONY: demo-pool
demo-pool: build ## run a service behind HAProxy, and show what callers see as its instances join, leave, crash and hang (ARGS="-instances 10")
	$(GO) build -o $(BIN)/pooldemo ./examples/pooldemo
	tools/scripts/demo-pool $(ARGS)

.PHONY: demo-shop
demo-shop: trivet ## run the example shop under load, kill an instance, the leader and then a majority, and check the data; needs Bash 4
	$(GO) build -o $(BIN)/shop ./examples/shop
	$(GO) build -o $(BIN)/shop-check ./examples/shop/check
	tools/scripts/demo-shop

##@ Test

.PHONY: shell-check
shell-check: ## run ShellCheck on the scripts that this target lists; add any new script to the list
	shellcheck --severity=warning .ci/run cmd/trivet/testdata/docs/audit.sh cmd/trivet/testdata/docs/databases.sh cmd/trivet/testdata/docs/unpackaged.sh deploy/redis/trivet-export-redis tools/scripts/package-manual deploy/nginx/upstream.sh examples/pool-instance.sh sdk/python/examples/web_service/serve tools/scripts/manifests tools/scripts/mutants-search tools/scripts/previous-release tools/scripts/compat/examples tools/scripts/compat/packages tools/scripts/compat/run tools/scripts/compat/sdks tools/scripts/compat/tables tools/scripts/sdk-check tools/scripts/sdk-stored tools/scripts/sdk-tools

# Changing a member's address triggers a harmless race in hashicorp/raft (docs/design/raft.md). So does recording its key,
# which is part of the address. Only simulations that do neither can run here, such as seed 0 of the fault search.
.PHONY: race-check
race-check: ## run the most concurrent packages under the race detector
	$(GO) test -race -vet=off $(addprefix ./raftnode/internal/,groupcommit peer raftstore transport) ./client/internal/h1 ./store/internal/indextree
	GODEBUG=clobberfree=1 $(GO) test -vet=off -gcflags=trivet/store/internal/...=-d=checkptr ./store/internal/indextree
	TRIVET_SIM_SEEDS=0+1 $(GO) test -race -vet=off -run 'TestSimSearch|RoundsOverlapOnly|OlderCopy|DetectsAFork|RolledBackMemberIsRefused|DuplicateClusters|ReadersSeeConsistentState|WatchersMatchTheChangeLog|RestoreRebuildsIndexes' -skip 'DuplicateClusters/TLS' ./raftnode ./raftnode/internal/readindex ./store
	$(GO) test -race -vet=off -run 'Batch|Session|Cache|Recovery' ./client ./client/internal/blackbox
	$(GO) test -race -vet=off -run 'Connection|Disconnect|Shutdown|Stream|Watch' ./httpapi ./httpapi/internal/listen ./internal/server/etcdapi

.PHONY: race
race: ## run the tests under the race detector, with fewer simulated clusters
	TRIVET_SIM_SEEDS=0+2 $(GO) test -race -timeout 20m ./...

##@ Test simulated clusters, in virtual time

.PHONY: sim
sim: DURATION =
sim: ## test simulated clusters under random faults (DURATION=30m for new seeds, or SEEDS=FIRST+COUNT; KIND=lasting for long faults, quiet for mostly idle clusters, calm for an hour without elections; TMPDIR=/dev/shm is faster)
ifeq ($(KIND),quiet)
	TRIVET_SIM_SEEDS=$(SEEDS) $(GO) test -vet=off -count=1 -timeout 60m -run 'TestSimMostlyIdleClusterStaysConsistentUnderRandomFaults|TestSimReadsAreLinearizableWhenConfirmationRoundsOverlap' ./raftnode
else ifeq ($(KIND),calm)
	TRIVET_SIM_CALM=1h $(GO) test -count=1 -timeout 10m -v -run 'TestSimSlowNetwork' ./raftnode
else
	TRIVET_SIM_SEEDS=$(SEEDS) TRIVET_SIM_DURATION=$(DURATION) $(GO) test -vet=off -count=1 -timeout 0 -failfast -run 'TestSimSearch/$(KIND)' ./raftnode
endif

.PHONY: availability-sim
availability-sim: SEEDS = 0+24
availability-sim: ## measure how many requests succeed while one simulated member stays faulty (SEEDS=FIRST+COUNT)
	TRIVET_SIM_SEEDS=$(SEEDS) $(GO) test -vet=off -count=1 -timeout 60m -run TestAvailabilityUnderSingleMemberFaults ./raftnode

##@ Inject faults and bugs (Linux)

.PHONY: rehearsal
rehearsal: DURATION = 0
rehearsal: trivet ## run the manual's procedures and an operator's mistakes on real clusters; small disks need root (SEED=1 ROUNDS=1, DURATION=30m for new seeds, CHAIN=matrix for every combination)
	previous=$$(tools/scripts/previous-release) && $(GO) test -vet=off -count=1 -timeout 0 -v -run TestRehearsal ./jepsen-lite/rehearsal \
		-binary "$(abspath $(BIN))/trivet" -previous "$$previous" -seed $(SEED) -rounds $(or $(ROUNDS),1) -duration $(DURATION) -chain "$(CHAIN)" $(ARGS)

.PHONY: rolling
rolling: ## test rolling restarts under load (ROUNDS=5; BINARY_OLD=… BINARY_NEW=… to test an upgrade; ORDER=leader-first or leader-last)
	ROUNDS=$(or $(ROUNDS),5) BINARY_OLD=$(abspath $(BINARY_OLD)) BINARY_NEW=$(abspath $(BINARY_NEW)) \
		$(GO) test -count=1 -timeout 30m -v -run 'TestRollingRestart' ./cmd/trivet

.PHONY: soak
soak: DURATION = 1h
soak: trivet ## fill small members to their memory and disk limits while killing them and taking backups; needs root (DURATION=1h)
	$(GO) build -o $(BIN)/soak ./tools/soak
	unshare --net --mount sh -c 'ip link set lo up && exec env -i PATH="$$PATH" $(BIN)/soak -trivet $(BIN)/trivet -duration $(DURATION) $(ARGS)'

.PHONY: pool-check
pool-check: build ## check that a pool applies each request once while its instances are redeployed, killed or paused; needs HAProxy and Node
	$(GO) build -o $(BIN)/poolcheck ./jepsen-lite/poolcheck
	$(BIN)/poolcheck $(ARGS)

.PHONY: jepsen
jepsen: trivet ## inject faults into a real cluster for a minute, and check that the results that clients saw are consistent (SEED=1)
	$(GO) run ./jepsen-lite --binary $(BIN)/trivet --duration 60s --seed $(SEED)

.PHONY: jepsen-long
jepsen-long: ## repeat the jepsen test for DURATION=8h, and save any violations in jepsen-report
	$(GO) run ./jepsen-lite --duration $(DURATION) --seed $(SEED) --wall-clocks --report jepsen-report

.PHONY: availability
availability: trivet ## measure what a service sees during each fault, and update docs/availability.md; needs root, HAProxy, etcd and Node (ARGS="--scenarios disk")
	tools/scripts/sdk-tools
	$(GO) run ./jepsen-lite availability --binary $(BIN)/trivet --seed $(SEED) --pool availability-report $(ARGS)

.PHONY: alerts
alerts: trivet ## inject faults and check that each Prometheus alert fires; takes five minutes
	tools/scripts/alerts

.PHONY: fuzz
fuzz: ## run every fuzz target for FUZZTIME
	tools/scripts/fuzz $(FUZZTIME)

.PHONY: mutants
mutants: ## inject bugs one at a time and check that the tests detect them (KIND=jepsen for the jepsen test, search to time `make sim`; ARGS="vote-forgotten")
	tools/scripts/mutants$(if $(KIND),-$(KIND)) $(ARGS)

##@ Check clients, releases and integrations (Linux)

.PHONY: compat
compat: ## check that the previous release's documented programs still work, and test upgrades and rollbacks under load
	tools/scripts/compat/run $(ARGS)

.PHONY: sdk-check
sdk-check: trivet ## lint, test and package the TypeScript and Python clients (ARGS="lint conformance tests stored packages scenarios")
	GO=$(GO) STATICCHECK=$(STATICCHECK) tools/scripts/sdk-check $(ARGS)

.PHONY: ui-check
ui-check: trivet ## lint the web UI, and test it in Chromium
	@command -v chromium >/dev/null || command -v google-chrome >/dev/null || { echo "ui-check needs Chromium: apt-get install chromium"; exit 1; }
	tools/scripts/ui-lint
	cd tools/uitest && $(GO) vet ./... && $(GO) run $(STATICCHECK) ./... && $(GO) mod tidy -diff
	cd tools/uitest && $(GO) test -count=1 -parallel 3 -timeout 15m ./...

.PHONY: openapi-check
openapi-check: trivet ## generate Go and TypeScript clients from openapi.json and test them against a member
	tools/scripts/openapi-check

.PHONY: from-git
from-git: ## check that another Go module can import this commit from a Git server
	tools/scripts/from-git

.PHONY: bench-check
bench-check: trivet ## lint and test the benchmark programs in tools/bench
	cd tools/bench && $(GO) vet ./...
	cd tools/bench && $(GO) run $(STATICCHECK) ./...
	cd tools/bench && $(GO) mod tidy -diff
	cd tools/bench && $(GO) test -count=1 ./...

.PHONY: s3-check
s3-check: ## build the S3 server versitygw, and test backups against it
	GOBIN=$(abspath $(BIN)) $(GO) install $(VERSITYGW)
	TRIVET_TEST_VERSITYGW=$(abspath $(BIN))/versitygw $(GO) test -count=1 ./cmd/trivet/internal/backup/target

.PHONY: chart-check
chart-check: ## lint the Helm chart, and check that deploy/kubernetes is rendered from it; needs Helm
	helm lint --strict --quiet --kube-version 1.30.0 deploy/helm/trivet
	tools/scripts/manifests --check

.PHONY: kubernetes-check
kubernetes-check: kubectl-trivet ## test the Helm chart and the kubectl plugin under load on a Kubernetes test cluster; needs KUBE_CONTEXT=… IMAGE=… PREVIOUS_IMAGE=… (STEPS=scale,recover)
	@[ -n "$(KUBE_CONTEXT)" ] && [ -n "$(IMAGE)" ] || { echo "kubernetes-check needs KUBE_CONTEXT and IMAGE: see CONTRIBUTING.md"; exit 2; }
	$(GO) test -vet=off -count=1 -timeout 2h -parallel $(or $(PARALLEL),1) -v ./tools/kubecheck -context "$(KUBE_CONTEXT)" -plugin "$(abspath $(BIN))/kubectl-trivet" \
		-image "$(IMAGE)" -previous-image "$(PREVIOUS_IMAGE)" -steps "$(STEPS)" $(ARGS)

.PHONY: etcd-check
etcd-check: trivet ## send the same requests to etcd and Trivet, and compare the responses; see tools/etcdsuites/README.md (ARGS="-seed 7 -requests 100000")
	cd tools/etcdsuites && $(GO) vet ./...
	cd tools/etcdsuites && $(GO) run $(STATICCHECK) ./...
	cd tools/etcdsuites && $(GO) mod tidy -diff
	cd tools/etcdsuites && $(GO) test . ./internal/kube
	cd tools/etcdsuites && $(GO) test -count=1 -timeout 60m ./differential $(ARGS)

.PHONY: etcd-suites
etcd-suites: trivet ## run the test suites of etcd clients against etcd and Trivet; takes forty minutes (ARGS="-suites patroni")
	cd tools/etcdsuites/given && $(GO) vet ./... && $(GO) mod tidy -diff
	cd tools/etcdsuites/etcdtests && $(GO) vet ./... && $(GO) run $(STATICCHECK) ./... && $(GO) mod tidy -diff
	cd tools/etcdsuites && $(GO) build -o ../../bin/etcdsuites . && ../../bin/etcdsuites $(ARGS)

##@ Measure (Linux)

.PHONY: bench
bench: ## run the Go benchmarks of the store, the write path, watches and failover; takes minutes
	tools/scripts/bench

.PHONY: bench-pool
bench-pool: trivet ## compare latency under increasing load with PostgreSQL, etcd and Redis; see tools/bench/README.md (ARGS="-scenarios reads-16")
	cd tools/bench && $(GO) build -o ../../bin/bench-pool ./pool && exec ../../bin/bench-pool $(ARGS)

.PHONY: bench-shop
bench-shop: trivet ## compare the speed of purchases, jobs and indexes with PostgreSQL; see tools/bench/README.md (ARGS="-large 0")
	cd tools/bench && $(GO) build -o ../../bin/bench-shop ./shop && exec ../../bin/bench-shop $(ARGS)

.PHONY: bench-capacity
bench-capacity: trivet ## measure the gets per second of one, three and five members with the same CPU limit; needs root (ARGS="-cpu 10")
	cd tools/bench && $(GO) build -o ../../bin/bench-capacity ./capacity
	bin/bench-capacity $(ARGS)

.PHONY: bench-clients
bench-clients: trivet ## time conditions and bulk changes (ARGS=where), or gets between zones (ARGS=zones), through each client
	tools/scripts/sdk-tools && cd tools/bench && $(GO) build -o ../../bin/bench-clients ./clients
	bin/bench-clients $(ARGS)

.PHONY: bench-optimizations
bench-optimizations: ## measure the gain of each optimization by turning it off; see docs/design/optimizations.md (ARGS="-loads pool io-uring")
	$(GO) run ./tools/mutants $(BIN)/mutants && $(GO) build -overlay $(BIN)/mutants/overlay.json -o $(BIN)/trivet-mutants ./cmd/trivet
	cd tools/bench && $(GO) build -o ../../bin/bench-optimizations ./optimizations && exec ../../bin/bench-optimizations $(ARGS)

.PHONY: ui-figures
ui-figures: trivet ## measure how fast the web UI loads and scrolls through a million keys, and the load that it puts on the member
	cd tools/uitest && TRIVET_FIGURES=1 $(GO) test -count=1 -v -run TestFigures .

##@ Regenerate (Linux)

.PHONY: generate
generate: ## regenerate the protobuf code from internal/trivetpb/trivet.proto
	cd internal/trivetpb && $(GO) run $(BUF) generate --output "$(PROTO_OUT)"
	cd internal/trivetpb && sed -i -E -f depth.sed "$(PROTO_OUT)/trivet_vtproto.pb.go" && gofmt -w "$(PROTO_OUT)/trivet_vtproto.pb.go"

.PHONY: generate-check
generate-check: ## check that the protobuf code is current, without changing it; the first run builds buf
	@out=$$(mktemp -d) && trap 'rm -rf "$$out"' EXIT && $(MAKE) --no-print-directory generate PROTO_OUT="$$out" && \
		for file in "$$out"/*; do \
			diff -u "internal/trivetpb/$${file##*/}" "$$file" || { echo "internal/trivetpb/$${file##*/} is out of date: run make generate"; exit 1; }; \
		done

.PHONY: manifests
manifests: ## render deploy/kubernetes from the Helm chart
	tools/scripts/manifests

.PHONY: screenshots
screenshots: trivet ## regenerate the README screenshots; takes ten minutes
	mkdir -p docs/ui
	cd tools/uitest && TRIVET_SHOTS=$(CURDIR)/docs/ui $(GO) test -count=1 -timeout 20m -run TestScreenshots .

##@ Package (Linux)

.PHONY: release
release: ## build static, reproducible binaries of trivet and kubectl-trivet in bin/release (VERSION=… overrides the version)
	@mkdir -p $(BIN)/release
	tools/scripts/package-build $(BIN)/release/trivet
	tools/scripts/package-build $(BIN)/release/kubectl-trivet kubectl-trivet

.PHONY: package-check
package-check: ## check that packages are reproducible and validate the files in deploy
	tools/scripts/package-check

.PHONY: image
image: ## build the container image, tagged with its version and with latest (IMAGE=name:tag for another name)
	tools/scripts/package-image
