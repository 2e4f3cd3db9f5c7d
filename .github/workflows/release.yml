# Builds the wheel and tests that same file. It publishes nothing: the wheel is kept as an artifact of the run.
name: Release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  wheel:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: make wheel
      - name: Check that the tag names the version
        if: github.ref_type == 'tag'
        run: ls "build/dist/meshlab-${GITHUB_REF_NAME#v}-py3-none-any.whl"
      - run: make wheel-check CHECK="--wheel build/dist/*.whl"
      - run: make wheel-check CHECK="--wheel build/dist/*.whl --lowest"
      - run: make wheel-check CHECK="--git jobs"
      - uses: actions/upload-artifact@v4
        with:
          name: wheel
          path: build/dist/*.whl
          if-no-files-found: error
