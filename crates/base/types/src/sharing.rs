//! Namespaces that a container shares with other containers and with the host.

use serde::{Deserialize, Serialize};

/// Namespaces, mounts and names that a container has in common with others.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(default)]
pub struct Sharing {
    /// PID namespace: `host`, `container:NAME`, or empty for one of its own.
    pub pid: String,
    /// UTS namespace, which contains the host name: `host`, or empty for one of its own.
    pub uts: String,
    /// User namespace: `host`, a mode of [`crate::userns`], or empty for the default of the daemon.
    pub userns: String,
    /// Containers whose mounts this one gets: `NAME` or `NAME:ro`.
    pub volumes_from: Vec<String>,
    /// Containers on the default bridge that this one reaches under further names (`--link`).
    pub links: Vec<ContainerLink>,
}

/// A further name for a container, which only one other container can use.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct ContainerLink {
    /// Name of the container, or its ID after the link was created.
    pub container: String,
    /// Further name.
    pub alias: String,
}

impl ContainerLink {
    /// Parses `NAME`, `NAME:ALIAS` or the form that `inspect` shows, `/NAME:/OWN/ALIAS`.
    ///
    /// # Errors
    /// Returns Docker's error texts.
    pub fn parse(text: &str) -> Result<Self, String> {
        let link = |container: &str, alias: &str| Ok(Self { container: container.to_owned(), alias: alias.to_owned() });
        match text.split(':').collect::<Vec<_>>()[..] {
            [""] => Err("empty string specified for links".to_owned()),
            [name] => link(name, name),
            [name, path] if name.starts_with('/') => link(&name[1..], path.rsplit('/').next().unwrap_or(path)),
            [name, alias] => link(name, alias),
            _ => Err(format!("bad format for links: {text}")),
        }
    }
}

/// Returns the container to which a mode such as `container:NAME` refers.
#[must_use]
pub fn other_container(mode: &str) -> Option<&str> {
    mode.strip_prefix("container:")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_are_read_in_all_forms() {
        let parts = |text: &str| ContainerLink::parse(text).map(|link| (link.container, link.alias));
        let both = |container: &str, alias: &str| Ok((container.to_owned(), alias.to_owned()));
        assert_eq!(
            [parts("db"), parts("db:store"), parts("/db:/web/store")],
            [both("db", "db"), both("db", "store"), both("db", "store")]
        );
        assert_eq!(parts(""), Err("empty string specified for links".to_owned()));
        assert_eq!(parts("a:b:c"), Err("bad format for links: a:b:c".to_owned()));
    }
}
