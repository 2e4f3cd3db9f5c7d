name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    name: ${{ matrix.part }}
    runs-on: ubuntu-24.04
    timeout-minutes: 350
    strategy:
      fail-fast: false
      matrix:
        part: [nightly, repairs, vendor, newest]
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
      - uses: actions/setup-node@v6
        with:
          node-version: "26"
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      # The power loss and TCP tests need root, and the kubelets need cgroup controllers.
      - run: sudo systemd-run --scope --property=Delegate=yes env "PATH=$PATH" .ci/run ${{ matrix.part }}

  demo:
    name: demo and quick tests
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: make demo
      - run: make test

  laptop:
    name: analysis on ${{ matrix.os }}
    runs-on: ${{ matrix.os }}
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        os: [macos-latest, windows-latest]
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: python -m pip install '.[lab,live]'
      - run: |
          meshlab init my-cluster
          meshlab capacity my-cluster/cluster.yaml
          meshlab simulate reference --scenario data/scenarios/lose-master.yaml
          meshlab import tests/data/design.md -o imported.yaml
          meshlab lab my-cluster/notebooks --version
          python -c 'import meshlab; meshlab.reference().plan(); meshlab.load_incident("slow-disk").causes()'
