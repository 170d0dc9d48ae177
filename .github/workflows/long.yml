# Runs each long job on a machine of its own: all of them every week and on request, and the gates for a release.
name: long

on:
  schedule:
    - cron: "17 2 * * 1"
  workflow_dispatch:
  workflow_call:
    inputs:
      only-gates:
        type: boolean
        default: false

permissions:
  contents: read

jobs:
  list:
    runs-on: ubuntu-24.04
    outputs:
      jobs: ${{ steps.list.outputs.jobs }}
    steps:
      - uses: actions/checkout@v4.2.2
      - id: list
        shell: bash
        run: |
          rustup toolchain install
          jobs=$(cargo xtask long --list ${{ inputs.only-gates && '--gates' || '' }} | jq --raw-input --null-input --compact-output '[inputs | split(" ")[0]]')
          echo "jobs=$jobs" >> "$GITHUB_OUTPUT"

  job:
    needs: list
    runs-on: ubuntu-24.04
    timeout-minutes: 210
    strategy:
      fail-fast: false
      matrix:
        job: ${{ fromJSON(needs.list.outputs.jobs) }}
    steps:
      - uses: actions/checkout@v4.2.2
        with:
          # The previous release is built from its commit.
          fetch-depth: 0
      - uses: ./.github/actions/debian
        with:
          run: cargo xtask long ${{ matrix.job }}
      - if: matrix.job == 'packages'
        uses: actions/upload-artifact@v4
        with:
          name: packages
          path: target/package/skep*
          if-no-files-found: error

  client:
    if: ${{ !inputs.only-gates }}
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
