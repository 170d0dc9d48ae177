//! `host upgrade --reboot`: restarts machines one after the other, for example for a new kernel. Their tasks move first. Those with
//! volumes on the machine wait for it.

use std::time::{Duration, Instant};

use serde_json::{Value, json};
use skep_cli::commands::node::{DRAIN, set_field};
use skep_cli::output::warn;

use super::member::{self, Members};
use super::remove::{await_empty, change};
use super::session::SshSession;
use super::wait_until;

/// Time limit for a machine to restart. The self-tests of servers take minutes.
const BOOT_LIMIT: Duration = Duration::from_secs(900);
/// Time limit of one attempt to connect to a machine that restarts. Logins take half a minute if the machine waits for a name server.
const CONNECT_LIMIT: Duration = Duration::from_secs(90);
/// Time for which a restarted node must stay ready before the next one is restarted.
const PROBATION: Duration = Duration::from_secs(30);
/// Interval between two checks during that time.
const CHECK: Duration = Duration::from_secs(1);
const BOOT_ID: &str = "cat /proc/sys/kernel/random/boot_id";
/// Restarts the machine after this connection has ended.
const REBOOT: &str =
    "if [ -d /run/systemd/system ]; then systemctl reboot --no-block; else (sleep 1; reboot) > /dev/null 2>&1 & fi";

/// Moves the tasks of a node elsewhere, restarts its machine, and lets the node take tasks again.
pub(super) async fn reboot(members: &Members<'_>, node: &Value, session: SshSession) -> Result<(), String> {
    let before = session.run(BOOT_ID).await?;
    let spec = members.refresh(node).await?["Spec"].take();
    drain(members, node).await?;
    await_empty(members, node).await?;
    // The connection can end before the answer arrives. The ID of the boot shows the result.
    let _ = session.run(REBOOT).await;
    drop(session);
    warn(&format!("{}: drained. Waiting up to {} minutes for its restart", member::name(node), BOOT_LIMIT.as_secs() / 60));
    let restarted = wait_until(BOOT_LIMIT, async || {
        let attempt = async { members.connect(node).await?.run(BOOT_ID).await };
        let now = tokio::time::timeout(CONNECT_LIMIT, attempt).await.map_err(|_| "no connection in time".to_owned())??;
        if now == before { Err("it has not restarted".to_owned()) } else { is_ready(members, node).await }
    });
    restarted
        .await
        .map_err(|e| format!("restart: {e}. The node is drained: 'skep node update --availability active' ends this"))?;
    let restore = |current: &mut Value| {
        current["Availability"] = spec["Availability"].clone();
        set_drain_label(current, spec["Labels"][DRAIN].as_str());
        true
    };
    change(members, node, restore).await?;
    let begin = Instant::now();
    while begin.elapsed() < PROBATION {
        is_ready(members, node).await.map_err(|e| format!("{e} after the restart"))?;
        tokio::time::sleep(CHECK).await;
    }
    Ok(())
}

/// Drains a node and announces its return, so that tasks with volumes wait for it.
async fn drain(members: &Members<'_>, node: &Value) -> Result<(), String> {
    let edit = |spec: &mut Value| {
        set_drain_label(spec, Some("return"));
        set_field(spec, "Availability", "drain");
        true
    };
    change(members, node, edit).await
}

/// Sets or removes the label that controls how a node is drained.
fn set_drain_label(spec: &mut Value, value: Option<&str>) {
    if !spec["Labels"].is_object() {
        spec["Labels"] = json!({});
    }
    let Some(labels) = spec["Labels"].as_object_mut() else { return };
    match value {
        Some(value) => drop(labels.insert(DRAIN.to_owned(), value.into())),
        None => drop(labels.remove(DRAIN)),
    }
}

/// Fails unless the managers reach the node and, if it is a manager, count it.
async fn is_ready(members: &Members<'_>, node: &Value) -> Result<(), String> {
    let current = members.refresh(node).await?;
    let manager = &current["ManagerStatus"];
    if current["Status"]["State"] == "ready" && (manager.is_null() || manager["Reachability"] == "reachable") {
        return Ok(());
    }
    Err("the node is not ready".to_owned())
}
