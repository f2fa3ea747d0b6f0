# Runs the checks and the fixed set of tests in .ci/run.
name: ci
on:
  pull_request:
  push:
    branches: [main]
permissions:
  contents: read
concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # the compatibility tests take the last release from Git
      # Root is needed to install packages, and for the tests that mount small disks.
      - run: sudo env "HOME=$HOME" "PATH=$PATH" .ci/run
