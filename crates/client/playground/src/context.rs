//! The `docker` context of the playground, in the client configuration of the user who created it.

use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use serde::{Deserialize, Serialize};

use crate::state::PlaygroundState;
use crate::swarm::Playground;
use crate::{PlaygroundConfig, PlaygroundError};

/// Name of the context.
pub const CONTEXT: &str = "skep-playground";
/// The context that always exists.
const DEFAULT: &str = "default";

/// A user with a context for the playground.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientUser {
    /// User ID.
    pub uid: u32,
    /// Group ID.
    pub gid: u32,
    /// Directory of the client configuration.
    pub config: PathBuf,
    /// The context that was in use before.
    #[serde(default)]
    pub previous: String,
    /// True if the directory of the client configuration did not exist before.
    #[serde(default)]
    pub created: bool,
}

impl ClientUser {
    /// Creates a user whose client configuration is in this directory.
    #[must_use]
    pub fn new(uid: u32, gid: u32, config: PathBuf) -> Self {
        Self { uid, gid, config, previous: String::new(), created: false }
    }

    /// Runs a `context` command with the rights of the user, who then owns the files. Returns its output.
    fn context(&self, place: &PlaygroundConfig, args: &[&str]) -> Result<String, PlaygroundError> {
        let fail = |cause: String| PlaygroundError::host(format!("context {}", args.join(" ")), cause);
        let mut command = Command::new(&place.binary);
        command.arg("--config").arg(&self.config).arg("context").args(args);
        // These variables take precedence over the context in use.
        command.env_remove("DOCKER_HOST").env_remove("DOCKER_CONTEXT").stdin(Stdio::null()).current_dir("/");
        if self.uid != 0 {
            command.uid(self.uid).gid(self.gid);
        }
        let output = command.output().map_err(|e| fail(e.to_string()))?;
        if !output.status.success() {
            return Err(fail(String::from_utf8_lossy(&output.stderr).trim().to_owned()));
        }
        Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    }

    /// Removes the context, if there is one. If it is in use, the previous one is used again.
    ///
    /// # Errors
    /// The user's client configuration cannot be changed.
    pub fn remove_context(&self, place: &PlaygroundConfig) -> Result<(), PlaygroundError> {
        // The user may have removed the context, or the whole configuration.
        if !self.context(place, &["ls", "--quiet"])?.lines().any(|name| name == CONTEXT) {
            return Ok(());
        }
        if self.context(place, &["show"])? == CONTEXT && self.context(place, &["use", &self.previous]).is_err() {
            self.context(place, &["use", DEFAULT])?;
        }
        self.context(place, &["rm", CONTEXT])?;
        if self.created {
            for dir in ["contexts/meta", "contexts", ""] {
                // Fails if the user has stored something there.
                let _ = std::fs::remove_dir(self.config.join(dir));
            }
        }
        Ok(())
    }
}

impl Playground {
    /// Creates a context for the first host, and gives the user access to the API sockets.
    ///
    /// # Errors
    /// The user's client configuration cannot be changed.
    pub fn add_context(&self, mut user: ClientUser) -> Result<(), PlaygroundError> {
        let place = &self.place;
        let Some(first) = self.hosts.first() else { return Ok(()) };
        let known = PlaygroundState::read(place)?.clients.into_iter().find(|known| known.config == user.config);
        if let Some(known) = known {
            user = known;
        } else {
            user.created = !user.config.exists();
            user.previous = user.context(place, &["show"])?;
            if user.previous == CONTEXT {
                DEFAULT.clone_into(&mut user.previous);
            }
            PlaygroundState::change(place, |state| state.clients.push(user.clone()))?;
        }
        let endpoint = format!("host=unix://{}", first.socket(place).display());
        let flags = ["--description", "Playground of Skep", "--docker", &endpoint, CONTEXT];
        let run = |verb| user.context(place, &[&[verb], &flags[..]].concat());
        run("update").or_else(|_| run("create"))?;
        self.share_sockets()
    }

    /// Gives the sockets to the user with a context. Every start of a daemon creates its socket again.
    pub(crate) fn share_sockets(&self) -> Result<(), PlaygroundError> {
        let clients = PlaygroundState::read(&self.place)?.clients;
        let Some(user) = clients.iter().rfind(|client| client.uid != 0) else { return Ok(()) };
        let sockets = self.hosts.iter().flat_map(|host| [host.socket(&self.place), host.swarm_socket(&self.place)]);
        for socket in sockets.filter(|socket| socket.exists()) {
            std::os::unix::fs::chown(&socket, Some(user.uid), None)
                .map_err(|e| PlaygroundError::host(format!("change the owner of {}", socket.display()), e))?;
        }
        Ok(())
    }
}
