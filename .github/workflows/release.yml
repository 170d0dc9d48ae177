# Runs `.ci/release` for each tag, and publishes its packages for x86-64 and arm64 with their checksums, so that users need no compiler.
#
# To try it without publishing, on Skep or Docker: `act push --platform ubuntu-24.04=IMAGE`, with an image of Debian or Ubuntu.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: write

jobs:
  packages:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    env:
      CARGO_TERM_COLOR: always
      # Registries are sometimes busy for a moment.
      CARGO_NET_RETRY: 10
    steps:
      - uses: actions/checkout@v4.2.2

      - name: Install the tools that the machine lacks
        run: |
          as_root() { if [ "$(id -u)" = 0 ]; then "$@"; else sudo "$@"; fi; }
          as_root apt-get update
          as_root apt-get install --yes --no-install-recommends gcc libc6-dev curl ca-certificates xz-utils dpkg \
            gcc-aarch64-linux-gnu libc6-dev-arm64-cross qemu-user
          if ! command -v cargo; then
            curl --proto '=https' --tlsv1.2 --silent --show-error --fail https://sh.rustup.rs |
              sh -s -- -y --no-modify-path --profile minimal --default-toolchain none
            echo "$HOME/.cargo/bin" >> "$GITHUB_PATH"
          fi

      - name: Check that the tag is the version
        run: |
          version=$(sed -n '/^\[workspace.package\]/,/^version/ s/^version = "\(.*\)"/\1/p' Cargo.toml)
          if [ "$GITHUB_REF_TYPE" = tag ] && [ "$GITHUB_REF_NAME" != "v$version" ]; then
            echo "The tag $GITHUB_REF_NAME does not fit version $version in Cargo.toml"
            exit 1
          fi

      - name: Run the checks, and build the packages
        run: |
          rustup target add aarch64-unknown-linux-gnu
          if [ "$(id -u)" = 0 ]; then
            .ci/release
          else
            sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/release
            sudo chown --recursive "$(id -u)" target/package
          fi

      - name: Write the checksums
        working-directory: target/package
        run: sha256sum skep* | tee SHA256SUMS

      - name: Publish them
        # Not when `act` runs this on a developer's machine.
        if: ${{ !env.ACT }}
        working-directory: target/package
        run: gh release create "$GITHUB_REF_NAME" --verify-tag --generate-notes skep* SHA256SUMS
        env:
          GH_TOKEN: ${{ github.token }}
