# GitHub turns this workflow off after 60 days without activity. See docs/releasing.md.
name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    if: github.event_name == 'schedule'
    uses: ./.github/workflows/tests.yml
    with:
      everything: true

  # Renewing every night leaves the full validity on the day when GitHub stops the schedule.
  renew:
    if: vars.UPDATE_PUBLIC_KEY != '' && vars.RELEASE_URL == ''
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    environment: release
    concurrency: list-of-releases
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
      - name: Install the locked Python packages
        run: python3 -c 'import environment; environment.ensure_venv()'
        working-directory: packaging
      - run: python3 packaging/github.py renew
        env:
          GITHUB_TOKEN: ${{ github.token }}
          UPDATE_KEY: ${{ secrets.UPDATE_KEY }}
          SECOND_KEY: ${{ vars.SECOND_KEY }}

  # Fails when the published release must be renewed or replaced.
  watch:
    needs: renew
    if: ${{ !cancelled() && (vars.UPDATE_PUBLIC_KEY != '' || vars.RELEASE_URL != '') }}
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v3
      - run: >-
          .ci/in-debian python3 packaging/release.py watch
          "${RELEASE_URL:-$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/releases/latest/download/}"
        env:
          RELEASE_URL: ${{ vars.RELEASE_URL }}
