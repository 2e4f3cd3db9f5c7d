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
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      # .ci/run uses micromamba to install Kubernetes, talosctl, Vault, Prometheus and SeaweedFS.
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      # As root, it also installs the system packages that some tests need.
      - run: sudo env "PATH=$PATH" .ci/run

  platforms:
    name: type check for macOS and Windows
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: make lint-platforms
