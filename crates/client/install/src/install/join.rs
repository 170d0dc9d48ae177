//! `install --join`: joins a swarm after the installation.

use std::collections::BTreeSet;
use std::io::Read;
use std::net::IpAddr;

use serde_json::{Value, json};
use skep_cli::app::Failure;
use skep_cli::client::Client;
use skep_cli::grammar::Matches;
use skep_cli::options::read_text;
use skep_cli::output::human::cause;
use skep_units::hostport::with_port;

use super::Changes;

/// Port of managers.
const PORT: u16 = 2377;
/// Max length of a token file in bytes. A token has about 85.
const MAX_TOKEN: u64 = 4096;

/// A swarm to join.
#[derive(Debug)]
pub(super) struct Join {
    /// Address of a manager, with its port.
    manager: String,
    token: String,
}

impl Join {
    /// Reads the options. The token comes from a file because other users can see arguments.
    pub(super) fn read(matches: &Matches) -> Result<Option<Self>, Failure> {
        let (manager, file) = match (matches.text("join"), matches.text("token-file")) {
            (None, None) => return Ok(None),
            (Some(manager), Some(file)) => (manager, file),
            _ => return Err(Failure::new("--join and --token-file must be used together")),
        };
        let read = match file {
            "-" => read_text(std::io::stdin().take(MAX_TOKEN)),
            _ => std::fs::File::open(file).and_then(|file| read_text(file.take(MAX_TOKEN))),
        };
        let token = read.map_err(|e| Failure::new(format!("read the join token from {file}: {}", cause(&e))))?;
        let token = token.trim().to_owned();
        if !token.starts_with("SWMTKN-") {
            let help = "run 'skep swarm join-token -q worker' on a manager to get one";
            return Err(Failure::new(format!("{file} contains no join token: {help}")));
        }
        Ok(Some(Self { manager: with_port(manager, PORT), token }))
    }

    /// Joins the swarm, unless this node is a member already.
    pub(super) async fn run(&self, client: &Client, changes: &mut Changes) -> Result<(), Failure> {
        let info = client.call("GET", "/info", None).await?;
        if info["Swarm"]["LocalNodeState"] != "inactive" {
            return self.check_membership(&info["Swarm"]).await;
        }
        let body = json!({"ListenAddr": format!("0.0.0.0:{PORT}"), "RemoteAddrs": [self.manager], "JoinToken": self.token});
        let joined = client.call("POST", "/swarm/join", Some(&body)).await.map_err(Failure::from);
        joined.map_err(|e| Failure::new(format!("join the swarm of {}: {}", self.manager, e.message)))?;
        changes.add(&format!("Joined the swarm of {}", self.manager))
    }

    /// Fails if this node is in another swarm.
    async fn check_membership(&self, swarm: &Value) -> Result<(), Failure> {
        let managers = addresses(swarm);
        let found = tokio::net::lookup_host(&self.manager).await.map(|all| all.map(|a| a.ip()).collect::<Vec<_>>());
        if found.unwrap_or_default().iter().any(|address| managers.contains(address)) {
            return Ok(());
        }
        let managers: Vec<String> = managers.iter().map(IpAddr::to_string).collect();
        Err(Failure::new(format!(
            "join the swarm of {}: this node is already in a swarm with the managers {}: run 'skep swarm leave' first",
            self.manager,
            managers.join(", ")
        )))
    }
}

/// Returns the addresses of the known managers.
fn addresses(swarm: &Value) -> BTreeSet<IpAddr> {
    let managers = swarm["RemoteManagers"].as_array().into_iter().flatten();
    let socket = |manager: &Value| manager["Addr"].as_str()?.parse::<std::net::SocketAddr>().ok();
    managers.filter_map(socket).map(|address| address.ip()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn node_of_another_swarm_is_rejected() {
        let swarm =
            json!({"RemoteManagers": [{"NodeID": "a", "Addr": "10.0.0.1:2377"}, {"NodeID": "b", "Addr": "[fd00::1]:2377"}]});
        let join = |manager: &str| Join { manager: with_port(manager, PORT), token: String::new() };
        assert_eq!(join("10.0.0.1:9").check_membership(&swarm).await, Ok(()));
        assert_eq!(join("fd00::1").check_membership(&swarm).await, Ok(()));
        let error = join("10.0.0.2").check_membership(&swarm).await.unwrap_err().message;
        assert!(error.contains("10.0.0.1, fd00::1: run 'skep swarm leave' first"), "{error}");
    }
}
