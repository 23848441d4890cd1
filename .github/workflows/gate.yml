name: Gate

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  # Each push to main gets a result of its own.
  group: gate-${{ github.event.pull_request.number || github.sha }}
  cancel-in-progress: true

jobs:
  gate:
    runs-on: ubuntu-24.04
    timeout-minutes: 55
    steps:
      - uses: actions/checkout@v7
        with:
          # Some checks build earlier releases.
          fetch-depth: 0
      - uses: actions/setup-node@v7
        with:
          node-version: ^26.15
      - uses: actions/setup-go@v7
        with:
          go-version-file: examples/go/go.mod
      # Root installs packages and mounts disk images.
      - run: sudo --preserve-env env "PATH=$PATH" bash .ci/run
