# Runs all checks for each tag, and publishes the checked packages for x86-64 and arm64 with their checksums. The client for macOS and
# Windows is built and tested, but not published.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  version:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v4.2.2
      - name: Check that the tag is the version
        run: |
          version=$(sed -n '/^\[workspace.package\]/,/^version/ s/^version = "\(.*\)"/\1/p' Cargo.toml)
          if [ "$GITHUB_REF_TYPE" = tag ] && [ "$GITHUB_REF_NAME" != "v$version" ]; then
            echo "The tag $GITHUB_REF_NAME does not fit version $version in Cargo.toml"
            exit 1
          fi

  ci:
    needs: version
    uses: ./.github/workflows/ci.yml

  long:
    needs: version
    uses: ./.github/workflows/long.yml

  client:
    needs: version
    strategy:
      fail-fast: false
      matrix:
        system: [macos-15, windows-2025]
    runs-on: ${{ matrix.system }}
    timeout-minutes: 60
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@v4.2.2
      - if: runner.os == 'Windows'
        run: |
          choco install --yes --no-progress nasm
          echo 'C:\Program Files\NASM' >> "$GITHUB_PATH"
      - run: |
          rustup toolchain install
          cargo install --locked --path crates/skep
          skep --version
          cargo test --locked --package skep --test client
          cargo test --locked --package skep-archive --lib local::

  publish:
    needs: [ci, long, client]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          pattern: packages*
          merge-multiple: true
      - run: |
          sha256sum skep* | tee SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --verify-tag --generate-notes skep* SHA256SUMS
        env:
          GH_TOKEN: ${{ github.token }}
