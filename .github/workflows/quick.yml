# This workflow runs the part of .ci/run that fits a hosted runner: the linters, and the tests of raft and storage.
name: quick

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

# These settings match those of .ci/run. GitHub sets CI, which makes an unexpected skip a failure.
env:
  DEBIAN_FRONTEND: noninteractive
  MARTLET_WARNINGS: error

jobs:
  lint:
    runs-on: ubuntu-24.04
    container: swift:6.3.1-bookworm
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      # .ci/lint lists the scripts with git, which refuses a checkout that belongs to the runner's user.
      - name: Let git read the checkout
        run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - name: Install Debian packages
        run: .ci/deps ca-certificates make python3 python3-venv shellcheck
      # .ci/lint installs tsc and eslint with micromamba.
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-version: 2.9.0-0
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
          generate-run-shell: false
      - run: make lint

  test:
    runs-on: ubuntu-24.04
    container: swift:6.3.1-bookworm
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Install Debian packages
        run: .ci/deps ca-certificates make python3
      - run: make quick
