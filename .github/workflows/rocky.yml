name: Rocky Linux

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  install:
    strategy:
      fail-fast: false
      matrix:
        release: [9, 10]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with: { persist-credentials: false }
      - uses: actions/setup-node@v5
        with: { node-version: 26 }
      - uses: mamba-org/setup-micromamba@v2
      - run: .ci/prepare
      # A restore needs user namespaces, which Ubuntu's kernel also denies to containers.
      - run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - run: .ci/rocky ${{ matrix.release }} "$(node scripts/run.mjs package --rpm --supported-node)"
