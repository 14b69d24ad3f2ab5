# docs/releasing.md lists the secrets and variables that a release needs.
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

  # This job is privileged, so it gets public keys only.
  build:
    if: github.ref_type == 'tag' || inputs.release
    needs: [test, long]
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Check that the tag is the version
        if: github.ref_type == 'tag'
        run: grep -Fx "__version__ = \"${GITHUB_REF_NAME#v}\"" garage_lite/__init__.py
      - name: Build
        env:
          UPDATE_PUBLIC_KEY: ${{ vars.UPDATE_PUBLIC_KEY }}
          SECOND_KEY: ${{ vars.SECOND_KEY }}
          GPG_PUBLIC_KEY: ${{ vars.GPG_PUBLIC_KEY }}
          RELEASE_URL: ${{ vars.RELEASE_URL }}
          MAINTAINER: ${{ vars.MAINTAINER }}
        run: |
          mkdir -p dist
          echo "${GPG_PUBLIC_KEY:?}" >dist/apt-key.asc
          .ci/in-debian python3 packaging/release.py build --apt-key dist/apt-key.asc \
            --update-key "${UPDATE_PUBLIC_KEY:?}" ${SECOND_KEY:+--second-key "$SECOND_KEY"} \
            --url "${RELEASE_URL:?}" --maintainer "${MAINTAINER:?}"
      - uses: actions/upload-artifact@v6
        with:
          name: unsigned
          path: dist/unsigned
          compression-level: 0
          if-no-files-found: error

  # This job has the secret keys. It uses neither root nor a container, and runs nothing built.
  sign:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    environment: release
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v6
        with:
          name: unsigned
          path: dist/unsigned
      - name: Install the locked Python packages
        run: python3 -c 'import environment; environment.ensure_venv()'
        working-directory: packaging
      - name: Sign
        env:
          UPDATE_KEY: ${{ secrets.UPDATE_KEY }}
          GPG_KEY: ${{ secrets.GPG_KEY }}
          RELEASE_URL: ${{ vars.RELEASE_URL }}
          FIRST_RELEASE: ${{ vars.FIRST_RELEASE }}
          SINCE: ${{ vars.SINCE }}
        run: |
          previous="--previous=${RELEASE_URL:?}"
          if grep -qFx "__version__ = \"$FIRST_RELEASE\"" garage_lite/__init__.py; then
            previous=--first
          fi
          .ci/sign dist/unsigned "$previous" ${SINCE:+--since "$SINCE"}
      - uses: actions/upload-artifact@v6
        with:
          name: release
          path: dist/release
          compression-level: 0
          if-no-files-found: error

  # Fails when the published release must be renewed or replaced.
  watch:
    if: github.event_name == 'schedule' && vars.RELEASE_URL != ''
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: .ci/in-debian python3 packaging/release.py watch "$RELEASE_URL"
        env:
          RELEASE_URL: ${{ vars.RELEASE_URL }}
