# A tag vVERSION publishes a release. `cargo xtask release` does the work; started by hand, the workflow publishes nothing.
# It needs only the repository's own token. The registries are optional, and trust this file by its name; see
# docs/contributing/releasing.md.
name: release
on:
  push:
    tags: ["v*"]
  workflow_dispatch:
permissions:
  contents: read
concurrency: release-${{ github.ref }}

jobs:
  # A rerun uses the same commit, so find out first whether it can be released. A manual run skips only the step,
  # because a skipped job would skip all others too.
  tag:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v7
      - if: github.event_name == 'push'
        run: cargo --locked xtask release check "$GITHUB_REF_NAME"

  test:
    needs: [tag]
    uses: ./.github/workflows/nightly.yml

  # Compiles each crate from its package, as users do.
  crates:
    if: vars.PUBLISH_TO_REGISTRIES == 'true' || github.event_name == 'workflow_dispatch'
    needs: [tag]
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v7
      - run: cargo publish --workspace --locked --dry-run

  # Each runner builds for its own platform, starts the packed binary, and sends a message through it.
  pack:
    needs: [tag]
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-24.04, ubuntu-24.04-arm, macos-15-intel, macos-15]
    runs-on: ${{ matrix.os }}
    steps:
      - uses: actions/checkout@v7
      - name: Show the version of glibc, whose source the release must offer
        if: runner.os == 'Linux'
        run: dpkg-query --show libc6-dev
      - run: cargo --locked xtask release pack
        env:
          # A Rust project from `init` depends on the tag in this repository.
          QWERQ_RELEASE_REPOSITORY: ${{ github.server_url }}/${{ github.repository }}
      - uses: actions/upload-artifact@v7
        with:
          name: packages-${{ matrix.os }}
          path: target/packages/*.*
          if-no-files-found: error

  publish:
    if: github.event_name == 'push'
    needs: [test, pack]
    runs-on: ubuntu-24.04
    permissions:
      contents: write # the release's page, and the tags of the Go modules
      packages: write # the image
    steps:
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with:
          pattern: packages-*
          path: target/packages
          merge-multiple: true
      - uses: docker/login-action@v4
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - run: cargo --locked xtask release publish --only image,page,go
        env:
          GH_TOKEN: ${{ github.token }}

  # The owner enables this job with a repository variable, once the registries trust this workflow.
  registries:
    if: vars.PUBLISH_TO_REGISTRIES == 'true' && github.event_name == 'push'
    needs: [publish, crates]
    runs-on: ubuntu-24.04
    permissions:
      contents: read
      id-token: write # trusted publishing to the registries of crates, npm and PyPI
    steps:
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with:
          pattern: packages-*
          path: target/packages
          merge-multiple: true
      - uses: actions/setup-node@v7
        with:
          node-version: 26
          package-manager-cache: false
      # Building the client's wheel imports the client.
      - uses: actions/setup-python@v7
        with:
          python-version: 3.15.1
      # This builds xtask before the 30 minutes of the next step's token begin.
      - run: cargo --locked xtask release --dry-run publish --only crates,npm,pypi
      - uses: rust-lang/crates-io-auth-action@v1
        id: crates
      - run: cargo --locked xtask release publish --only crates,npm,pypi
        env:
          CARGO_REGISTRY_TOKEN: ${{ steps.crates.outputs.token }}

  # The manual of the newest release. A tag with a hyphen is a prerelease.
  book:
    if: ${{ !contains(github.ref_name, '-') }}
    needs: [publish]
    runs-on: ubuntu-24.04
    permissions:
      contents: read
      pages: write
      id-token: write
    environment:
      name: github-pages
      url: ${{ steps.pages.outputs.page_url }}
    steps:
      - uses: actions/checkout@v7
      - run: cargo --locked xtask book
      - uses: actions/upload-pages-artifact@v5
        with:
          path: target/book/html
      - uses: actions/deploy-pages@v5
        id: pages
