//! The jobs of `cargo xtask long`.

/// Checks that pass or fail together.
#[derive(Debug)]
pub(crate) struct Job {
    pub(crate) name: &'static str,
    pub(crate) purpose: &'static str,
    /// Lines for the shell. `$SEED` is a new number in each run.
    pub(crate) commands: &'static [&'static str],
}

/// All jobs. Those that need no further build come first.
pub(crate) const JOBS: &[Job] = &[
    Job {
        name: "swarm-socket",
        purpose: "the tests of one host through the swarm socket",
        commands: &["cargo xtask test --swarm-host"],
    },
    Job {
        name: "oracle",
        purpose: "applications under `skep up` and under Docker Compose",
        commands: &["cargo xtask test --long oracle::"],
    },
    Job { name: "chaos", purpose: "linearizable answers of real managers with faults", commands: &["cargo xtask chaos 180"] },
    Job {
        name: "loads",
        purpose: "all other tests in modules named `long`",
        commands: &["cargo xtask test --long -E 'not test(oracle::) & not test(chaos::)'"],
    },
    Job {
        name: "sequences",
        purpose: "generated commands and faults around a database on real hosts",
        commands: &["cargo xtask sequences --count 6 --parallel 6"],
    },
    Job {
        name: "newest-clients",
        purpose: "docker, buildx and Compose of Debian sid",
        commands: &["cargo xtask test --sid -p skep-e2e -E 'test(/^(buildx|clients)::/)'"],
    },
    Job {
        name: "benchmarks",
        purpose: "a short round of each benchmark",
        commands: &[
            "cargo xtask bench plan --smoke",
            "cargo xtask bench engine --smoke",
            "cargo xtask bench images --smoke",
            "cargo xtask bench stack --smoke",
            "cargo xtask bench net --smoke",
            "cargo xtask bench overload --smoke",
            "cargo xtask bench page --smoke",
            "cargo xtask bench swarm-host --smoke",
            "cargo xtask bench volumes --smoke",
            "cargo xtask bench volumes idle --smoke",
            "cargo xtask bench entry layers --binary target/debug/skep",
        ],
    },
    Job {
        name: "simulator",
        purpose: "many simulations with fixed seeds",
        commands: &[
            "cargo xtask sim --seeds 400 --managers 3 --hosts 12 --seconds 120",
            "cargo xtask sim --seeds 12",
            "cargo xtask sim --liars 200 --keep-going",
        ],
    },
    Job {
        name: "simulator-data",
        purpose: "simulated commands and faults around a database",
        commands: &["cargo xtask sim --sequences 2000 --keep-going"],
    },
    Job {
        name: "new-seeds",
        purpose: "property tests, fuzzer and simulator with cases that have never run",
        commands: &[
            "PROPTEST_RNG_SEED=$SEED cargo xtask test -E 'not package(skep-e2e) & not package(skep-sim)'",
            "cargo xtask fuzz --seed $SEED",
            "cargo xtask sim --seed $SEED --seeds 100 --managers 3 --hosts 12 --seconds 120",
            "cargo xtask sim --seed $SEED --sequences 100",
        ],
    },
    Job { name: "soak", purpose: "two hours of work and faults, in which nothing may grow", commands: &["cargo xtask soak"] },
    Job { name: "mutants-tests", purpose: "known bugs that a test must detect", commands: &["cargo xtask mutants --tests"] },
    Job {
        name: "mutants-simulator",
        purpose: "known bugs that the simulator must detect",
        commands: &["cargo xtask mutants --simulator"],
    },
    Job { name: "vm-networks", purpose: "the tests of networks on Debian's kernel", commands: &["cargo xtask vm"] },
    Job { name: "vm-hosts", purpose: "tests of containers with cgroup v2 and systemd", commands: &["cargo xtask vm --hosts"] },
    Job {
        name: "vm-tunnel",
        purpose: "encrypted swarms with the kernel's WireGuard",
        commands: &[
            "cargo xtask vm --hosts swarm::underlay::switch_to swarm::underlay::workers_behind",
            "cargo xtask vm --bench",
        ],
    },
    Job {
        name: "vm-install",
        purpose: "installation, migration from Docker, upgrade and removal",
        commands: &["cargo build --profile fast && cargo xtask vm --install --binary target/fast/skep"],
    },
    Job {
        name: "arm64",
        purpose: "the program for arm64, alone and in a swarm with x86-64",
        commands: &["cargo xtask cross aarch64 && cargo xtask vm --arch arm64"],
    },
    Job {
        name: "client",
        purpose: "the client for macOS and Windows, the latter under Wine",
        commands: &["cargo xtask client macos", "cargo xtask client windows"],
    },
    Job {
        name: "libraries",
        purpose: "licences and advisories of the libraries; needs the Internet",
        commands: &[
            "cargo deny --version || cargo install --locked --debug cargo-deny",
            "cargo deny --workspace check licenses",
            "cargo deny --workspace check advisories",
        ],
    },
    Job {
        name: "packages",
        purpose: "a playground and an upgrade with the packaged program",
        commands: &["cargo xtask package && dpkg-deb --extract target/package/skep_*_amd64.deb target/unpacked && \
                     SKEP_BIN=target/unpacked/usr/bin/skep cargo xtask test -p skep-e2e playground_serves released::mixed::"],
    },
    Job { name: "packages-arm64", purpose: "the packages for arm64", commands: &["cargo xtask package --target aarch64"] },
];

/// Returns the jobs with these names, or all if there are none.
pub(super) fn named(names: &[&str]) -> Result<Vec<&'static Job>, String> {
    if names.is_empty() {
        return Ok(JOBS.iter().collect());
    }
    let unknown = |name| format!("unknown job {name}: `cargo xtask long --list` shows all");
    names.iter().map(|name| JOBS.iter().find(|job| job.name == *name).ok_or_else(|| unknown(name))).collect()
}
