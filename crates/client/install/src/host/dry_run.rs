//! `host upgrade --dry-run`: shows the hosts that an upgrade would change, and the labels that this version does not accept.
//! The daemons still run the previous release, so only its calls are used.

use futures_util::stream::{self, StreamExt};
use serde_json::Value;
use skep_cli::app::{App, Failure};
use skep_cli::grammar::Matches;
use skep_cli::output::print;
use skep_explain::upgrade::{StoredLabels, report};
use skep_units::text::printable;

use super::member::{self, Members};
use super::program::ServerBinary;
use super::text;
use super::upgrade::{Installed, order, quorum_risk, select};

/// Max hosts that are connected at the same time, as in `host add`.
const PARALLEL: usize = 16;

pub(super) async fn dry_run(app: &App, matches: &Matches) -> Result<u8, Failure> {
    if matches.on("reboot") {
        return Err(Failure::new("--dry-run does not check restarts of machines: run it without --reboot"));
    }
    // On macOS and Windows, the report needs no package.
    let program = ServerBinary::chosen(matches).await?;
    let members = Members::load(app).await?;
    matches.args().iter().try_for_each(|name| member::find(&members.nodes, name).map(drop))?;
    let chosen = select(&members.nodes, matches.args(), program.as_ref().map(|program| program.machine));
    // The hosts and the labels matter also if the upgrade cannot begin yet.
    if let Some(listed) = chosen.as_ref().ok().or(matches.args().is_empty().then_some(&members.nodes)) {
        let lines = stream::iter(order(listed)).map(|node| host(&members, program.as_ref(), node));
        let lines: String = lines.buffered(PARALLEL).collect().await;
        print(&format!("Hosts, in the order of the upgrade:\n{lines}\n"))?;
    }
    let services = members.client.get_as::<Vec<Value>>("/services").await.map_err(Failure::from);
    let stored = |service: &Value| StoredLabels {
        service: service["Spec"]["Name"].as_str().unwrap_or_default().to_owned(),
        labels: skep_cli::objects::labels(&service["Spec"]["Labels"]),
        invalid: serde_json::from_value(service["InvalidLabels"].clone()).unwrap_or_default(),
    };
    let reported = services.and_then(|services| print(&report(&Vec::from_iter(services.iter().map(stored)))));
    chosen.and(reported).map(|()| 0)
}

/// Returns the line of a host. It may be upgraded in another way than over SSH, so a failed connection is only reported.
async fn host(members: &Members<'_>, program: Option<&ServerBinary>, node: &Value) -> String {
    let installed = async { Installed::read(&members.connect(node).await?, program).await };
    let version = text(&node["Description"]["Engine"]["EngineVersion"]);
    let step = match text(&node["Status"]["State"]) {
        "ready" => next_step(installed.await, version, quorum_risk(&members.nodes, node)),
        state => format!("is {state}"),
    };
    printable(&format!("  {} ({version}): {step}", member::name(node))) + "\n"
}

fn next_step(installed: Result<Installed, String>, version: &str, quorum_risk: Option<String>) -> String {
    let has_release = version == env!("CARGO_PKG_VERSION");
    match (installed, quorum_risk) {
        (_, Some(risk)) => format!("must wait: {risk}"),
        (Ok(Installed::Same), None) => "is up to date".to_owned(),
        (Ok(Installed::Other), None) if has_release => "would be upgraded to another build of its release".to_owned(),
        (Ok(Installed::Other), None) => "would be upgraded".to_owned(),
        (Ok(Installed::Package), None) if has_release => "has this release, from a package".to_owned(),
        (Ok(Installed::Package), None) => "has Skep from a package: upgrade it with the package manager".to_owned(),
        (Err(cause), None) if has_release => format!("has this release. Its build is not known: {cause}"),
        (Err(cause), None) => format!("cannot be upgraded from here: {cause}. Correct this, or upgrade it on the host"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_reachable_host_without_a_package_would_be_upgraded() {
        assert_eq!(next_step(Ok(Installed::Other), "0.3.0", None), "would be upgraded");
        assert!(next_step(Ok(Installed::Package), "0.3.0", None).contains("package manager"));
        assert_eq!(
            next_step(Err("ssh: refused".to_owned()), "0.3.0", None),
            "cannot be upgraded from here: ssh: refused. Correct this, or upgrade it on the host"
        );
        assert_eq!(next_step(Ok(Installed::Other), "0.3.0", Some("no quorum".to_owned())), "must wait: no quorum");
    }

    #[test]
    fn host_with_this_release_needs_no_upgrade() {
        for installed in [Ok(Installed::Package), Err("ssh: refused".to_owned())] {
            let step = next_step(installed, env!("CARGO_PKG_VERSION"), None);
            assert!(step.starts_with("has this release") && !step.contains("upgrade"), "{step}");
        }
    }
}
