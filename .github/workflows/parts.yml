# Runs parts of .ci/run as parallel jobs. rust-toolchain.toml pins Rust, and this file pins the other languages.
name: parts
on:
  workflow_call:
    inputs:
      parts:
        description: The names of the parts, as a JSON array.
        type: string
        required: true
permissions:
  contents: read

jobs:
  part:
    name: ${{ matrix.part }}
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(inputs.parts) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the compatibility tests take the last release from Git
      - uses: actions/setup-node@v7
        with:
          node-version: 26.15.1
          package-manager-cache: false
      - uses: actions/setup-python@v7
        with:
          python-version: 3.15.1
      - uses: actions/setup-go@v7
        with:
          go-version: 1.27.5
          cache: false
      - uses: actions/setup-java@v6
        with:
          distribution: temurin
          java-version: 25
      - uses: mamba-org/setup-micromamba@v3 # installs helm and grpcurl for the tests
        if: matrix.part == 'slow'
        with:
          micromamba-version: 2.9.0-0
          init-shell: none
      - run: rustup toolchain install

      # Each part has its own caches, because the parts need different packages and builds.
      - uses: Swatinem/rust-cache@v2
        with:
          shared-key: ${{ matrix.part }}
          save-if: ${{ github.ref == 'refs/heads/main' }}
      - uses: actions/cache@v6
        with:
          path: |
            ~/.cache/go-build
            ~/.m2/repository
            ~/.npm
            ~/go/pkg/mod
          key: packages-${{ matrix.part }}-${{ hashFiles('**/go.sum', '**/package-lock.json', '**/pom.xml', '.github/workflows/parts.yml') }}

      # Root is needed to install packages, and for the tests that mount small disks.
      - run: sudo env "HOME=$HOME" "PATH=$PATH" .ci/run "$PART"
        env:
          PART: ${{ matrix.part }}
      - name: Let the cache actions read the files that root has written
        run: sudo chown -R --from=root "$USER" "$HOME"
