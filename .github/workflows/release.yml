# Runs `.ci/run` and the gates for each tag, and publishes the packages for x86-64 and arm64 with their checksums.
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

  gates:
    needs: version
    uses: ./.github/workflows/long.yml
    with:
      only-gates: true

  arm64:
    needs: version
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4.2.2
      - uses: ./.github/actions/debian
        with:
          run: cargo xtask package --target aarch64
      - uses: actions/upload-artifact@v4
        with:
          name: packages-arm64
          path: target/package/skep*
          if-no-files-found: error

  publish:
    needs: [ci, gates, arm64]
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
