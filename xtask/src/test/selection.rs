//! The arguments of `cargo xtask test`.

use super::{E2E, LONG, USAGE};

/// The tests of containers on one host, which also run through a swarm socket. Left out are those that need services, then those of
/// bridge networks, then those of the daemon's own settings. docs/swarm-host.md lists the differences.
const ONE_HOST: &str = "test(/^(api|builds|confinement|details|lifecycle|like_docker|one_host|run_options)::/) \
    & not test(/::(removed_services_leave|service_shows_only|swarm_names_the_field|tasks_of_a_lost_node)/) \
    & not test(/::(bridge_of_the_user|container_joins_a_network_beside|network_without_a_gateway|networks_show_the_fields)/) \
    & not test(/::(daemon_accepts_the_storage|info_counts_open_files|unknown_daemon_options)/)";
/// Options of nextest whose value can be the next word. Others need the form `--option=value`.
const WITH_VALUE: [&str; 7] =
    ["-j", "--test-threads", "--retries", "--stress-count", "--max-fail", "--status-level", "--success-output"];

/// The tests to run. Each part narrows the set.
#[derive(Debug, Default)]
pub(super) struct Selection<'a> {
    /// Empty for all crates.
    pub(super) packages: Vec<&'a str>,
    /// Parts of names, of which a test needs one.
    pub(super) names: Vec<&'a str>,
    filters: Vec<&'a str>,
    pub(super) is_long: bool,
    pub(super) uses_sid: bool,
    /// Further options of `cargo nextest run`.
    pub(super) options: Vec<&'a str>,
    /// Environment of the tests.
    pub(super) variables: Vec<(&'a str, &'a str)>,
}

impl<'a> Selection<'a> {
    pub(super) fn read(arguments: &[&'a str]) -> Result<Self, String> {
        let mut selection = Self::default();
        let mut words = arguments.iter().copied();
        while let Some(word) = words.next() {
            let (option, attached) = word.split_once('=').map_or((word, None), |(option, value)| (option, Some(value)));
            let mut value = || attached.or_else(|| words.next()).ok_or_else(|| format!("test: {option} needs a value"));
            match option {
                "-h" | "--help" => return Err(format!("usage:\n{USAGE}")),
                "-p" | "--package" => selection.packages.push(value()?),
                "-E" | "--filterset" => selection.filters.push(value()?),
                // The oracle compares keys that only the newest Compose supports.
                "--long" | "--sid" => {
                    selection.is_long |= option == "--long";
                    selection.uses_sid = true;
                    selection.variables.push(("SKEP_SID", "1"));
                }
                "--swarm-host" => {
                    selection.packages.push(E2E);
                    selection.filters.push(ONE_HOST);
                    selection.variables.push(("SKEP_SWARM_HOST", "1"));
                }
                "--stress" => {
                    selection.options.push("--stress-count=10");
                    selection.variables.push(("SKEP_STRESS", "1"));
                }
                _ if WITH_VALUE.contains(&option) => selection.options.extend([option, value()?]),
                _ if word.starts_with('-') => selection.options.push(word),
                _ => selection.names.push(word),
            }
        }
        Ok(selection)
    }

    /// True if tests of a crate can be among the selected ones.
    pub(super) fn includes(&self, package: &str) -> bool {
        self.packages.is_empty() || self.packages.contains(&package)
    }

    /// Returns the filterset of the tests from which the other parts select.
    pub(super) fn level(&self) -> String {
        if self.is_long {
            LONG.to_owned()
        } else if self.names.is_empty() && self.filters.is_empty() {
            "default()".to_owned()
        } else {
            format!("not {LONG}")
        }
    }

    /// Returns the selected part of a filterset.
    pub(super) fn narrow(&self, filter: &str) -> String {
        self.filters.iter().fold(format!("({filter})"), |all, filter| format!("{all} & ({filter})"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_narrow_the_set() {
        let words =
            ["-p", "skep-plan", "--retries", "0", "drain", "--package=skep-state", "-E", "test(=a) | test(b)", "--no-capture"];
        let selection = Selection::read(&words).unwrap();
        assert_eq!(selection.packages, ["skep-plan", "skep-state"]);
        assert_eq!(selection.names, ["drain"]);
        assert_eq!(selection.options, ["--retries", "0", "--no-capture"]);
        assert_eq!(selection.narrow("default()"), "(default()) & (test(=a) | test(b))");
        assert!(!selection.includes(E2E) && !selection.is_long);
        assert!(Selection::read(&["drain"]).unwrap().includes(E2E));
        assert!(Selection::read(&["-p"]).is_err());
    }

    #[test]
    fn scenarios_need_a_name_or_a_filterset() {
        let level = |words: &[&str]| Selection::read(words).unwrap().level();
        assert_eq!([level(&["-p", E2E]), level(&["--long", "a"])], ["default()", LONG]);
        assert_eq!([level(&["a"]), level(&["-E", "all()"])], [format!("not {LONG}"), format!("not {LONG}")]);
    }
}
