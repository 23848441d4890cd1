name: Full run

on:
  schedule:
    - cron: '17 2 * * *'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  group:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        # The Kubernetes lab needs Debian 12 and cgroup v1, which these runners lack.
        group: [gate, consensus, disk, client, load, etcd, shipping]
        node: ['26', '20.19.0', '22', '24']
    steps:
      - uses: actions/checkout@v5
        with:
          # Some checks build earlier releases.
          fetch-depth: 0
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - uses: actions/setup-go@v6
        with:
          go-version-file: examples/go/go.mod
      - uses: actions/setup-python@v6
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 25
      - uses: mamba-org/setup-micromamba@v2
      # Root installs packages and mounts disk images.
      - run: >-
          sudo --preserve-env env "PATH=$PATH"
          npm run campaign -- all --group ${{ matrix.group }} --node ${{ matrix.node }}
      - if: always()
        uses: actions/upload-artifact@v4
        with:
          name: report-${{ matrix.group }}-${{ matrix.node }}
          path: .cache/checks
          include-hidden-files: true

  fresh-seeds:
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      # Two hours. Each night starts at the time in seconds, and no night gets as far as the next one's first seed.
      - run: echo "SEED=$(date +%s)" >> "$GITHUB_ENV"
      - run: npm run campaign -- sim --from "$SEED" --minutes 75
      - if: ${{ !cancelled() }}
        run: npm run campaign -- sim --core --from "$SEED" --minutes 15 --rate 8
      - if: ${{ !cancelled() }}
        run: npm run campaign -- sim --self-repair --from "$SEED" --minutes 15 --rate 4
      - if: ${{ !cancelled() }}
        run: npm run campaign -- sim --recovery --from "$SEED" --minutes 15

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
