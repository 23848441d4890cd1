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
      - uses: actions/setup-python@v7
      - uses: actions/setup-java@v6
        with:
          distribution: temurin
          java-version: 25
      - uses: mamba-org/setup-micromamba@v3
      # Root installs packages and mounts disk images.
      - run: >-
          sudo --preserve-env env "PATH=$PATH"
          npm run campaign -- all --group ${{ matrix.group }}
      - if: always()
        uses: actions/upload-artifact@v7
        with:
          name: report-${{ matrix.group }}
          path: .cache/checks
          include-hidden-files: true

  fresh-seeds:
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v7
        with:
          node-version: ^26.15
      # Two hours. Each night starts at the time in seconds, and no night gets as far as the next one's first seed.
      - run: echo "SEED=$(date +%s)" >> "$GITHUB_ENV"
      - run: npm run campaign -- sim --from "$SEED" --minutes 75
      - if: ${{ !cancelled() }}
        run: npm run campaign -- sim --core --from "$SEED" --minutes 15 --rate 8
      - if: ${{ !cancelled() }}
        run: npm run campaign -- sim --self-repair --from "$SEED" --minutes 15 --rate 4
      - if: ${{ !cancelled() }}
        run: npm run campaign -- sim --recovery --from "$SEED" --minutes 15

  windows:
    runs-on: windows-latest
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v7
        with:
          node-version: ^26.15
      - run: npm test

  macos:
    runs-on: macos-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v7
        with:
          node-version: ^26.15
      - run: npm test
