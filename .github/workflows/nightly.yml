# Runs every test suite, each night and before a release.
name: nightly
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
  workflow_call:
permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # the compatibility tests take the last release from Git
      - uses: mamba-org/setup-micromamba@v2 # installs helm for the tests
        with:
          micromamba-version: 2.9.0-0
          init-shell: none
      - run: sudo env "HOME=$HOME" "PATH=$PATH" .ci/run --all
