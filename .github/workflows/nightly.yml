name: Full run

on:
  schedule:
    - cron: '17 2 * * *'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  all:
    runs-on: ubuntu-24.04
    timeout-minutes: 350
    strategy:
      fail-fast: false
      matrix:
        node: ['24', '20.19.0', '22', '26']
    steps:
      - uses: actions/checkout@v5
        with:
          # Some checks build earlier releases.
          fetch-depth: 0
      - uses: actions/setup-node@v5
        with:
          node-version: 24
      - uses: mamba-org/setup-micromamba@v2
      # Root installs packages and mounts disk images. The exclusions are generated from scripts/checks/table.mjs:
      # UPDATE_GOLDEN=1 npm test -- test/scripts/checks
      - run: >-
          sudo --preserve-env env "PATH=$PATH" npm run campaign -- all --node ${{ matrix.node }}
          --skip kubernetes,kubernetes-rollouts,kubernetes-restores,kubernetes-token-rotation --allow-skips test,compat,bare-machine,wine
      - if: always()
        uses: actions/upload-artifact@v4
        with:
          name: report-${{ matrix.node }}
          path: .cache/checks
          include-hidden-files: true

  other-systems:
    runs-on: ${{ matrix.os }}
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        os: [macos-latest, windows-latest]
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with:
          node-version: lts/*
      - run: npm test
