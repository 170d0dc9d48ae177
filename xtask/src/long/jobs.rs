//! The jobs of `cargo xtask long`.

/// Checks that pass or fail together.
#[derive(Debug)]
pub(crate) struct Job {
    pub(crate) name: &'static str,
    /// A release must pass it. All jobs run each week.
    pub(crate) is_gate: bool,
    pub(crate) purpose: &'static str,
    /// Beginnings of the paths whose changes call for the job.
    pub(crate) subject: &'static [&'static str],
    /// Lines for the shell. `$SEED` is a new number in each run.
    pub(crate) commands: &'static [&'static str],
}

impl Job {
    /// True if one of the files belongs to the job's subject.
    pub(crate) fn concerns(&self, files: &[String]) -> bool {
        files.iter().any(|file| self.subject.iter().any(|path| file.starts_with(path)))
    }
}

/// All jobs, the gates first.
pub(crate) const JOBS: &[Job] = &[
    Job {
        name: "scenarios",
        is_gate: true,
        purpose: "the slow end-to-end tests of clients, networks, the web page and the manual",
        subject: &["crates/client/", "crates/control/", "crates/host/", "crates/images/", "crates/server/", "crates/dev/e2e/"],
        commands: &["cargo xtask test -p skep-e2e -E 'not default()'"],
    },
    Job {
        name: "oracle",
        is_gate: true,
        purpose: "applications under `skep up` and under Docker Compose",
        subject: &[
            "crates/client/compose/",
            "crates/client/cli/src/commands/up",
            "crates/control/plan/src/stack",
            "crates/dev/e2e/tests/it/docs/",
            "examples/",
        ],
        commands: &["cargo xtask test --long -p skep-e2e oracle::"],
    },
    Job {
        name: "chaos",
        is_gate: true,
        purpose: "linearizable answers of real managers with faults",
        subject: &[
            "crates/control/raft/",
            "crates/control/state/",
            "crates/control/manager/",
            "crates/base/wire/",
            "crates/dev/e2e/tests/it/swarm/chaos",
        ],
        commands: &["cargo xtask chaos 180"],
    },
    Job {
        name: "sequences",
        is_gate: true,
        purpose: "generated commands and faults around a database on real hosts",
        subject: &[
            "crates/control/plan/",
            "crates/control/manager/",
            "crates/data/",
            "crates/host/task/",
            "crates/host/engine/src/volumes",
            "crates/images/archive/src/pass",
            "crates/dev/e2e/src/sequences",
        ],
        commands: &["cargo xtask sequences --count 6 --parallel 6"],
    },
    Job {
        name: "simulator",
        is_gate: true,
        purpose: "the optimised tests, and many simulations with fixed seeds",
        subject: &[
            "crates/base/options/",
            "crates/base/types/",
            "crates/control/manager/",
            "crates/control/plan/",
            "crates/control/raft/",
            "crates/control/state/",
            "crates/host/agent/",
            "crates/host/netplan/",
            "crates/host/task/",
            "crates/dev/sim/",
        ],
        commands: &[
            "cargo xtask test --long -p skep-plan -p skep-sim",
            "cargo xtask sim --seeds 400 --managers 3 --hosts 12 --seconds 120",
            "cargo xtask sim --seeds 12",
            "cargo xtask sim --liars 200 --keep-going",
            "cargo xtask sim --sequences 2000 --keep-going",
            "cargo xtask bench hollow --check",
        ],
    },
    Job {
        name: "vm-install",
        is_gate: true,
        purpose: "hosts with systemd: limits, AppArmor, firewalls, installation, migration from Docker and removal",
        subject: &[
            "crates/client/install/",
            "crates/client/migrate/",
            "crates/host/linux/",
            "packaging/",
            "xtask/src/package.rs",
            "xtask/src/vm",
        ],
        commands: &[
            "cargo xtask vm --systemd",
            "cargo build --profile fast && cargo xtask vm --install --binary target/fast/skep",
        ],
    },
    Job {
        name: "packages",
        is_gate: true,
        purpose: "a playground, and the upgrade from the previous release, with the packaged program",
        subject: &[
            "Cargo.lock",
            "Cargo.toml",
            "crates/base/types/",
            "crates/base/wire/",
            "crates/skep/",
            "crates/dev/e2e/tests/it/released/long",
            "packaging/",
            "xtask/src/package.rs",
            "xtask/src/previous.rs",
        ],
        commands: &["cargo xtask package && dpkg-deb --extract target/package/skep_*_amd64.deb target/unpacked && \
                     export SKEP_BIN=target/unpacked/usr/bin/skep && cargo xtask test -p skep-e2e playground_serves && \
                     cargo xtask test --long -p skep-e2e released::long::mixed::"],
    },
    Job {
        name: "libraries",
        is_gate: true,
        purpose: "licences of the libraries, and their advisories if the Internet is reachable",
        subject: &["Cargo.lock", "deny.toml"],
        commands: &[
            "cargo deny --version || cargo install --locked --debug cargo-deny",
            "cargo deny --workspace check licenses",
            "if cargo deny --workspace fetch db; then cargo deny --workspace check advisories; \
             else echo 'Left out: the advisories, whose database cannot be fetched'; fi",
        ],
    },
    Job {
        name: "upgrade",
        is_gate: false,
        purpose: "running hosts of earlier releases are upgraded",
        subject: &[
            "crates/base/types/",
            "crates/base/wire/",
            "crates/host/host-api/",
            "crates/control/node/",
            "crates/dev/e2e/tests/it/released/long",
        ],
        commands: &["cargo xtask test --long -p skep-e2e released::"],
    },
    Job {
        name: "swarm-socket",
        is_gate: false,
        purpose: "the tests of one host through the swarm socket",
        subject: &["crates/server/swarm-host/"],
        commands: &["cargo xtask test --swarm-host"],
    },
    Job {
        name: "loads",
        is_gate: false,
        purpose: "all other long tests",
        subject: &["crates/data/", "crates/host/engine/", "crates/host/entry/", "crates/images/"],
        commands: &["cargo xtask test --long -E 'not package(/^skep-(plan|sim)$/) & not test(/oracle::|chaos::|^released::/)'"],
    },
    Job {
        name: "newest-clients",
        is_gate: false,
        purpose: "docker, buildx and Compose of Debian sid",
        subject: &["crates/server/api/src/host", "crates/images/buildkit/"],
        commands: &["cargo xtask test --sid -p skep-e2e -E 'test(/^(buildx|clients)::/)'"],
    },
    Job {
        name: "benchmarks",
        is_gate: false,
        purpose: "a short round of each benchmark",
        subject: &["crates/dev/bench/", "xtask/src/bench"],
        commands: &[
            "cargo xtask bench control --smoke",
            "cargo xtask bench swarm --smoke",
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
            "cargo xtask bench volumes speed --smoke",
            "cargo xtask bench volumes far --smoke",
            "cargo xtask bench volumes pages --smoke",
            "cargo xtask bench volumes waits --smoke",
            "cargo xtask bench volumes cuts --smoke",
            "cargo xtask bench volumes undo --smoke",
            "cargo xtask bench volumes large --smoke",
            "cargo xtask bench volumes history --smoke",
            "cargo xtask bench volumes restic --smoke",
            "cargo xtask bench entry layers --binary target/debug/skep",
        ],
    },
    Job {
        name: "new-seeds",
        is_gate: false,
        purpose: "property tests, fuzzer and simulator with cases that have never run",
        subject: &["crates/dev/fuzz/", "crates/dev/sim/"],
        commands: &[
            "PROPTEST_RNG_SEED=$SEED cargo xtask test -E 'not package(skep-e2e) & not package(skep-sim)'",
            "PROPTEST_RNG_SEED=$SEED cargo xtask test --long -p skep-plan",
            "cargo xtask fuzz --seed $SEED",
            "cargo xtask sim --seed $SEED --seeds 100 --managers 3 --hosts 12 --seconds 120",
            "cargo xtask sim --seed $SEED --sequences 100",
        ],
    },
    Job {
        name: "soak",
        is_gate: false,
        purpose: "two hours of work and faults, in which nothing may grow",
        subject: &["crates/dev/e2e/src/soak"],
        commands: &["cargo xtask soak"],
    },
    Job {
        name: "mutants-tests",
        is_gate: false,
        purpose: "broken guards, leases and claims that a test must detect",
        subject: &[
            "crates/server/api/src/keys",
            "crates/server/swarm-host/",
            "crates/host/task/src/lease.rs",
            "xtask/src/mutants",
        ],
        commands: &["cargo xtask mutants --tests"],
    },
    Job {
        name: "mutants-simulator",
        is_gate: false,
        purpose: "known bugs that the simulator must detect",
        subject: &["crates/dev/sim/", "xtask/src/mutants"],
        commands: &["cargo xtask mutants --simulator"],
    },
    Job {
        name: "vm-networks",
        is_gate: false,
        purpose: "the tests of networks on Debian's kernel",
        subject: &["crates/host/netplan/", "crates/host/linux/src/net"],
        commands: &["cargo xtask vm"],
    },
    Job {
        name: "vm-hosts",
        is_gate: false,
        purpose: "tests of containers with cgroup v2 and systemd",
        subject: &["crates/host/linux/", "patches/libcgroups/"],
        commands: &["cargo xtask vm --hosts"],
    },
    Job {
        name: "vm-cuts",
        is_gate: false,
        purpose: "power cuts under four databases on Debian's kernel",
        subject: &["crates/data/journal/", "crates/data/volume-fs/"],
        commands: &["cargo xtask vm --cuts"],
    },
    Job {
        name: "vm-tunnel",
        is_gate: false,
        purpose: "encrypted swarms with the kernel's WireGuard",
        subject: &["crates/host/linux/src/underlay", "crates/host/linux/src/wireguard"],
        commands: &[
            "cargo xtask vm --hosts swarm::underlay::switch_to swarm::underlay::workers_behind",
            "cargo xtask vm --bench",
        ],
    },
    Job {
        name: "arm64",
        is_gate: false,
        purpose: "the program for arm64, alone and in a swarm with x86-64",
        subject: &["crates/host/linux/", "xtask/src/cross.rs", "xtask/src/vm/arm64.rs"],
        commands: &["cargo xtask cross aarch64 && cargo xtask vm --arch arm64"],
    },
    Job {
        name: "client",
        is_gate: false,
        purpose: "the client for macOS and Windows, the latter under Wine",
        subject: &[
            "Cargo.lock",
            "crates/client/cli/",
            "crates/client/install/",
            "crates/images/archive/src/local",
            "xtask/src/client.rs",
        ],
        commands: &["cargo xtask client macos", "cargo xtask client windows"],
    },
    Job {
        name: "packages-arm64",
        is_gate: false,
        purpose: "the packages for arm64",
        subject: &["packaging/", "xtask/src/cross.rs", "xtask/src/package.rs"],
        commands: &["cargo xtask package --target aarch64"],
    },
];
