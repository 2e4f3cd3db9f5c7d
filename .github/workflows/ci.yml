name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    name: ${{ matrix.part }}
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        part: [lint, quick, long, cluster, lowest, slice]
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          fetch-depth: 0 # the number of commits selects the slice of the nightly tests
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
      - uses: actions/setup-node@v6
        with:
          node-version: "26"
      # .ci/run uses micromamba to install Kubernetes, talosctl, Vault, Prometheus and SeaweedFS.
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      # As root, it also installs the system packages that some tests need.
      # The scope makes systemd enable the cgroup controllers that the kubelets need.
      - run: sudo systemd-run --scope --property=Delegate=yes env "PATH=$PATH" .ci/run ${{ matrix.part }}

  platforms:
    name: type check for macOS and Windows
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: make lint-platforms
