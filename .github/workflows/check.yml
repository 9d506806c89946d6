# Runs the two commands that set up a fresh machine. `.ci/run` adds the slow selftests and the
# machines lab, which needs root.
name: check

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    env:
      # The lock files are generated on the oldest supported Python.
      PYTHON: python3.15
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
          cache: pip
          cache-dependency-path: requirements/*.lock
      - run: make rehearse
      - run: make check
