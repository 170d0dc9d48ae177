//! The label of the swarm that says when the traffic between nodes is encrypted.

use skep_types::spec::Labels;

/// Name of the label.
pub const ENCRYPTION: &str = "skep.encryption";

/// Its values.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Encryption {
    /// From the moment at which a node has a public or translated address.
    #[default]
    Auto,
    /// Also on private networks.
    Always,
    /// Only for networks with the option `encrypted`.
    Never,
}

impl Encryption {
    /// Reads the labels of a swarm.
    ///
    /// # Errors
    /// Returns a text that names the permitted values.
    pub fn read(labels: &Labels) -> Result<Self, String> {
        match labels.get(ENCRYPTION).map_or("auto", String::as_str) {
            "auto" => Ok(Self::Auto),
            "always" => Ok(Self::Always),
            "never" => Ok(Self::Never),
            other => Err(format!("invalid encryption {other:?}: must be auto, always or never")),
        }
    }
}
