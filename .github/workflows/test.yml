# Runs all checks and tests with .ci/run, builds and runs the images, and runs `make test` on a machine that has only Python.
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
    # Pull requests run only for forks, because a branch of this repository is tested when it is pushed.
    if: github.event_name != 'pull_request' || github.event.pull_request.head.repo.fork
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0  # The upgrade tests run earlier commits.
          persist-credentials: false
      - uses: ./.github/actions/toolchains
      - name: Allow strace to attach to a running server
        run: sudo sysctl kernel.yama.ptrace_scope=0
      - run: .ci/run
        env:
          PYETCD_CHROMIUM: google-chrome

  images:
    # The release workflow builds and runs the images itself.
    if: github.workflow == 'test' && (github.event_name != 'pull_request' || github.event.pull_request.head.repo.fork)
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: make images

  # A new contributor's setup: Debian's Python and no compiler. Tests that need a compiler are skipped.
  only-python:
    if: github.event_name != 'pull_request' || github.event.pull_request.head.repo.fork
    runs-on: ubuntu-24.04
    container:
      image: debian:12
      options: --init  # The tests leave orphaned processes, which an init process must reap.
    timeout-minutes: 30
    steps:
      - run: apt-get update && apt-get install --yes --no-install-recommends python3-venv make git curl openssl ca-certificates
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: make test
