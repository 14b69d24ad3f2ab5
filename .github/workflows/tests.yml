# Runs the standard tier and the parts of the long tier as parallel jobs.
name: Tests

on:
  workflow_call:
    inputs:
      everything:
        description: Run the whole long tier, and not only the selection of .ci/run
        type: boolean
      standard_only:
        description: Run nothing of the long tier
        type: boolean

permissions:
  contents: read

jobs:
  standard:
    runs-on: ubuntu-24.04
    timeout-minutes: 50
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the tests run earlier releases
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v3
      - name: Choose new seeds for a scheduled run
        if: github.event_name == 'schedule'
        run: echo "SEED_OFFSET=$((GITHUB_RUN_NUMBER * 10000))" | tee -a "$GITHUB_ENV"
      - run: .ci/in-debian python3 packaging/bootstrap.py test

  part:
    if: ${{ !inputs.standard_only }}
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ inputs.everything && 180 || 50 }}
    strategy:
      fail-fast: false
      matrix:
        part:
          - mutants
          - simulator
          - simulated-disks
          - cluster
          - browser
          - power-cuts
          - packages,slow # The Helm chart's tests run the built container.
          - applications
          - medium
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the tests run earlier releases
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v3
      - name: Choose new seeds for a scheduled run
        if: github.event_name == 'schedule'
        run: echo "SEED_OFFSET=$((GITHUB_RUN_NUMBER * 10000))" | tee -a "$GITHUB_ENV"
      - run: >-
          .ci/in-debian python3 packaging/bootstrap.py test --long ${{ matrix.part }}
          ${{ !inputs.everything && '--selection' || '' }}

  extra:
    if: inputs.everything && !inputs.standard_only
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        arguments: [small-board, cluster --delay-peers=100]
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v3
      - run: .ci/in-debian python3 packaging/bootstrap.py test --long ${{ matrix.arguments }}
