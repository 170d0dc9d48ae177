//! State of a playground that is stored between commands.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::context::ClientUser;
use crate::host::PlaygroundHost;
use crate::swarm::{MAX_HOSTS, host_names};
use crate::{PlaygroundConfig, PlaygroundError};

/// Name of the state file. It is removed last, so that an interrupted removal can be repeated.
pub(crate) const FILE: &str = "state.json";

/// State that is stored between commands.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct PlaygroundState {
    /// Hosts of the playground.
    pub hosts: Vec<PlaygroundHost>,
    /// The network between them.
    #[serde(default)]
    pub network: crate::network::NetworkKind,
    /// Directories that were created for the playground. Others existed before, and are not removed with it.
    #[serde(default)]
    pub created: Vec<PathBuf>,
    /// True until the playground is complete.
    #[serde(default)]
    pub unfinished: bool,
    /// Number of managers; 0 without a swarm. `None` until `up` has finished.
    #[serde(default)]
    pub managers: Option<u8>,
    /// True if `up` deployed the web service. `None` until it has finished.
    #[serde(default)]
    pub service: Option<bool>,
    /// True if the machine forwards packets only because of the playground.
    #[serde(default)]
    pub started_forwarding: bool,
    /// Users with a `docker` context for the playground.
    #[serde(default)]
    pub clients: Vec<ClientUser>,
}

impl PlaygroundState {
    /// Returns the file of the state. It survives a reboot of the machine, like the data of the hosts.
    fn path(config: &PlaygroundConfig) -> PathBuf {
        config.data.join(FILE)
    }

    /// Reads the state.
    ///
    /// # Errors
    /// [`PlaygroundError::NotUp`] if there is no playground, another error if its state is damaged.
    pub fn read(config: &PlaygroundConfig) -> Result<Self, PlaygroundError> {
        let bytes = std::fs::read(Self::path(config)).map_err(|_| PlaygroundError::NotUp)?;
        serde_json::from_slice(&bytes).map_err(|e| PlaygroundError::host("read the playground's state", e))
    }

    /// Writes the state atomically.
    ///
    /// # Errors
    /// The file cannot be written.
    pub(crate) fn write(&self, config: &PlaygroundConfig) -> Result<(), PlaygroundError> {
        let path = Self::path(config);
        let fail = |e: std::io::Error| PlaygroundError::host(format!("write {}", path.display()), e);
        let bytes = serde_json::to_vec(self).map_err(|e| fail(e.into()))?;
        let temporary = path.with_extension("new");
        std::fs::write(&temporary, bytes).and_then(|()| std::fs::rename(&temporary, &path)).map_err(fail)
    }

    /// Changes the stored state.
    ///
    /// # Errors
    /// The file cannot be read or written.
    pub fn change(config: &PlaygroundConfig, change: impl FnOnce(&mut Self)) -> Result<(), PlaygroundError> {
        let mut state = Self::read(config)?;
        change(&mut state);
        state.write(config)
    }

    /// Returns a state with everything that a playground can have, for the removal of one whose state is damaged.
    pub(crate) fn unknown(config: &PlaygroundConfig) -> Self {
        let hosts =
            host_names(MAX_HOSTS).into_iter().zip(1u8..).map(|(name, number)| PlaygroundHost::new(config, name, number, &[]));
        Self { hosts: hosts.collect(), created: vec![config.run.clone(), config.data.clone()], ..Self::default() }
    }
}
