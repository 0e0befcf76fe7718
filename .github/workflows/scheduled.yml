# Runs each stage of `make release-check` as a job. See CONTRIBUTING.md#release-check.
name: scheduled
on:
  schedule:
    - cron: "23 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: scheduled-${{ github.ref }}

env:
  PYETCD_CHROMIUM: google-chrome

jobs:
  stages:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - id: list
        run: echo "names=$(python3 -m tools.release_check --list)" >> "$GITHUB_OUTPUT"

  check:
    name: ${{ matrix.stage }}
    needs: stages
    strategy:
      fail-fast: false
      matrix:
        stage: ${{ fromJSON(needs.stages.outputs.names) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0  # The upgrade tests run earlier commits.
          persist-credentials: false
      - uses: ./.github/actions/toolchains
      - run: .ci/install-packages
      - name: Allow the user namespaces that isolate the faults
        run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - name: Run the stage
        env:
          STAGE: ${{ matrix.stage }}
        # Each run has new seeds. A rerun of a job uses the same seeds.
        run: |
          echo "To repeat this job, check out $GITHUB_SHA and run \`make release-check STAGES=$STAGE SEED=$GITHUB_RUN_NUMBER\`." >> "$GITHUB_STEP_SUMMARY"
          case $STAGE in
            # These stages simulate power loss on a loop device, which only root can mount.
            cluster-faults | hunt) as_root=(sudo --preserve-env env "PATH=$PATH" "HOME=$HOME") ;;
            *) as_root=() ;;
          esac
          "${as_root[@]}" make release-check STAGES="$STAGE" SEED="$GITHUB_RUN_NUMBER"
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: ${{ matrix.stage }}
          path: |
            build/release-check
            build/duel
            build/upstream
          if-no-files-found: ignore
