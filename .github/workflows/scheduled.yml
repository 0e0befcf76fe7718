# Runs the checks that take too long for every change. See CONTRIBUTING.md#continuous-integration.
name: scheduled
on:
  schedule:
    - cron: "23 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: scheduled-${{ github.ref }}

jobs:
  check:
    name: ${{ matrix.target }}
    strategy:
      fail-fast: false
      matrix:
        # The zeros give each run its own range of seeds. A rerun of a job uses the same seeds.
        include:
          - target: simulate
            options: SIMULATE=--first ${{ github.run_number }}00000 --cpu-seconds 3600 --worlds swarm voters
          - target: cluster-faults
            options: FAULTS=--seed ${{ github.run_number }}00
          - target: migrate-faults
            options: MIGRATE=--first ${{ github.run_number }}00
          - target: backup-faults
            options: BACKUP=--first ${{ github.run_number }}00
          - target: duel
            options: DUEL_SEED=${{ github.run_number }}00
          - target: exploration
            options: PYTEST=--durations=10
          - target: upstream
            options: UPSTREAM=--jobs 4
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/toolchains
      - name: Install strace, and allow the user namespaces that isolate the faults
        run: |
          sudo apt-get update && sudo apt-get install --yes --no-install-recommends strace
          sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - name: Run make ${{ matrix.target }}
        env:
          TARGET: ${{ matrix.target }}
          OPTIONS: ${{ matrix.options }}
        run: |
          echo "To repeat this job, check out $GITHUB_SHA and run \`make $TARGET '$OPTIONS'\`." >> "$GITHUB_STEP_SUMMARY"
          make "$TARGET" "$OPTIONS"
      - uses: actions/upload-artifact@v6
        if: failure()
        with:
          name: ${{ matrix.target }}
          path: |
            build/duel
            build/upstream
          if-no-files-found: ignore
