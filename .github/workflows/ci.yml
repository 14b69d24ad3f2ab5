# garage_lite/web/manual/releasing.md lists the secrets and variables that a release needs.
name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
    inputs:
      release:
        description: Also make a release
        type: boolean

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the tests run earlier releases
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
      - run: .ci/in-debian .ci/run

  # Everything: each night, before a release, and on request.
  long:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch' || github.ref_type == 'tag'
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    strategy:
      fail-fast: false
      matrix:
        arguments:
          - ""
          - --long
          - --long cluster --delay-peers=100
          - --long small-board
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
      - name: Choose new seeds for the nightly run
        if: github.event_name == 'schedule'
        run: echo "SEED_OFFSET=$((GITHUB_RUN_NUMBER * 10000))" | tee -a "$GITHUB_ENV"
      - run: .ci/in-debian python3 packaging/bootstrap.py test ${{ matrix.arguments }}

  release:
    if: github.ref_type == 'tag' || inputs.release
    needs: [test, long]
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    environment: release
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Check that the tag is the version
        if: github.ref_type == 'tag'
        run: grep -Fx "__version__ = \"${GITHUB_REF_NAME#v}\"" garage_lite/__init__.py
      - name: Build and sign
        env:
          UPDATE_KEY: ${{ secrets.UPDATE_KEY }}
          GPG_KEY: ${{ secrets.GPG_KEY }}
          RELEASE_URL: ${{ vars.RELEASE_URL }}
          MAINTAINER: ${{ vars.MAINTAINER }}
          SECOND_KEY: ${{ vars.SECOND_KEY }}
        run: >-
          .ci/in-debian .ci/release --url "${RELEASE_URL:?}" --maintainer "${MAINTAINER:?}"
          ${SECOND_KEY:+--second-key "$SECOND_KEY"}
      - uses: actions/upload-artifact@v6
        with:
          name: release
          path: dist/release
          compression-level: 0
          if-no-files-found: error
