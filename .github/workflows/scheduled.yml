# The tests that take too long for every change. Each run has a new seed. See docs/development/testing.md.
name: Scheduled tests

on:
  schedule:
    - cron: "17 1 * * 6"
  workflow_dispatch:
    inputs:
      seed:
        description: The seed of a run to repeat; empty for a new seed
        required: false

permissions: {}

jobs:
  # A job of its own, so that "Re-run failed jobs" keeps the seed.
  seed:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      seed: ${{ steps.choose.outputs.seed }}
    steps:
      - name: Choose the seed
        id: choose
        env:
          REQUESTED: ${{ inputs.seed }}
        run: |
          seed=${REQUESTED:-$(shuf -i 2-999999999 -n 1)}
          if ! [[ $seed =~ ^[0-9]{1,9}$ ]]; then
            echo "::error::The seed must be a number with at most nine digits."
            exit 1
          fi
          echo "seed=$seed" >>"$GITHUB_OUTPUT"
          echo "The seed of this run is $seed." | tee -a "$GITHUB_STEP_SUMMARY"

  test:
    name: ${{ matrix.name }}
    needs: seed
    runs-on: ubuntu-24.04
    timeout-minutes: 350
    permissions:
      contents: read
    strategy:
      fail-fast: false
      matrix:
        include:
          - name: simulations
            make: --keep-going simulate SEEDS=1000 SEED=${{ needs.seed.outputs.seed }}
          - name: combinations
            make: --keep-going combinations simulate-promotions SEEDS=10000 SEED=${{ needs.seed.outputs.seed }}
          - name: failovers
            make: failovers ROUNDS=100 PARALLEL=4 SEED=${{ needs.seed.outputs.seed }}
          # A trial needs 1 GB, and the smallest runners have 7 GB.
          - name: outages
            make: outages PARALLEL=4 SEED=${{ needs.seed.outputs.seed }}
          - name: lived-in
            make: outages SYSTEM=postgresql-lived-in PARALLEL=2 SEED=${{ needs.seed.outputs.seed }}
          - name: chaos
            make: chaos MINUTES=120 PARALLEL=4 SEED=${{ needs.seed.outputs.seed }}
          # These must not get SEED, which would reduce each simulation to one seed.
          - name: long-random
            make: test-long PART=random PROPTEST_RNG_SEED=${{ needs.seed.outputs.seed }}
          - name: long-clusters
            make: test-long PART=clusters PROPTEST_RNG_SEED=${{ needs.seed.outputs.seed }}
          - name: long-system
            make: test-long PART=system PROPTEST_RNG_SEED=${{ needs.seed.outputs.seed }}
          - name: long-newest
            make: test-long PART=newest PROPTEST_RNG_SEED=${{ needs.seed.outputs.seed }}
          - name: long-databases
            make: test-long PART=databases PROPTEST_RNG_SEED=${{ needs.seed.outputs.seed }}
          - name: long-containers
            make: test-long PART=containers
    # The tests install Debian 12's servers, and create network namespaces, mounts and control groups.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init --shm-size=8g
      volumes:
        # `make outages` mounts overlays here. Their upper directory cannot be on the container's own overlay.
        - pointsman-tests:/var/cache/pointsman-tests
        - /usr/local/lib/android:/unused/android
        - /usr/share/dotnet:/unused/dotnet
        - /usr/local/.ghcup:/unused/haskell
    defaults:
      run:
        # Unlike the default in a container, this has `pipefail`.
        shell: bash
    env:
      CARGO_INCREMENTAL: 0
      CARGO_TERM_COLOR: never
    steps:
      # A runner promises only 14 GB, which the servers, Go's caches and the builds of the long tests exceed.
      - name: Free disk space
        run: |
          find /unused -mindepth 2 -delete
          df -h .
      - uses: actions/checkout@v4
        with:
          # The long tests build the released versions from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - uses: actions/setup-go@v5
        if: startsWith(matrix.name, 'long-')
        with:
          go-version: "1.26"
          cache: false
      - name: Keep the directories of failed tests
        if: startsWith(matrix.name, 'long-')
        run: echo POINTSMAN_TEST_KEEP=1 >>"$GITHUB_ENV"
      - name: Install the databases
        if: matrix.name == 'failovers'
        run: tests/install-tools.sh
      - name: make ${{ matrix.make }}
        # Less than the job's limit, so that the logs of a step that hangs are kept too.
        timeout-minutes: 320
        env:
          ARGUMENTS: ${{ matrix.make }}
        run: |
          echo "To repeat this job: \`make $ARGUMENTS\`" | tee -a "$GITHUB_STEP_SUMMARY"
          read -ra arguments <<<"$ARGUMENTS"
          mkdir -p target
          make "${arguments[@]}" 2>&1 | tee target/make.log
      - name: Collect the logs
        if: failure()
        run: .github/collect-logs.sh target/logs.tar.gz
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: logs-${{ matrix.name }}-seed-${{ needs.seed.outputs.seed }}-attempt-${{ github.run_attempt }}
          path: target/logs.tar.gz
          retention-days: 30
