.PHONY: help test lint vulncheck check pins processors fuzz e2e bench quality docs release

# These checks build with the flags of .ci/run, and so share its build cache.
test lint pins fuzz e2e: export GOFLAGS := $(shell go env GOFLAGS) $(shell .ci/goflags $(if $(RACE),race))

help: ## list the targets
	@awk -F ':.*## ' '/^[a-z0-9]+:.*## / { printf "make %-11s %s\n", $$1, $$2 }' Makefile

test: ## run the tests; LONG=1 adds the slow ones, and RACE=1 the race detector
	$(if $(LONG),CARILLON_LONG_TESTS=1) go test -timeout=60m ./...

lint: ## run gofmt, go vet, the linters of .golangci.yml, and those for new Python, shell, C and C++ files
	.ci/lint

vulncheck: ## look for known vulnerabilities in the code that the program calls (needs Go's online database)
	go run golang.org/x/vuln/cmd/govulncheck@v1.11.0 ./cmd/...

check: ## run what CI runs on each commit; STAGES=all adds the nightly stages, and STAGES="lint race" chooses some
	.ci/run $(STAGES)

pins: ## check the pinned hashes and defaults of each task and method; UPDATE=1 rewrites them
	CARILLON_LONG_TESTS=1 go test -count=1 -run=Pinned ./test/training $(if $(UPDATE),-update)
	CARILLON_LONG_TESTS=1 go test -count=1 -run=SameBitsOnAllProcessors ./model

processors: ## check the pinned hashes on emulated Intel, AMD and Arm processors
	sh .ci/processors
	sh .ci/mixed

fuzz: ## give every fuzz target 20,000 inputs, or as many as FUZZTIME=Nx says
	bash .ci/fuzz $(or $(FUZZTIME),20000x)

e2e: ## run a long test suite, such as SUITE=chaos; without SUITE, list them
	@test/e2e $(SUITE)

bench: ## take a measurement, such as SUITE=jobs; without SUITE, list them
	@test/bench/run $(SUITE)

quality: ## train on the real datasets in DATA, and compare with Trainer, SetFit and the baselines; QUICK=1 runs fewer
	@test/quality/run

docs: ## build the documentation site into out/docs/site (needs Python 3.15)
	test -x out/docs/venv/bin/pip || python3 -m venv out/docs/venv
	out/docs/venv/bin/pip install --quiet --requirement docs/site/requirements.txt
	out/docs/venv/bin/python docs/site/build.py

release: ## build this commit into out/release: programs, wheels, notices, SBOMs and checksums
	sh deploy/release/build.sh
