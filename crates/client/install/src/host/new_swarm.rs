//! `host add` without a swarm: the first host creates one, and a context leads to it.
//!
//! The context is written before the swarm is created, and selected when all hosts have joined. A repeated command therefore recognises the swarm
//! as its own, and gives each host the same role as before.

use std::path::Path;

use serde_json::json;
use skep_cli::app::{App, Failure};
use skep_cli::client::{Client, ClientError, DaemonAddress, RequestRefusal};
use skep_cli::config::context;
use skep_cli::grammar::Matches;

use super::target::TargetHost;

/// Name of the context, unless the user chooses one.
const DEFAULT_NAME: &str = "swarm";
/// Number of managers: the fewest that survive the loss of one.
const MANAGERS: usize = 3;
/// Directories of which a host with a stopped daemon has at least one.
const DAEMON_FILES: [&str; 2] = ["/var/lib/skep", "/run/skep"];

/// A swarm that the command creates.
pub(super) struct NewSwarm {
    /// The state of a command that uses its context.
    pub(super) app: App,
    /// True if an earlier run has written the context.
    pub(super) is_begun: bool,
    hosts: usize,
}

/// True if the user has selected no daemon, and this computer has none. An unreachable swarm must never be replaced by a new one.
async fn lacks_daemon(app: &App) -> bool {
    app.has_default_daemon
        && !DAEMON_FILES.iter().any(|path| Path::new(path).exists())
        && matches!(app.unversioned().ping().await, Err(ClientError::Unreachable { denied: false, .. }))
}

impl NewSwarm {
    /// Returns `None` if the hosts are for the swarm of the current daemon.
    pub(super) async fn requested(app: &App, matches: &Matches, targets: &[TargetHost]) -> Result<Option<Self>, Failure> {
        let name = match matches.text("new") {
            Some(name) => name,
            None if lacks_daemon(app).await => DEFAULT_NAME,
            None => return Ok(None),
        };
        context::check_name(name)?;
        let address = DaemonAddress::Ssh(targets[0].login.clone());
        let is_begun = context::names(&app.config)?.iter().any(|existing| existing == name);
        if is_begun {
            let existing = context::find(&app.config, name)?.host;
            if existing != address.to_string() {
                return Err(Failure::new(format!(
                    "create the context {name}: it exists, and leads to {existing}. To add hosts to that swarm, run `skep context use {name}` \
                     and omit --new. For another swarm, choose another name with --new"
                )));
            }
        }
        let mut app = App::new(&app.program, app.config.clone(), address);
        name.clone_into(&mut app.context);
        Ok(Some(Self { app, is_begun, hosts: targets.len() }))
    }

    /// Returns the role of the host at this position, unless the user has chosen one.
    pub(super) fn role(&self, number: usize) -> &'static str {
        // Two managers are less available than one.
        if number == 0 || number < MANAGERS && self.hosts >= MANAGERS { "manager" } else { "worker" }
    }

    /// Writes the context, and creates the swarm on the daemon of the first host.
    pub(super) async fn create(&self, host: &Client, target: &TargetHost, advertise: &str) -> Result<(), String> {
        if !self.is_begun {
            let meta = context::new_meta(&self.app.context, "Created by skep host add", &self.app.unversioned().host(), false);
            context::write(&self.app.config, &meta, &Default::default())?;
        }
        let init = async |advertise: &str| {
            host.call("POST", "/swarm/init", Some(&json!({"ListenAddr": "0.0.0.0:2377", "AdvertiseAddr": advertise}))).await
        };
        match init(advertise).await {
            Err(e) if e.refusal() == Some(RequestRefusal::NoAdvertiseAddress) => {
                // Of several addresses, the one of the login is the user's choice. With a port, it may be that of a router.
                let login = &target.login;
                if advertise.is_empty() && login.port().is_none() && login.host().parse::<std::net::IpAddr>().is_ok() {
                    return init(login.host()).await.map(drop).map_err(|e| e.to_string());
                }
                Err(format!("{e}: name the interface with --advertise-addr"))
            }
            result => result.map(drop).map_err(|e| e.to_string()),
        }
    }

    /// Makes the context the current one. Returns a line for the user.
    pub(super) fn select(&self) -> Result<String, String> {
        let name = &self.app.context;
        context::select(&self.app.config, name)?;
        let overriding =
            ["DOCKER_HOST", "DOCKER_CONTEXT"].into_iter().find(|key| std::env::var_os(key).is_some_and(|v| !v.is_empty()));
        let note = overriding.map_or_else(String::new, |key| format!(" {key} overrides it: unset this variable."));
        Ok(format!("The current context is now {name} ({}).{note}", self.app.unversioned().host()))
    }
}

#[cfg(test)]
mod tests {
    use skep_cli::config::ClientConfig;

    use super::*;

    #[test]
    fn swarm_has_one_manager_or_three() {
        let managers = |hosts| {
            let app = App::new("skep", ClientConfig::default(), DaemonAddress::Unix("absent".into()));
            let swarm = NewSwarm { app, is_begun: false, hosts };
            (0..hosts).filter(|number| swarm.role(*number) == "manager").count()
        };
        assert_eq!([1, 2, 3, 4, 9].map(managers), [1, 1, 3, 3, 3]);
    }
}
