name: Run on Debian
description: >
  Runs a command as root in Debian 12, whose packages the tests use, with the cache of `cargo xtask`. The container is privileged,
  because the tests create namespaces, cgroups and loop devices.

inputs:
  run:
    description: The command, for bash.
    required: true

runs:
  using: composite
  steps:
    - uses: actions/cache@v4
      with:
        path: ${{ runner.temp }}/cache.tar
        key: skep-${{ github.workflow }}-${{ hashFiles('Cargo.lock', 'Cargo.toml', 'rust-toolchain.toml', 'xtask/src/previous.rs') }}
        restore-keys: skep-

    - shell: bash
      env:
        COMMAND: ${{ inputs.run }}
      # The cache is an archive, because its files belong to root. Results of long jobs stay out of it, so that each run checks again.
      # So does the target directory, which is larger than GitHub's caches.
      run: |
        cache=$RUNNER_TEMP/cache
        mkdir "$cache"
        [ ! -e "$cache.tar" ] || sudo tar --extract --directory "$cache" --file "$cache.tar"
        version=$(sed -n 's/^channel = "\(.*\)"/\1/p' rust-toolchain.toml)
        docker run --rm --init --privileged --cgroupns host --env COMMAND --env SKEP_CACHE=/cache --workdir /skep \
          --env CARGO_TARGET_DIR=/skep/target \
          --volume "$PWD:/skep" --volume "$cache:/cache" --volume /dev:/dev --volume /lib/modules:/lib/modules:ro \
          --volume /tmp --volume /var/tmp "rust:$version-bookworm" bash -euc '
            git config --global --add safe.directory /skep
            rustup toolchain install
            apt-get update -qq
            apt-get install -y -qq --no-install-recommends python3-pip
            source .ci/setup
            eval "$COMMAND"'
        sudo tar --create --sparse --directory "$cache" --exclude ./long --file "$cache.tar" .
        sudo rm -rf "$cache"
        sudo chown --recursive "$(id -u)" .
