//! Finds the address at which this client reaches the swarm socket of its manager.

use crate::app::{App, Failure};
use crate::config::context::DEFAULT;
use crate::grammar::Matches;

/// Requests the swarm sockets of the current daemon, and returns the address for a new context.
pub(super) async fn find(app: &App, matches: &Matches) -> Result<String, Failure> {
    if matches.given("from") || matches.given("docker") {
        return Err(Failure::new(
            "--swarm-host cannot be combined with --from or --docker: select the manager with --context or -H",
        ));
    }
    let current = app.unversioned().host();
    let fail = |cause: &str| Failure::new(format!("find the swarm socket of {current}: {cause}"));
    let is_tcp = current.starts_with("tcp://");
    if is_tcp && app.context == DEFAULT {
        return Err(fail(
            "certificates are only copied from a context. Create one for the manager, and select it with --context",
        ));
    }
    let info = app.client().await?.call("GET", "/info", None).await?;
    let mut sockets = info["SkepSwarmHosts"].as_array().into_iter().flatten().filter_map(|socket| socket.as_str());
    sockets.find_map(|socket| seen_from(&current, socket)).ok_or_else(|| {
        let example = if is_tcp { "tcp://0.0.0.0:3376" } else { "unix:///run/skep/swarm.sock" };
        fail(&format!("the daemon has none for this kind of connection. Start it with --swarm-host {example}"))
    })
}

/// Returns the address of a daemon's `socket` for a client that reaches this daemon at `current`.
fn seen_from(current: &str, socket: &str) -> Option<String> {
    match (current.split_once("://")?, socket.split_once("://")?) {
        (("unix", _), ("unix", _)) => Some(socket.to_owned()),
        (("ssh", login), ("unix", path)) => Some(format!("ssh://{}{path}", login.split('/').next()?)),
        // The daemon's certificate is valid for the name that the client already uses.
        (("tcp", known), ("tcp", bound)) => Some(format!("tcp://{}:{}", known.rsplit_once(':')?.0, bound.rsplit_once(':')?.1)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn swarm_socket_is_reached_like_its_daemon() {
        let (unix, tcp) = ("unix:///run/swarm.sock", "tcp://[::]:3376");
        for (current, socket, expected) in [
            ("unix:///run/own.sock", unix, Some(unix)),
            ("ssh://me@far:22", unix, Some("ssh://me@far:22/run/swarm.sock")),
            ("ssh://far/run/own.sock", unix, Some("ssh://far/run/swarm.sock")),
            ("tcp://[fd00::1]:2376", tcp, Some("tcp://[fd00::1]:3376")),
            ("tcp://far:2376", unix, None),
            ("unix:///run/own.sock", tcp, None),
        ] {
            assert_eq!(seen_from(current, socket).as_deref(), expected, "{current}");
        }
    }
}
