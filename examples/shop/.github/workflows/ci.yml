# The shop's CI, for a repository that has this folder as its root.
on:
  pull_request:
  push:
    branches: [main]
concurrency: ${{ github.ref }}
jobs:
  shop:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 2
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - uses: actions/setup-go@v7
        with:
          go-version-file: backend/go.mod
          cache-dependency-path: backend/go.sum
      - uses: actions/setup-python@v7
        with:
          python-version: "3.15"
      - uses: jonas/qwer-q@v0.3.0 # until that release exists, name a commit
      - uses: actions/checkout@v7 # the client packages
        with:
          repository: jonas/qwer-q
          ref: v0.3.0
          path: .qwerq/source
      - run: qwer-q gen --locked
      - run: ./run.sh test
      - if: github.event_name == 'pull_request'
        run: qwer-q contract breaking --against HEAD^ --annotations github
      - if: github.event_name == 'push'
        env:
          QWERQ_BROKER: ${{ vars.QWERQ_BROKER }}
          QWERQ_AUTH_TOKEN: ${{ secrets.QWERQ_AUTH_TOKEN }}
        run: qwer-q apply
