# Runs each long job on a machine of its own: every week, on request, and for a release.
name: long

on:
  schedule:
    - cron: "17 2 * * 1"
  workflow_dispatch:
  workflow_call:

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
          jobs=$(cargo xtask long --list | jq --raw-input --null-input --compact-output '[inputs | split(" ")[0]]')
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
      - if: startsWith(matrix.job, 'packages')
        uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.job }}
          path: target/package/skep*
          if-no-files-found: error
