# `make help` lists the targets.

SHELL := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := help

SWIFT ?= swift
export SWIFT
# Further flags for the builds of `make build` and `make test`.
RELEASE_FLAGS ?=
DEBUG_FLAGS ?=
# Where `make run` keeps its data, as etcd does without --data-dir.
DATA ?= default.etcd
PREFIX ?= /usr/local
# What is shipped is built without the runtime's checks of exclusive access; the tests run with them.
SHIPPED := -c release -Xswiftc -enforce-exclusivity=unchecked -Xswiftc -gline-tables-only $(RELEASE_FLAGS)
# Enough debug information for backtraces. A debugger needs DEBUG_FLAGS='-Xswiftc -g'.
TESTED := -Xswiftc -gline-tables-only -Xswiftc -index-ignore-system-modules $(DEBUG_FLAGS)
# Where the soak's release build with the checks goes.
CHECKED := --scratch-path .build/checked
# The simulator: optimised, with all assertions and with the bugs that it must find.
SIMULATOR := -c release --scratch-path .build/sim -Xswiftc -DDEBUG -Xswiftc -enforce-exclusivity=unchecked \
    -Xswiftc -assert-config -Xswiftc Debug -Xswiftc -cross-module-optimization --static-swift-stdlib
# Targets that the format check covers; the generated messages carry a mark that excludes them.
FORMATTED := Package.swift Sources Tests Examples Benchmarks/Modules

.PHONY: help
help: ## This list
	@awk -F ':.*## ' '/^[a-z0-9]+:.*## / { printf "  make %-12s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

.PHONY: deps
deps: ## Install the system libraries that are missing, or say how
	@.ci/deps

.PHONY: system
system: ## Install the Debian packages that .ci/run and `make soak` need (needs root)
	.ci/system

.PHONY: etcd
etcd: ## Fetch the released etcd programs that tests compare with
	@.ci/peers

.PHONY: peers
peers: etcd ## Fetch those, and the Python clients of the end-to-end tests
	@.ci/clients

.PHONY: fixtures
fixtures: etcd ## Make the data directories of etcd that tests read
	@! command -v python3 >/dev/null || Tests/Helpers/Fixtures/make

.PHONY: newfixtures
newfixtures: etcd ## Make them anew
	rm -rf .build/fixtures && Tests/Helpers/Fixtures/make

.PHONY: server
server: deps ## The server alone, .build/release/martlet
	@[ -x .build/release/martlet ] || echo "The first build takes up to 20 minutes on 2 cores; later ones compile only what has changed."
	.ci/build $(SHIPPED) --product martlet

.PHONY: build
build: deps ## Release binaries in .build/release
	MARTLET_TARGETS=martlet,martletctl,martletutl,martlet-bench .ci/build $(SHIPPED)

STATIC := .build/release/static
.PHONY: static
static: build ## The programs as they are shipped, each one file without libraries, in .build/release/static
	deploy/link .build/release $(STATIC)

# The programs that smoke, tutorial and drill run. With TOOLS=debug they are the release server and the tools of
# `make test`, which spares the optimised build of the tools' dependencies.
# With SERVER=debug the server is that of `make test` too.
TOOLS := release
SERVER := release
.PHONY: programs
ifeq ($(SERVER),debug)
PROGRAMS := .build/debug
programs: testbuild
else ifeq ($(TOOLS),debug)
PROGRAMS := .build/mixed
programs: server testbuild
	@mkdir -p $(PROGRAMS) && ln -sfr .build/release/martlet .build/debug/martlet{ctl,utl} $(PROGRAMS)/
else
PROGRAMS := .build/release
programs: build
endif

.PHONY: smoke
smoke: programs ## Put, watch, kill, restore and replace a member with the static server, under its unit's filter
	@command -v systemd-analyze >/dev/null || .ci/deps systemd
	deploy/link .build/$(SERVER) .build/smoke martlet
	@ln -sfr $(PROGRAMS)/martlet{ctl,utl} .build/smoke/
	Tests/Systems/confined deploy/systemd/martlet.service .ci/smoke .build/smoke/martlet

# The load generators of `make allocations`. Always optimised: with a debug client the allocated bytes vary more.
.PHONY: loads
loads: server
	.ci/build $(SHIPPED) --product martlet-bench
	.ci/build $(SHIPPED) --product RaftBenchmark

.PHONY: allocations
allocations: loads ## Count the allocations of raft's core, and a request's allocations and system calls (needs strace)
	Benchmarks/Budgets/raft
	Benchmarks/Budgets/requests

.PHONY: package
package: static ## A Debian package and an archive in .build/package, for machines without Swift
	deploy/package .build/release .build/package

.PHONY: installation
installation: static ## Run the package, the archive and `make install`, also in an empty root and on Debian 11 to 13 (needs root)
	@for tool in dnsmasq:dnsmasq-base ip:iproute2 openssl strace; do command -v $${tool%:*} >/dev/null || .ci/deps $${tool#*:}; done
	.ci/package

# The folder may still hold the image of an earlier version.
IMAGE := .build/package/martlet-$$(deploy/version)-*.oci.tar
.PHONY: image
image: static ## A container image as an OCI archive in .build/package (needs buildah)
	@command -v buildah >/dev/null || .ci/deps buildah
	deploy/image .build/release .build/package

.PHONY: install
install: build ## Install the programs below PREFIX, /usr/local by default; they use this machine's libraries
	deploy/link --system-libraries .build/release "$(DESTDIR)$(PREFIX)/lib/martlet"
	rm "$(DESTDIR)$(PREFIX)"/lib/martlet/*.archives
	mkdir -p "$(DESTDIR)$(PREFIX)/bin"
	ln -sf ../lib/martlet/martlet{,ctl,utl} "$(DESTDIR)$(PREFIX)/bin/"

.PHONY: run
run: server ## Start a member and its console on 127.0.0.1:2379, with its data in ./default.etcd
	@echo "Console: http://127.0.0.1:2379/console/"
	@.build/release/martlet --data-dir $(DATA) --log-format console \
	    --enable-console --host-whitelist localhost,127.0.0.1,::1

.PHONY: cluster
cluster: server ## Start three members on 127.0.0.1, data in ./cluster.etcd; MEMBERS=5 for more, TLS=1 for TLS
	@Examples/Cluster/run

.PHONY: quick
quick: ## The tests of raft and storage, in about five minutes; installs nothing; ONLY=PATTERN runs some of their suites
	Tests/Runner/slice --quick '$(ONLY)' $(TESTED)

.PHONY: test
test: deps ## The suites that CI runs, those against real etcd included; ONLY=PATTERN builds and runs any suites
ifeq ($(value ONLY),)
	@$(MAKE) --no-print-directory -j1 chromium archivers
	$(MAKE) --no-print-directory -j2 peers fixtures seaweedfs testbuild
	Tests/Runner/run
else
	Tests/Runner/slice '$(ONLY)' $(TESTED)
endif

.PHONY: chromium
chromium:
	@[ -x /usr/bin/chromium ] || .ci/deps chromium fonts-dejavu-core || echo "The console's tests will be skipped."

.PHONY: archivers
archivers:
	@for tool in age zstd; do [ -x /usr/bin/$$tool ] || .ci/deps $$tool || echo "Some tests of backups will be skipped."; done

.PHONY: scripts
scripts: ## Test the scripts of the build, of CI and of a release
	Tests/Project/scripts

# Debian's package is only unpacked: its installation would start a server.
PROMTOOL := $(or $(shell command -v promtool),.build/peers/prometheus/usr/bin/promtool)
.build/peers/prometheus/usr/bin/promtool:
	mkdir -p .build/peers/prometheus
	cd .build/peers/prometheus && { apt-get download promtool 2>/dev/null || apt-get download prometheus; } && \
	    dpkg-deb --extract ./*.deb . && rm ./*.deb

.PHONY: alerts
alerts: $(PROMTOOL) ## Test the alert rules with promtool
	$(PROMTOOL) test rules Tests/Backup/alerts-test.yml Tests/Operations/alerts-test.yml

.PHONY: seaweedfs
seaweedfs: ## Fetch the object store that tests of backups write to (needs micromamba)
	@[ -x .build/peers/seaweedfs/bin/weed ] || ! command -v micromamba >/dev/null || \
	    micromamba create --quiet --yes --prefix $(CURDIR)/.build/peers/seaweedfs --channel conda-forge seaweedfs

.PHONY: testbuild
testbuild: deps
	.ci/build --build-tests $(TESTED)

.PHONY: sim
sim: deps ## The simulator, .build/sim/release/martlet-sim; see docs/internals/simulation.md
	@.ci/versions
	MARTLET_TARGETS=martlet-sim $(SWIFT) build $(SIMULATOR) --product martlet-sim

KUBE_APISERVER := .build/peers/kubernetes/bin/kube-apiserver
$(KUBE_APISERVER):
	micromamba create --quiet --yes --prefix $(CURDIR)/.build/peers/kubernetes --channel conda-forge kubernetes-server

KUBECTL := .build/peers/kubectl/bin/kubectl
$(KUBECTL):
	micromamba create --quiet --yes --prefix $(CURDIR)/.build/peers/kubectl --channel conda-forge kubernetes-client

.PHONY: kubernetes
kubernetes: build peers seaweedfs $(KUBE_APISERVER) $(KUBECTL) ## kube-apiserver through leader kills, a swap with etcd, a hanging disk, a restore, a full store and as a tenant (needs root and micromamba)
	Tests/Systems/kubernetes .build/release/martlet "$${MARTLET_ETCD37:-$$(cat .build/peers/etcd-3.5.path)}/etcd" $(KUBE_APISERVER)
	Tests/Systems/kubernetes --hang .build/release/martlet - $(KUBE_APISERVER)
	@command -v age-keygen >/dev/null || .ci/deps age
	Tests/Systems/kubernetes-backup .build/release $(KUBE_APISERVER) $(KUBECTL) .build/peers/seaweedfs/bin/weed
	Tests/Systems/kubernetes-full .build/release $(KUBE_APISERVER) $(KUBECTL)
	@command -v ip >/dev/null || .ci/deps iproute2
	Tests/Systems/kubernetes-tenants .build/release $(KUBE_APISERVER) $(KUBECTL) .build/peers/python/bin/patroni

HELM := .build/peers/helm/bin/helm
$(HELM):
	micromamba create --quiet --yes --prefix $(CURDIR)/.build/peers/helm --channel conda-forge kubernetes-helm

HELM3 := .build/peers/helm3/bin/helm
$(HELM3):
	micromamba create --quiet --yes --prefix $(CURDIR)/.build/peers/helm3 --channel conda-forge kubernetes-helm=3

COREDNS := .build/peers/coredns/bin/coredns
$(COREDNS):
	micromamba create --quiet --yes --prefix $(CURDIR)/.build/peers/coredns --channel conda-forge coredns

# Unpacked, because the package would start a service.
CONTAINERD := .build/peers/containerd/usr/bin/containerd
$(CONTAINERD):
	rm -rf .build/peers/containerd && mkdir -p .build/peers/containerd
	cd .build/peers/containerd && apt-get download containerd && dpkg-deb --extract *.deb . && rm *.deb

.PHONY: nodes
nodes: $(KUBE_APISERVER) $(KUBECTL) $(HELM) $(COREDNS) $(CONTAINERD) ## Fetch what the Kubernetes nodes of tests run (needs root and micromamba)
	@for tool in runc ip:iproute2 iptables conntrack pgrep:procps /usr/lib/cni/bridge:containernetworking-plugins; do \
	    command -v $${tool%:*} >/dev/null || .ci/deps $${tool#*:}; \
	done

.PHONY: containers
containers: image peers ## Run the image as a compose file does, and the migration under systemd (needs root)
	for test in containers migration; do \
	    Tests/Systems/$$test $(IMAGE) "$${MARTLET_ETCD37:-$$(cat .build/peers/etcd-3.5.path)}"; \
	done

.PHONY: kubeadm
kubeadm: image peers nodes seaweedfs ## The migration and the repairs under kubeadm, on real nodes; PARTS=NAMES for some parts (needs root and micromamba)
	@command -v age-keygen >/dev/null || .ci/deps age
	Tests/Systems/kubeadm $(IMAGE) .build/release "$${MARTLET_ETCD37:-$$(cat .build/peers/etcd-3.5.path)}" \
	    .build/peers/seaweedfs/bin/weed $(PARTS)

.PHONY: tutorial
tutorial: programs ## Run the commands of docs/tutorial.md, and compare their output with the page (needs root)
	Tests/Systems/tutorial $(PROGRAMS)

.PHONY: sites
sites: programs ## Run the manual's section on several sites over delayed links (needs root)
	@command -v ip >/dev/null || .ci/deps iproute2
	Tests/Systems/sites $(PROGRAMS)

.PHONY: chart
chart: image nodes seaweedfs $(HELM3) ## The Helm chart on real nodes; PARTS=NAMES for some parts (needs root and micromamba)
	@command -v age-keygen >/dev/null || .ci/deps age
	Tests/Systems/chart $(IMAGE) $(PARTS)

# The first check spares the build when the release would be refused. make asks for the commit before it runs a line.
.PHONY: release
release: ## The package, archive, image and chart, with checksums and licenses, in .build/releases; see CONTRIBUTING.md
	deploy/release --check
	@command -v buildah >/dev/null || .ci/deps buildah
	$(MAKE) --no-print-directory build $(HELM)
	BUILT=$(shell git rev-parse HEAD) deploy/release .build/release $(HELM) .build/releases

NEW_NGHTTP2 := .build/peers/nghttp2/lib/libnghttp2.so.14
$(NEW_NGHTTP2):
	micromamba create --quiet --yes --prefix $(CURDIR)/.build/peers/nghttp2 --channel conda-forge libnghttp2=1.68

.PHONY: nghttp2
nghttp2: testbuild $(NEW_NGHTTP2) ## The tests of HTTP/2 with a newer nghttp2 than the system's (needs micromamba)
	mkdir -p .build/peers/nghttp2/only && cp -L $(NEW_NGHTTP2) .build/peers/nghttp2/only/
	LD_LIBRARY_PATH=$(CURDIR)/.build/peers/nghttp2/only Tests/Runner/run '^HTTP2Tests'

# Rows are begun as long as they fit into so many seconds.
DRILL_SECONDS ?= 1380
.PHONY: drill
drill: programs peers testbuild ## Release programs through faults that last (under 30 min, needs root); DRILL_SEED=N, DRILL_ONLY=PATTERN, DRILL_SURROUNDINGS=WORDS
	@for tool in ip:iproute2 curl nginx openssl strace; do command -v $${tool%:*} >/dev/null || .ci/deps $${tool#*:}; done
	MARTLET_BINARY=$(CURDIR)/$(PROGRAMS)/martlet DRILL_SECONDS=$(DRILL_SECONDS) \
	    .build/debug/martletPackageTests.xctest --testing-library swift-testing --filter '^Conformance\.DrillTests/'

# The share of the sizes in docs/operating/sizing.md.
LARGE_SCALE ?= 0.05
.PHONY: large
large: build peers ## Operate large stores under a writer, beside MARTLET_ETCD37 if set; LARGE_SCALE=1 for 30 GB
	.build/peers/python/bin/python3 -B Benchmarks/Scripts/large .build .build/release/martlet \
	    $${MARTLET_ETCD37:+"$$MARTLET_ETCD37/etcd"} --scale $(LARGE_SCALE)

.PHONY: powercuts
powercuts: server peers ## Cut the power of three members on loop devices with ext4 and XFS (needs root)
	@command -v mkfs.xfs >/dev/null || .ci/deps xfsprogs
	Tests/Systems/power-cuts .build/release/martlet "$${MARTLET_ETCD37:-$$(cat .build/peers/etcd-3.5.path)}/etcd"

.PHONY: kernel
kernel: static ## Members on NFS and SMB and under a memory limit, in Debian's kernel under qemu; PARTS=NAMES for some parts
	Tests/Systems/kernel $(STATIC) $(PARTS)

.PHONY: races
races: testbuild ## The tests of threads, and three members with a load, under ThreadSanitizer
	.ci/races

FUZZ_SECONDS ?= 600
.PHONY: fuzz
fuzz: deps ## libFuzzer and AddressSanitizer on the readers of HTTP2, WAL and Bolt; FUZZ_SECONDS=N in all, PARTS=NAMES
	.ci/fuzz $(FUZZ_SECONDS) $(PARTS)

.PHONY: arm64
arm64: static ## Cross-compile for arm64; the smoke test, the released data and a mixed cluster under qemu (needs root)
	@for tool in ip:iproute2 openssl; do command -v $${tool%:*} >/dev/null || .ci/deps $${tool#*:}; done
	.ci/arm64
	.ci/smoke .build/arm64/emulated/martlet
	Tests/Systems/arm64 .build/arm64/emulated $(STATIC)

.PHONY: longbuild
longbuild: deps
	.ci/build -c release $(CHECKED) --build-tests

.PHONY: longtests
longtests: build peers fixtures seaweedfs longbuild ## All tests in their long form, optimised; ONLY=PATTERN for some suites
	MARTLET_SOAK=1 MARTLET_BINARY=$(CURDIR)/.build/release/martlet MARTLET_TESTS=.build/checked/release \
	    RAFT_SOAK_SECONDS=$${RAFT_SOAK_SECONDS:-300} Tests/Runner/run '$(ONLY)'

.PHONY: longsim
longsim: sim ## The simulator on new seeds, and on the bugs that it must find
	.build/sim/release/martlet-sim soak --seconds $${SIMULATION_SOAK_SECONDS:-1200}
	.build/sim/release/martlet-sim bugs

.PHONY: plan
plan: deps ## Resolve and plan the build of `make consumer`, without compiling the dependencies
	.ci/consumer --plan

.PHONY: consumer
consumer: deps ## Build and run somebody else's package that depends on the last commit of this one
	.ci/consumer

.PHONY: soak
soak: ## The checks that take too long for CI, also after one has failed (needs root and micromamba)
	@.ci/soak

# The newest etcd at hand, unless PEER=PATH names one.
PEER ?= $$(command -v "$${MARTLET_ETCD37:-/nonexistent}/etcd" || command -v etcd || echo "$$(cat .build/peers/etcd-3.5.path)/etcd")
.PHONY: bench
bench: static peers ## Compare throughput, latency and memory with etcd; ARGS=--help; see docs/benchmarks.md
	@command -v strace >/dev/null || { echo "strace is missing, which slows the disk: apt-get install strace"; exit 1; }
	.build/release/martlet-bench compare --server $(STATIC)/martlet --peer "$(PEER)" $(ARGS)

.PHONY: format
format: ## Rewrite the sources in the project's format
	$(SWIFT) format --parallel -i -r --configuration .swift-format $(FORMATTED)

.PHONY: lint
lint: ## Check the format and the scripts, as CI does
	.ci/lint
	$(SWIFT) format lint --parallel --strict -r --configuration .swift-format $(FORMATTED)

.PHONY: transcripts
transcripts: ## Run raft's transcripts alone; ARGS=--rewrite shows differences, ARGS="--write FOLDER" takes them over
	@MARTLET_TARGETS=martlet-transcripts .ci/build $(TESTED) --product martlet-transcripts
	@.build/debug/martlet-transcripts $(ARGS)

.PHONY: docs
docs: testbuild ## The libraries' documentation in .build/docs
	.ci/symbols
	for catalog in Sources/*/*/*.docc; do \
	    name=$$(basename $$catalog .docc); \
	    docc convert $$catalog --additional-symbol-graph-dir .build/docs/symbols/$$name --warnings-as-errors \
	        --disable-parameters-and-returns-validation \
	        --fallback-display-name $$name --fallback-bundle-identifier martlet.$$name \
	        --output-path .build/docs/$$name.doccarchive; \
	done

# The generator is built from the SwiftProtobuf that the package resolves to, so that the two agree.
GENERATOR := .build/checkouts/swift-protobuf
# What the services that clients call are defined in.
SERVICES := $(addprefix proto/,etcdserverpb/rpc.proto v3lockpb/v3lock.proto v3electionpb/v3election.proto \
    grpc/health/v1/health.proto grpc/reflection/v1/reflection.proto grpc/reflection/v1alpha/reflection.proto)
DESCRIPTORS := Sources/Protocol/EtcdProto/Generated/descriptors.swift
# Messages that the server encodes by hand: only tests compile them.
FOR_TESTS := Tests/Helpers/EtcdProtoTestSupport/Generated
.PHONY: proto
proto: ## Generate the Swift messages and the services' descriptors from proto/ (needs protoc)
	@command -v protoc >/dev/null || { echo "protoc is missing: apt-get install protobuf-compiler"; exit 1; }
	@.ci/versions
	$(SWIFT) package resolve
	$(SWIFT) build --package-path $(GENERATOR) --scratch-path .build/generator --product protoc-gen-swift
	protoc --plugin=protoc-gen-swift=.build/generator/debug/protoc-gen-swift --proto_path=proto \
	    --swift_out=Sources/Protocol/EtcdProto/Generated \
	    --swift_opt=Visibility=Public,FileNaming=PathToUnderscores,UseAccessLevelOnImports=true \
	    $$(find proto -name '*.proto' ! -path '*/v1alpha/*' | sort)
	mv Sources/Protocol/EtcdProto/Generated/{raftpb,walpb,snappb,leasepb}_* $(FOR_TESTS)
	sed -i '/^public import SwiftProtobuf/i public import MartletEtcdProto' $(FOR_TESTS)/leasepb_*
	{ printf '%s\n' '// DO NOT EDIT.' '// swift-format-ignore-file' '//' '// Generated by `make proto`.' '' \
	    '/// What clients may call: a `google.protobuf.FileDescriptorSet`, encoded, in lines of Base64.' \
	    'public let serviceDescriptors = """'; \
	    protoc --proto_path=proto --include_imports --descriptor_set_out=/dev/stdout $(SERVICES) | base64 -w 112 | \
	    sed 's/^/    /'; echo '    """'; } >$(DESCRIPTORS)
