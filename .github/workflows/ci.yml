# docs/releasing.md describes the secrets and variables that a release needs.
# GitHub turns off a workflow with a schedule in an idle repository, so this one must have none.
name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:
  workflow_dispatch:
    inputs:
      release:
        description: Also build and sign a release. Only a tag publishes it.
        type: boolean
      standard_only:
        description: Leave out the long tests, because one fails only on this runner.
        type: boolean

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/tests.yml
    with:
      everything: ${{ github.ref_type == 'tag' || github.event_name == 'workflow_dispatch' }}
      standard_only: ${{ inputs.standard_only == true }}

  # This job is privileged, so it gets public keys only.
  build:
    if: github.ref_type == 'tag' || inputs.release
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v3
      - run: .ci/in-debian python3 packaging/github.py build
        env:
          UPDATE_PUBLIC_KEY: ${{ vars.UPDATE_PUBLIC_KEY }}
          SECOND_KEY: ${{ vars.SECOND_KEY }}
          GPG_PUBLIC_KEY: ${{ vars.GPG_PUBLIC_KEY }}
          RELEASE_URL: ${{ vars.RELEASE_URL }}
          MAINTAINER: ${{ vars.MAINTAINER }}
      - uses: actions/upload-artifact@v7
        with:
          name: unsigned
          path: dist/unsigned
          compression-level: 0
          if-no-files-found: error
          overwrite: true

  # This job has the secret keys. It uses neither root nor a container, and runs nothing built.
  publish:
    needs: [test, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    environment: release
    concurrency: list-of-releases
    permissions:
      contents: write
      packages: write # for the container image
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          name: unsigned
          path: dist/unsigned
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
      - name: Install the locked Python packages
        run: python3 -c 'import environment; environment.ensure_venv()'
        working-directory: packaging
      - run: python3 packaging/github.py sign
        env:
          GITHUB_TOKEN: ${{ github.token }}
          UPDATE_KEY: ${{ secrets.UPDATE_KEY }}
          GPG_KEY: ${{ secrets.GPG_KEY }}
          RELEASE_URL: ${{ vars.RELEASE_URL }}
          FIRST_RELEASE: ${{ vars.FIRST_RELEASE }}
      - uses: actions/upload-artifact@v7
        with:
          name: release
          path: dist/release
          compression-level: 0
          if-no-files-found: error
          overwrite: true
      - if: github.ref_type == 'tag' && vars.RELEASE_URL == ''
        run: python3 packaging/github.py upload
        env:
          GITHUB_TOKEN: ${{ github.token }}
