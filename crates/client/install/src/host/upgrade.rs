//! `host upgrade`: installs this release on all hosts, one after the other. Each host must work before the next one is
//! upgraded. Otherwise its previous binary is restored, and the upgrade stops.

use std::cell::Cell;
use std::time::{Duration, Instant};

use serde_json::Value;
use skep_cli::app::{App, Failure};
use skep_cli::commands::node::volumes::{Policy, may_drain};
use skep_cli::grammar::Matches;
use skep_cli::output::{print, warn};
use skep_types::migrations::{is_outdated_version, outdated_notice};
use skep_units::text::printable;

use super::dry_run::dry_run;
use super::member::{self, Members};
use super::program::ServerBinary;
use super::reboot::reboot;
use super::session::SshSession;
use super::{finish_steps, text, wait_until};
use crate::release::{FormerDaemon, refuse_downgrade};

/// Time limit for a host to become healthy after its daemon has restarted. A manager with a large swarm reads its state first.
const GATE_LIMIT: Duration = Duration::from_secs(60);
/// Keeps the previous binary. The link costs no space.
const KEEP: &str = "ln -f \"$(command -v skep)\" \"$dir/skep.before\"\n";
/// Refuses another release: the checks before the upgrade know only which releases work beside this one.
const SAME_RELEASE: &str = concat!(
    "release=",
    env!("CARGO_PKG_VERSION"),
    r#"
if ! "$new" --version | grep -qF "skep version $release,"; then
    echo "the package is not Skep $release: use the client of its release" >&2
    exit 1
fi
"#
);
/// Prints commit and time of the installed binary.
const INSTALLED_BUILD: &str =
    "skep -H unix:///run/skep/docker.sock version --format '{{.Client.GitCommit}} {{.Client.BuildTime}}'";
/// Removes the previous binary.
const DISCARD: &str = "rm -f /usr/local/bin/skep.before";
/// Installs the previous binary again and prints `restored`. Prints nothing if the new one was not installed. Without the version of its
/// log, a manager makes a new backup at the next attempt.
const RESTORE: &str = "cd /usr/local/bin
[ -e skep.before ] || exit 0
./skep.before install < /dev/null > /dev/null && rm skep.before || exit 1
root=$(./skep -H unix:///run/skep/docker.sock info --format '{{.DockerRootDir}}') && rm -f \"$root/swarm/raft/version\"
echo restored
";

/// Returns the nodes to upgrade in order: workers, then managers, the leader last, so that the leader changes only once.
pub(super) fn order(nodes: &[Value]) -> Vec<&Value> {
    let rank = |node: &Value| match &node["ManagerStatus"] {
        Value::Null => 0,
        manager if manager["Leader"] == true => 2,
        _ => 1,
    };
    let mut sorted: Vec<&Value> = nodes.iter().collect();
    sorted.sort_by_key(|node| rank(node));
    sorted
}

/// True if the node's processor runs a binary for this architecture.
fn has_architecture(node: &Value, machine: &str) -> bool {
    node["Description"]["Platform"]["Architecture"] == machine
}

/// Returns the reason why the upgrade cannot begin or continue with a node: the swarm would lose its quorum.
pub(super) fn quorum_risk(nodes: &[Value], next: &Value) -> Option<String> {
    let votes = |node: &Value| !node["ManagerStatus"].is_null() && node["Spec"]["Role"] != "observer";
    let managers: Vec<&Value> = nodes.iter().filter(|node| votes(node)).collect();
    let down = managers.iter().filter(|n| n["ManagerStatus"]["Reachability"] != "reachable");
    let down: Vec<&str> = down.map(|n| member::name(n)).collect();
    if !votes(next) || managers.len() < 3 || managers.len().saturating_sub(down.len() + 1) * 2 > managers.len() {
        return None;
    }
    Some(format!("the swarm would lose its quorum, because these managers are unreachable: {}", down.join(", ")))
}

/// Returns a running node that would have to work beside this version, but cannot. Workers are upgraded first, so the chosen ones may skip a
/// release.
fn outdated<'a>(nodes: &'a [Value], chosen: &[Value]) -> Option<&'a Value> {
    nodes.iter().find(|node| {
        let is_upgraded_first = node["ManagerStatus"].is_null() && chosen.contains(node);
        is_outdated_version(text(&node["Description"]["Engine"]["EngineVersion"]))
            && node["Status"]["State"] != "down"
            && !is_upgraded_first
    })
}

/// Returns the containers that were running before and have not ended normally since.
fn lost(before: &[Value], after: &[Value]) -> Vec<String> {
    let is_fine = |id: &Value| {
        let found = after.iter().find(|c| c["Id"] == *id);
        found.is_some_and(|c| c["State"] == "running" || text(&c["Status"]).starts_with("Exited (0)"))
    };
    let name = |container: &Value| text(&container["Names"][0]).trim_start_matches('/').to_owned();
    before.iter().filter(|c| !is_fine(&c["Id"])).map(name).collect()
}

/// Returns the nodes with these names, or all. `machine` is the architecture of the new binary. Fails if the upgrade must not begin.
pub(super) fn select(nodes: &[Value], names: &[String], machine: Option<&str>) -> Result<Vec<Value>, Failure> {
    let mut chosen: Vec<Value> = if names.is_empty() {
        nodes.to_vec()
    } else {
        names.iter().map(|name| member::find(nodes, name).cloned()).collect::<Result<_, String>>()?
    };
    if let Some(node) = chosen.iter().find(|n| n["Status"]["State"] != "ready") {
        let (name, state) = (member::name(node), text(&node["Status"]["State"]));
        return Err(Failure::new(format!("{name} is {state}: start it, or name the hosts to upgrade")));
    }
    for node in &chosen {
        refuse_downgrade(member::name(node), text(&node["Description"]["Engine"]["EngineVersion"]))?;
    }
    if let Some(machine) = machine {
        let others: Vec<Value> = chosen.extract_if(.., |node| !has_architecture(node, machine)).collect();
        if !others.is_empty() {
            let text = format!(
                "{}: not upgraded, because this binary is for {machine} processors: install the binary or package for their architecture there",
                Vec::from_iter(others.iter().map(member::name)).join(", ")
            );
            if !names.is_empty() {
                return Err(Failure::new(text));
            }
            warn(&text);
        }
    }
    if let Some(node) = outdated(nodes, &chosen) {
        return Err(Failure::new(format!("No host was upgraded, because {} {}", member::name(node), outdated_notice())));
    }
    Ok(chosen)
}

/// The program that a host has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Installed {
    /// The binary that the upgrade would install.
    Same,
    /// Another binary, which belongs to the package manager.
    Package,
    /// Another binary, which the upgrade can replace.
    Other,
}

impl Installed {
    pub(super) async fn read(session: &SshSession, program: Option<&ServerBinary>) -> Result<Self, String> {
        let installed = session.run("command -v skep; sha256sum < \"$(command -v skep)\" | cut -c 1-64").await?;
        let (path, digest) = installed.trim().split_once('\n').unwrap_or_default();
        Ok(if program.is_some_and(|program| program.digest() == digest) {
            Self::Same
        } else if path == "/usr/bin/skep" {
            Self::Package
        } else {
            Self::Other
        })
    }
}

pub(super) async fn upgrade(app: &App, matches: &Matches) -> Result<u8, Failure> {
    if matches.on("dry-run") {
        return dry_run(app, matches).await;
    }
    let program = ServerBinary::required(matches).await?;
    let members = Members::load(app).await?;
    let chosen = select(&members.nodes, matches.args(), Some(program.machine))?;
    let with_reboot = matches.on("reboot");
    if let Some(local) = chosen.iter().find(|node| with_reboot && members.is_local(node)) {
        // The command would end when its machine restarts.
        let text = "is this host, which cannot restart itself: name the other hosts, and run the command on another manager for this one";
        return Err(Failure::new(format!("{} {text}", member::name(local))));
    }
    let policy = Policy::of(matches)?;
    if with_reboot && !may_drain(app, policy, &chosen.iter().collect::<Vec<_>>(), true).await? {
        return Ok(1);
    }
    let stop = Cell::new(false);
    let all = async {
        for (done, node) in order(&chosen).into_iter().enumerate() {
            let name = member::name(node);
            if stop.get() {
                return Err(Failure::new(format!("Stopped before {name}: {done} of {} hosts are upgraded", chosen.len())));
            }
            let begin = Instant::now();
            let mut result = host(&members, &program, node).await;
            if with_reboot && result.is_ok() {
                let restarted = async { reboot(&members, node, members.connect(node).await?).await };
                result = restarted.await.and(result).map(|(_, backup)| ("upgraded and restarted", backup));
            }
            let (result, backup) = result.map_err(|e| Failure::new(format!("The upgrade stopped at {name}: {e}")))?;
            print(&format!("{name}: {result} ({:.1} s)\n", begin.elapsed().as_secs_f64()))?;
            if let Some(backup) = backup {
                print(&format!("  {}\n", printable(&backup)))?;
            }
        }
        Ok(())
    };
    finish_steps(&stop, all).await??;
    let behind = left_behind(&members.nodes, &chosen);
    if matches.args().is_empty() && !behind.is_empty() {
        let remedy = "repeat the command with the --package for their architecture";
        return Err(Failure::new(format!(
            "The upgrade is not complete: {} still run another version: {remedy}",
            behind.join(", ")
        )));
    }
    Ok(0)
}

/// Returns the names of the nodes that were not chosen, and lack this release.
fn left_behind<'a>(nodes: &'a [Value], chosen: &[Value]) -> Vec<&'a str> {
    let lacks_release = |node: &Value| node["Description"]["Engine"]["EngineVersion"] != env!("CARGO_PKG_VERSION");
    nodes.iter().filter(|node| !chosen.contains(node) && lacks_release(node)).map(member::name).collect()
}

/// Upgrades one host. Returns the result, and a sentence about the backup that a manager has made.
async fn host(members: &Members<'_>, program: &ServerBinary, node: &Value) -> Result<(&'static str, Option<String>), String> {
    let nodes = members.client.call("GET", "/nodes", None).await.map_err(|e| e.to_string())?;
    if let Some(risk) = quorum_risk(nodes.as_array().map(Vec::as_slice).unwrap_or_default(), node) {
        return Err(risk);
    }
    let session = members.connect(node).await?;
    match Installed::read(&session, Some(program)).await? {
        Installed::Same => return Ok(("is up to date", None)),
        Installed::Package => return Err("Skep is from a package there: upgrade the package instead".to_owned()),
        Installed::Other => {}
    }
    let before = containers(&session, "/containers/json").await?;
    let former = FormerDaemon::read(&session.client()).await?;
    // An interrupted upgrade may have left an older binary.
    session.run(DISCARD).await?;
    let result = match program.install(&session, &[SAME_RELEASE, KEEP].concat()).await {
        Ok(()) => gate(members, node, &session, &before).await,
        failed => failed,
    };
    let Err(cause) = result else {
        session.run(DISCARD).await?;
        return Ok(("upgraded", former.backup(&session.client()).await?));
    };
    // The connection may be the cause.
    drop(session);
    let restored = match members.connect(node).await {
        Ok(session) => session.run(RESTORE).await,
        Err(e) => Err(e),
    };
    Err(format!("{cause}; {}", restoration(restored)))
}

/// Describes the state of a host after a failed upgrade, from the result of [`RESTORE`].
fn restoration(result: Result<String, String>) -> String {
    match result {
        Ok(output) if output.trim() == "restored" => "the previous version runs there again".to_owned(),
        // A binary that cannot run on the host was not installed.
        Ok(_) => "the host is unchanged".to_owned(),
        Err(e) => format!(
            "the previous version could not be restored: {e}. If /usr/local/bin/skep.before exists on the host, run there: \
             /usr/local/bin/skep.before install"
        ),
    }
}

async fn containers(session: &SshSession, path: &str) -> Result<Vec<Value>, String> {
    let all = session.client().call("GET", path, None).await.map_err(|e| e.to_string())?;
    Ok(all.as_array().cloned().unwrap_or_default())
}

/// Waits until the host is healthy with the new version.
async fn gate(members: &Members<'_>, node: &Value, session: &SshSession, before: &[Value]) -> Result<(), String> {
    let is_healthy = async || {
        let version = session.client().call("GET", "/version", None).await.map_err(|e| e.to_string())?;
        let running = format!("{} {}", text(&version["GitCommit"]), text(&version["BuildTime"]));
        if running.trim() != session.run(INSTALLED_BUILD).await?.trim() {
            return Err("the daemon still runs the previous version".to_owned());
        }
        let current = members.refresh(node).await?;
        let manager = &current["ManagerStatus"];
        if current["Status"]["State"] != "ready" || !manager.is_null() && manager["Reachability"] != "reachable" {
            return Err("the node does not become ready".to_owned());
        }
        // Managers need a moment to notice a node that is down, but this connection needs the node's new session.
        let remote = members.app.at_node(text(&node["ID"]));
        remote.unversioned().ping().await.map_err(|e| format!("the managers cannot reach the node: {e}"))?;
        let lost = lost(before, &containers(session, "/containers/json?all=1").await?);
        if lost.is_empty() { Ok(()) } else { Err(format!("containers have ended: {}", lost.join(", "))) }
    };
    wait_until(GATE_LIMIT, is_healthy).await
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn manager(name: &str, reachable: &str, leader: bool) -> Value {
        json!({"Description": {"Hostname": name}, "ManagerStatus": {"Reachability": reachable, "Leader": leader}})
    }

    fn worker(name: &str) -> Value {
        json!({"Description": {"Hostname": name}})
    }

    #[test]
    #[cfg(unix)]
    fn package_of_another_release_is_refused() {
        let accepts = |release: &str| {
            let script = format!("program() {{ echo 'skep version {release}, build 1'; }}; new=program\n{SAME_RELEASE}");
            std::process::Command::new("sh").args(["-c", &script]).output().expect("a shell").status.success()
        };
        assert_eq!(
            [env!("CARGO_PKG_VERSION"), "0.2.0", concat!(env!("CARGO_PKG_VERSION"), "1")].map(accepts),
            [true, false, false]
        );
    }

    #[test]
    fn hosts_of_another_architecture_are_left_behind_until_they_have_the_release() {
        let node = |name: &str, machine: &str, version: &str| {
            let description =
                json!({"Hostname": name, "Platform": {"Architecture": machine}, "Engine": {"EngineVersion": version}});
            json!({"Description": description, "Status": {"State": "ready"}})
        };
        let previous = skep_types::migrations::PREVIOUS.version;
        let nodes =
            [node("a", "x86_64", previous), node("b", "aarch64", previous), node("c", "aarch64", env!("CARGO_PKG_VERSION"))];
        assert_eq!(left_behind(&nodes, &select(&nodes, &[], Some("x86_64")).unwrap()), ["b"]);
    }

    #[test]
    fn workers_are_first_and_the_leader_is_last() {
        let nodes = [manager("a", "reachable", true), manager("b", "reachable", false), worker("c"), worker("d")];
        let names: Vec<&str> = order(&nodes).into_iter().map(member::name).collect();
        assert_eq!(names, ["c", "d", "b", "a"]);
    }

    #[test]
    fn only_chosen_workers_may_skip_a_release() {
        let with = |mut node: Value, version: &str| {
            node["Description"]["Engine"] = json!({"EngineVersion": version});
            node
        };
        let mut nodes =
            [with(manager("a", "reachable", true), skep_types::migrations::PREVIOUS.version), with(worker("b"), "0.1.0")];
        assert_eq!(outdated(&nodes, &nodes), None);
        assert_eq!(outdated(&nodes, &nodes[..1]), Some(&nodes[1]));
        nodes[1]["Status"] = json!({"State": "down"});
        assert_eq!(outdated(&nodes, &nodes[..1]), None);
        nodes[0] = with(manager("a", "reachable", true), "0.1.0");
        assert_eq!(outdated(&nodes, &nodes), Some(&nodes[0]));
    }

    #[test]
    fn managers_restart_only_with_a_quorum_to_spare() {
        let mut nodes =
            vec![manager("a", "reachable", true), manager("b", "reachable", false), manager("c", "reachable", false)];
        assert_eq!(quorum_risk(&nodes, &nodes[1]), None);
        nodes[2] = manager("c", "unreachable", false);
        assert!(quorum_risk(&nodes, &nodes[1]).unwrap().contains("unreachable: c"));
        assert_eq!(quorum_risk(&nodes, &worker("d")), None);
        // Smaller swarms cannot lose a manager.
        assert_eq!(quorum_risk(&nodes[..1], &nodes[0]), None);
    }

    #[test]
    fn host_is_unchanged_only_if_it_says_so() {
        assert!(restoration(Ok("restored\n".to_owned())).contains("previous version runs"));
        assert!(restoration(Ok(String::new())).contains("unchanged"));
        let lost = restoration(Err("ssh: the connection was closed".to_owned()));
        assert!(lost.contains("connection was closed") && lost.contains("skep.before install"), "{lost}");
    }

    #[test]
    fn containers_that_ended_normally_are_not_lost() {
        let container = |id: &str, state: &str, status: &str| json!({"Id": id, "Names": [format!("/{id}")], "State": state, "Status": status});
        let before = ["a", "b", "c", "d"].map(|id| container(id, "running", "Up 1 hour"));
        let after = [
            container("a", "running", "Up 1 hour"),
            container("b", "exited", "Exited (0) 1 second ago"),
            container("c", "exited", "Exited (137) 1 second ago"),
        ];
        assert_eq!(lost(&before, &after), ["c", "d"]);
    }
}
