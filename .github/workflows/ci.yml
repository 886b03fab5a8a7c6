# Runs the quick checks for each push and each pull request, and the full checks every night.
name: CI

on:
  push:
    branches: ['**']
  pull_request:
  schedule:
    - cron: '17 2 * * *'
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    # The checks install Debian's packages as root, create network namespaces and mount file systems.
    container:
      image: node:26-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
          # The test of rolling upgrades and `buf breaking` take the last release from the history.
          fetch-depth: 0
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - if: github.event_name == 'push' || github.event_name == 'pull_request'
        run: bash .ci/run
        timeout-minutes: 45
      - if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
        run: ALL_FAULT_ROUNDS=1 bash .ci/full
