# The stages are in .ci/run, so that they are the same here and on a developer's machine.
name: CI

on:
  push:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

env:
  NIGHTLY: ${{ github.event_name == 'schedule' || github.event_name == 'workflow_dispatch' }}

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          fetch-depth: 0 # The linters find the new files in the history.

      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
          cache: false # The checks run as root, which has its own cache.

      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version

      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none

      # Root is needed for network namespaces, and for the emulated GPU's mount namespace.
      - name: Run the stages
        run: |
          stages=()
          if [ "$NIGHTLY" = true ]; then stages=(all); fi
          sudo env "PATH=$PATH" CI=true .ci/run "${stages[@]}"

  vulncheck:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false

      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod

      - name: Run govulncheck
        run: make vulncheck
