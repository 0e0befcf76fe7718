# Checks and all tests, as .ci/run has them; and `make test` on a machine with only Python.
name: test
on:
  push:
    branches: ["**"]
  pull_request:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: test-${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.workflow == 'test' }}

jobs:
  test:
    # A branch of this repository was tested when it was pushed.
    if: github.event_name != 'pull_request' || github.event.pull_request.head.repo.fork
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0  # tests of upgrades start earlier versions
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - uses: actions/setup-go@v6
        with:
          go-version-file: peers/go.mod
          cache-dependency-path: peers/go.sum
      - name: Install micromamba
        run: |
          "$CONDA/bin/conda" create --yes --quiet --prefix "$RUNNER_TEMP/mamba" --override-channels --channel conda-forge micromamba
          sudo ln -s "$RUNNER_TEMP/mamba/bin/micromamba" /usr/local/bin/micromamba
      - run: .ci/run
        env:
          PYETCD_CHROMIUM: google-chrome

  # As a newcomer has it: Debian's Python and no compiler, so tests that need one skip.
  only-python:
    if: github.event_name != 'pull_request' || github.event.pull_request.head.repo.fork
    runs-on: ubuntu-24.04
    container:
      image: debian:12
      options: --init  # tests leave orphans, which some process must wait for
    timeout-minutes: 30
    steps:
      - run: apt-get update && apt-get install --yes --no-install-recommends python3-venv make git curl openssl ca-certificates
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: make test
