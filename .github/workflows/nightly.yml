# Runs every part of `.ci/run --all`, each night and before a release.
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
    uses: ./.github/workflows/parts.yml
    with:
      parts: '["check", "quick", "standard", "database", "compat", "slow", "release", "builds", "faults"]'
