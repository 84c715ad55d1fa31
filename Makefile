# make check             format, vet, staticcheck and all tests, the long ones too: run it before you commit (CI runs more: .ci/run)
# make accelerators      XLA's plugins compile the programs for an L4, an A100 and an H100 that are not there; TARGETS=v5e for a TPU; SET=real for the table of docs/reference/backends.md
# make bits              trains the demo's job with and without failures, and compares the hashes (ten minutes on two cores)
# make bench             writes docs/reference/benchmarks.md; needs an idle machine, and in CARILLON_PYTHON a Python with torch, peft and adapters
# make bench-checkpoint  measures how long a checkpoint delays a step, and the speed of saving to and restoring from a bucket
# make bench-jobs        writes the first section of docs/reference/benchmarks.md: default jobs beside Trainer; needs the same as bench, and SMS=FILE for one row
# make bench-serve       measures the server beside Flask, for docs/guides/serving.md; CARILLON_PYTHON needs torch, transformers and flask
# make bench-sum         adds up 25 M values on three nodes beside Gloo, on loopback and at 1 Gbit/s a node (as root); needs the same as bench
# make browser           a day with the server's pages, in CARILLON_CHROMIUM; leaves their pictures in out/pages
# make chaos             a cluster trains for MINUTES under the random faults of SEED (as root)
# make cluster-test      three coordinators, five nodes and an S3 server on nine addresses; launch over ssh and in Slurm (eight minutes)
# make demo              runs the demo
# make fuzz              runs every fuzz target for FUZZTIME (20000x means 20,000 inputs)
# make hostile           hostile clients attack a server for MINUTES, beside an honest one (Linux)
# make infrastructure    tests with real servers (as root; needs micromamba); PARTS chooses among minio seaweedfs slurm systemd kubernetes opentofu
# make interop           round-trip tests against transformers 4 (CARILLON_PYTHON), 5 (CARILLON_PYTHON5) and llama.cpp (docs/internals/testing.md has the details)
# make lives             simulates LIVES lives of a cluster, in virtual time
# make monitoring        promtool tests the alert rules, and Prometheus scrapes a coordinator; on Debian it fetches both if they are missing
# make mutants           switches off one rule of cluster/PROTOCOL.md at a time, and checks that a test notices it (about an hour)
# make newcomer          a first day, and the commands of the docs, with real models; CARILLON_PYTHON needs torch, peft and sentence-transformers
# make pins              trains a tiny job of each task and method, and compares its hashes and the defaults with test/*.tsv; UPDATE=1 rewrites them
# make processors        checks the committed hashes on emulated Intel, AMD and Arm processors; .ci/processors names the packages that it needs
# make published         fetches a published BERT from the Hugging Face Hub (90 MB), and compares its outputs with the reference
# make quality           trains the default job on fourteen real tasks in the folder DATA, beside Trainer, SetFit, the frozen model and TF-IDF; QUICK=1 runs five of them
# make release           builds this commit into out/release: programs, wheels, notices, SBOMs and checksums; needs micromamba
# make release-check     installs that wheel, and trains with it as nobody, with a read-only home and no network (as root)
# make resilience        measures how a cluster recovers and grows, for docs/cluster/fault-tolerance.md (as root; needs an idle machine for an hour)
# make fakegpu           trains on the fake GPU, with less and less device memory, up to 0.5 B parameters (ten minutes, 12 GB)
# make test-gpu          tests the cuda backend on this machine's NVIDIA GPUs, or else on emulated ones (downloads 2 GB); SHORT=1 runs what CI does
# make uses              measures the tables of docs/guides/use-cases, on the repositories that are cloned into the folder DATA; needs scikit-learn

# checkptr is off for GoMLX, whose Go backend does pointer arithmetic that it rejects.
RACE = -race -gcflags=github.com/gomlx/compute/...=-d=checkptr=0

check chaos: export CARILLON_LONG_TESTS = 1

check: format vet staticcheck
	go test $(RACE) -timeout=60m ./...

format:
	@files=$$(git ls-files -co --exclude-standard '*.go' | xargs gofmt -l) && test -z "$$files" || { echo "$$files"; exit 1; }

vet:
	go vet ./...

staticcheck:
	mkdir -p out
	go build -C test/tools -o ../../out/staticcheck honnef.co/go/tools/cmd/staticcheck
	out/staticcheck ./...

demo:
	go run ./cmd/carillon demo

bits:
	go test -count=1 -timeout=3h -run TestBits -v ./test/system -bits

# The plugins are downloaded once: 233 MB for the GPUs, 205 MB for v5e.
TARGETS = l4,a100,h100
SET = tiny

accelerators:
	go run ./test/accelerators -targets $(TARGETS) -set $(SET)

fakegpu:
	CARILLON_LONG_TESTS=1 go test -count=1 -v -timeout=60m -run='Offloading|BytesForAParameter|NoGarbage|HalfABillion|MachinesTrain' ./test/system -fakegpu

test-gpu:
	go test -count=1 -v -timeout=2h ./test/gpu -gpu $(if $(SHORT),-short)

FUZZTIME = 20000x

fuzz:
	bash .ci/fuzz $(FUZZTIME) -fuzz=.

bench:
	go run ./test/bench -out docs/reference/benchmarks.md

# SMS is the file of the SMS Spam Collection (docs/reference/benchmarks.md has its address). ROWS is a regular expression.
ROWS = .
PAIRS = 5

bench-jobs:
	go run ./test/bench -jobs '$(ROWS)' -pairs $(PAIRS) -sms '$(SMS)' -out docs/reference/benchmarks.md

# USES chooses among medical, legal and financial. What is in out/uses already is not trained again.
uses:
	@test -d "$(DATA)" || { echo "set DATA to the folder with the repositories that docs/guides/use-cases names"; exit 1; }
	mkdir -p out/uses
	go build -o out/uses/carillon ./cmd/carillon
	PATH="$$PWD/out/uses:$$PATH" $(or $(CARILLON_PYTHON),python3) -B test/bench/uses.py '$(DATA)' out/uses $(USES)

# Finished runs in out/quality are not repeated, unless the program has changed.
quality:
	@test -d "$(DATA)" || { echo "set DATA to the folder with the datasets that docs/internals/testing.md names"; exit 1; }
	mkdir -p out/quality
	go build -buildvcs=false -o out/quality/carillon ./cmd/carillon
	$(or $(CARILLON_PYTHON),python3) -B test/quality/retrieval.py '$(DATA)' out/quality --carillon out/quality/carillon $(if $(QUICK),--quick)
	$(or $(CARILLON_PYTHON),python3) -B test/quality/answers.py '$(DATA)' out/quality --carillon out/quality/carillon --tasks dpo $(if $(QUICK),--seeds 1)
	$(or $(CARILLON_PYTHON),python3) -B test/quality/quality.py '$(DATA)' out/quality --carillon out/quality/carillon $(if $(QUICK),--quick)

bench-serve:
	mkdir -p out/serve
	go build -o out/serve/carillon ./cmd/carillon
	$(or $(CARILLON_PYTHON),python3) -B test/bench/serve.py out/serve/carillon out/serve

browser: export CARILLON_CHROMIUM := $(or $(CARILLON_CHROMIUM),chromium)
browser:
	mkdir -p out/pages
	go test -count=1 -v -run=Browser ./test/system -screenshots $(CURDIR)/out/pages

hostile:
	go test -count=1 -v -timeout=0 -run=Hostile ./test/system -hostile $(MINUTES)m

bench-checkpoint:
	go test ./cluster/node -run='^$$' -bench=Save -benchtime=20x
	go test ./objstore/s3 -run='^$$' -bench=BesidePlain -benchtime=7x

SUMS = out/wire.test -test.run="^$$" -test.bench=Sum/nodes=3/values=26214400/auto -test.benchtime=15x && \
	GLOO_SOCKET_IFNAME=lo $(or $(CARILLON_PYTHON),python3) test/bench/gloo.py 3 26214400 15

# The three nodes share 3 Gbit/s.
bench-sum:
	go test -c -o out/wire.test ./internal/cluster/wire
	$(SUMS)
	unshare --net sh -c 'ip link set lo up && tc qdisc add dev lo root tbf rate 3gbit burst 256k latency 20ms && $(SUMS)'

MINUTES = 10
SEED = 4

chaos:
	go test -count=1 -v -timeout=0 -run=Chaos ./test/cluster -minutes $(MINUTES) -seed $(SEED)
	go test -count=1 -v -timeout=60m -run=LeavingAtAnyMoment ./test/system -leaves 24
	go test -count=1 -v -run=TwoLeaders ./checkpoint -rounds 1000

infrastructure:
	test/infrastructure/run $(PARTS)

monitoring:
	sh .ci/monitoring

LIVES = 5000

lives:
	go test -count=1 -timeout=0 -run=Lives ./test/sim -lives $(LIVES)

# TRACES is a checkout of github.com/skypilot-org/spot-traces.
goodput:
	go test -count=1 -v -timeout=0 -run=Goodput ./test/sim -traces '$(abspath $(TRACES))/preemption/4-node/*/*.json'

mutants:
	go test -count=1 -v -timeout=3h ./test/mutants -mutants

# A test whose server cannot be built fails here, instead of being skipped.
chaos resilience cluster-test: export CARILLON_REQUIRE_TOOLS = 1

# The table of docs/reference/backends.md, on a machine with a GPU.
bench-gpu: export CARILLON_TEST_DEVICE := $(CARILLON_TEST_DEVICE)
bench-gpu:
	go test ./model -run='^$$' -bench=Step -timeout=60m -step.shape=gpt2 -step.rows=8
	go test ./model -run='^$$' -bench=Step -timeout=60m -step.shape=gpt2 -step.rows=8 -step.method=full
	go test ./model -run='^$$' -bench=Step -timeout=60m -step.shape=llama1b -step.bf16

TRIALS = 30

resilience:
	go test -count=1 -v -timeout=0 -run='Recovery|RandomKills|Joining' ./test/cluster -trials $(TRIALS)

interop: export CARILLON_PYTHON := $(CARILLON_PYTHON)
interop: export CARILLON_PYTHON5 := $(CARILLON_PYTHON5)
interop: export CARILLON_LLAMA_CPP := $(CARILLON_LLAMA_CPP)
interop:
	@test -n "$$CARILLON_PYTHON$$CARILLON_PYTHON5$$CARILLON_LLAMA_CPP" || { echo "set CARILLON_PYTHON, CARILLON_PYTHON5 or CARILLON_LLAMA_CPP: see docs/internals/testing.md"; exit 1; }
	go test -count=1 -v -timeout=60m ./model/export/... ./internal/hub ./test/system -run='Libraries|Python|Llama'
ifeq ($(CARILLON_PYTHON5),)
	@echo "skipped transformers 5: CARILLON_PYTHON5 is not set"
else
	CARILLON_PYTHON="$$CARILLON_PYTHON5" go test -count=1 -v -timeout=60m ./model/export/... ./internal/hub ./test/system -run='Libraries|Python'
endif

release:
	sh deploy/release/build.sh

release-check:
	sh deploy/release/check.sh

pins:
	CARILLON_LONG_TESTS=1 go test -count=1 -timeout=30m -run=Pinned . $(if $(UPDATE),-update)

processors:
	sh .ci/processors
	sh .ci/mixed

published:
	go test -count=1 -v -run=MiniLM ./families/bert -published

newcomer: export CARILLON_PYTHON := $(CARILLON_PYTHON)
newcomer:
	go test -count=1 -v -timeout=2h -parallel=1 -run='Scripts/(newcomer|pages|use_cases)' ./cmd/internal/cli -real

cluster-test:
	go test -count=1 -v -timeout=40m ./test/cluster -cluster

.PHONY: accelerators fakegpu test-gpu check format vet staticcheck demo bits fuzz bench bench-checkpoint bench-gpu bench-jobs bench-serve bench-sum browser hostile chaos goodput infrastructure lives monitoring mutants release release-check resilience interop pins processors published quality newcomer uses cluster-test
