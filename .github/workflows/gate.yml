name: Gate

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  # A push checks only its own commits, so the next push must not cancel it.
  group: gate-${{ github.event.pull_request.number || github.sha }}
  cancel-in-progress: true

jobs:
  gate:
    runs-on: ubuntu-24.04
    timeout-minutes: 55
    steps:
      - uses: actions/checkout@v5
        with:
          # The gate compares with the base, and some checks build earlier releases.
          fetch-depth: 0
      - uses: actions/setup-node@v5
        with:
          node-version: 24
      # Root installs packages and mounts disk images.
      - run: sudo --preserve-env env "PATH=$PATH" bash .ci/run
        env:
          CHECK_BASE: ${{ github.event.pull_request.base.sha || github.event.before }}
