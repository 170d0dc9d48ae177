//! Converts the options for `RUN` steps to the settings of containers.

use skep_dockerfile::{RunStep, StepNetwork};
use skep_types::container::HostConfig;
use skep_types::spec::Ulimit;

use crate::order::BuildFailure;

/// Converts the options of a build, by name. They apply to all of its steps.
///
/// # Errors
/// An option is unknown, not supported or malformed.
pub(crate) fn settings(limits: &[(String, String)]) -> Result<HostConfig, BuildFailure> {
    let mut host = HostConfig::default();
    for (name, value) in limits.iter().filter(|(_, value)| !value.is_empty()) {
        let invalid = || BuildFailure::invalid(format!("invalid value {value:?} for {name}: it must be a whole number"));
        let number = || value.parse::<u64>().map_err(|_| invalid());
        match name.as_str() {
            "shm-size" => host.shm_size = number()?,
            "memory" => host.memory = number()?,
            "memory-swap" => host.memory_swap = value.parse().map_err(|_| invalid())?,
            "cpu-shares" => host.cpu_shares = number()?,
            "cpu-quota" => host.limits.cpu_quota = value.parse().map_err(|_| invalid())?,
            "cpu-period" => host.limits.cpu_period = number()?,
            "cpuset-cpus" => value.clone_into(&mut host.limits.cpuset_cpus),
            "cpuset-mems" => value.clone_into(&mut host.limits.cpuset_mems),
            // A network of the user, or that of a container.
            "network" => value.clone_into(&mut host.network_mode),
            "cgroup-parent" if !value.split('/').any(|part| part == "..") => value.clone_into(&mut host.cgroup_parent),
            "cgroup-parent" => {
                return Err(BuildFailure::invalid(format!("invalid cgroup parent: {value}: it must not contain '..'")));
            }
            "ulimit" => {
                for one in value.split(',') {
                    host.ulimits.push(ulimit(one)?);
                }
            }
            _ => return Err(BuildFailure::invalid(format!("the build option {name}={value} is not built yet in Skep"))),
        }
    }
    Ok(host)
}

/// Parses `NAME=SOFT[:HARD]`.
fn ulimit(text: &str) -> Result<Ulimit, BuildFailure> {
    let invalid = || BuildFailure::invalid(format!("invalid ulimit {text:?}: use NAME=SOFT[:HARD], such as nofile=1024:2048"));
    let (name, values) = text.split_once('=').ok_or_else(invalid)?;
    let (soft, hard) = values.split_once(':').unwrap_or((values, values));
    let (soft, hard) = soft.parse().ok().zip(hard.parse().ok()).ok_or_else(invalid)?;
    if !Ulimit::NAMES.contains(&name) {
        return Err(invalid());
    }
    Ok(Ulimit { name: name.to_owned(), soft, hard })
}

/// Adds the settings of a single step.
pub(crate) fn of_step(settings: &HostConfig, run: &RunStep) -> HostConfig {
    let mut host = settings.clone();
    let network = match run.network {
        StepNetwork::Default if settings.network_mode.is_empty() => "default",
        StepNetwork::Default => &settings.network_mode,
        StepNetwork::None => "none",
        StepNetwork::Host => "host",
    };
    network.clone_into(&mut host.network_mode);
    host.extra_hosts = run.hosts.iter().map(|(name, address)| format!("{name}:{address}")).collect();
    host
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(name: &str, value: &str) -> Result<HostConfig, String> {
        settings(&[(name.to_owned(), value.to_owned())]).map_err(|e| e.message)
    }

    #[test]
    fn options_become_settings_of_containers() {
        let host = read("ulimit", "nofile=5:6,nproc=7").expect("valid");
        assert_eq!((host.ulimits[0].hard, host.ulimits[1].soft, host.ulimits[1].hard), (6, 7, 7));
        assert_eq!(read("cpu-quota", "-1").expect("valid").limits.cpu_quota, -1);
        assert_eq!(read("cgroup-parent", "/builds").expect("valid").cgroup_parent, "/builds");
        assert_eq!(read("memory-swap", "-1").expect("valid").memory_swap, -1);
        assert_eq!(read("cgroup-parent", ""), Ok(HostConfig::default()));
    }

    #[test]
    fn steps_use_the_network_of_the_build_unless_they_choose_one() {
        let mode = |network: &str, own| {
            let settings = read("network", network).expect("valid");
            of_step(&settings, &RunStep { network: own, ..RunStep::default() }).network_mode
        };
        assert_eq!(
            (mode("", StepNetwork::Default), mode("mine", StepNetwork::Default)),
            ("default".to_owned(), "mine".to_owned())
        );
        assert_eq!((mode("mine", StepNetwork::None), mode("mine", StepNetwork::Host)), ("none".to_owned(), "host".to_owned()));
    }

    #[test]
    fn unsupported_options_are_rejected_by_name() {
        assert!(read("speed", "x").expect_err("unsupported").contains("speed=x is not built yet"));
        assert!(read("cgroup-parent", "a/../b").expect_err("outside").contains("invalid cgroup parent"));
        assert!(read("memory", "1g").expect_err("malformed").contains("invalid value \"1g\" for memory"));
        for bad in ["nofile", "nofile=x", "files=1"] {
            assert!(read("ulimit", bad).expect_err(bad).contains("invalid ulimit"));
        }
    }
}
