//! Nodes of the swarm and the connections to their hosts.

use serde_json::Value;
use skep_cli::app::{App, Failure};
use skep_cli::client::{Client, escape};

use super::session::{SocketDir, SshSession};
use super::target::Logins;
use super::text;

/// The nodes, as a manager reports them.
pub(super) struct Members<'a> {
    pub(super) app: &'a App,
    pub(super) client: &'a Client,
    pub(super) nodes: Vec<Value>,
    /// ID of the manager that the command uses.
    serving: String,
    pub(super) logins: Logins,
    sockets: SocketDir,
}

/// Returns the host name of a node.
pub(super) fn name(node: &Value) -> &str {
    text(&node["Description"]["Hostname"])
}

/// Finds a node by name, ID or address.
pub(super) fn find<'a>(nodes: &'a [Value], requested: &str) -> Result<&'a Value, String> {
    let is_match = |node: &&Value| [name(node), text(&node["ID"]), text(&node["Status"]["Addr"])].contains(&requested);
    let found: Vec<&Value> = nodes.iter().filter(is_match).collect();
    match found[..] {
        [node] => Ok(node),
        [] => Err(format!("no such node: {requested}")),
        _ => Err(format!("{} nodes are named {requested}: use the ID from 'skep node ls'", found.len())),
    }
}

impl<'a> Members<'a> {
    pub(super) async fn load(app: &'a App) -> Result<Self, Failure> {
        let client = app.client().await?;
        let nodes = client.call("GET", "/nodes", None).await?.as_array().cloned().unwrap_or_default();
        let info = client.call("GET", "/info", None).await?;
        let serving = text(&info["Swarm"]["NodeID"]).to_owned();
        Ok(Self { app, client, nodes, serving, logins: Logins::load(app), sockets: SocketDir::create()? })
    }

    /// True if this is the node of the daemon that the command uses, on this host.
    pub(super) fn is_local(&self, node: &Value) -> bool {
        cfg!(target_os = "linux") && self.app.unversioned().host().starts_with("unix://") && self.is_serving(node)
    }

    /// True for the manager that the command uses.
    pub(super) fn is_serving(&self, node: &Value) -> bool {
        node["ID"] == self.serving.as_str()
    }

    /// Connects to the host of a node as root.
    pub(super) async fn connect(&self, node: &Value) -> Result<SshSession, String> {
        #[cfg(target_os = "linux")]
        if self.is_local(node) {
            return Ok(SshSession::local());
        }
        let id = text(&node["ID"]);
        let login = self.logins.of(id, text(&node["Status"]["Addr"]))?;
        let number = self.nodes.iter().position(|n| n["ID"] == node["ID"]).unwrap_or(0);
        let mut session = SshSession::open(&login, &self.sockets, number).await?;
        if session.run("id -u").await?.trim() != "0" {
            session.use_sudo();
        }
        Ok(session)
    }

    /// Returns the current state of a node.
    pub(super) async fn refresh(&self, node: &Value) -> Result<Value, String> {
        let path = format!("/nodes/{}", escape(text(&node["ID"])));
        self.client.call("GET", &path, None).await.map_err(|e| e.to_string())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn nodes_are_found_by_name_id_and_address() {
        let node = |id: &str, name: &str, address: &str| json!({"ID": id, "Description": {"Hostname": name}, "Status": {"Addr": address}});
        let nodes = [node("1", "a", "10.0.0.1"), node("2", "b", "10.0.0.2"), node("3", "b", "10.0.0.3")];
        for (requested, id) in [("a", "1"), ("2", "2"), ("10.0.0.3", "3")] {
            assert_eq!(find(&nodes, requested).unwrap()["ID"], id);
        }
        assert!(find(&nodes, "b").unwrap_err().contains("2 nodes are named b"));
        assert_eq!(find(&nodes, "c").unwrap_err(), "no such node: c");
    }
}
