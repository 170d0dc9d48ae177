#!/bin/sh
# Stands in for builds, which take minutes: the binary under test is already built.
case "$*" in
    "build --release") mkdir -p target/release && cp "@BINARY@" target/release/skep ;;
    "run --profile quick -- "*)
        grep --quiet '^\[profile.quick]' "@ROOT@/Cargo.toml" || exit
        mkdir -p target/quick && cp "@BINARY@" target/quick/skep
        shift 4
        exec target/quick/skep "$@"
        ;;
    "xtask package")
        # All tests of a run share the packages, which are written by the first of them.
        packages=$(dirname "@BINARY@")/packages
        mkdir -p "$packages" target
        (
            flock 9
            [ "$packages/complete" -nt "@BINARY@" ] && exit
            "@XTASK@" package --binary "@BINARY@" --output "$packages" && touch "$packages/complete"
        ) 9> "$packages/lock" || exit
        ln -s "$packages" target/package
        ;;
    "xtask test") grep --quiet '^xtask = ' "@ROOT@/.cargo/config.toml" ;;
    *) echo "cargo $*: the test does not know this command" >&2; exit 1 ;;
esac
