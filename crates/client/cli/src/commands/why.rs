//! `why`: prints the managers' explanation of an object, or all problems of the swarm. It adds what only single hosts report.

mod hosts;

use serde_json::Value;
use skep_explain::FULL_DISK;
use skep_own_api::deploy::DeployState;
use skep_own_api::why::{Explained, Explanation};
use skep_types::reason::Reason;

use super::entry;
use super::stack::managed::{DeployAnswer, ManagedDeploy};
use crate::app::{App, Failure};
use crate::client::{Client, ClientError, escape};
use crate::grammar::{Arity, Command, Matches};
use crate::output::human::ago_text;
use crate::output::time::now;
use crate::output::{REPORT_FORMAT, begin_report, print, print_json};

/// `why`.
pub(super) const WHY: Command = Command::new(
    "why",
    "[OPTIONS] [SERVICE|TASK|STACK|NODE|HOSTNAME]",
    "Explain why a service or task is not running, or list all current problems",
    Arity::AtMost(1),
    &[REPORT_FORMAT],
    |a, m| Box::pin(why(a, m)),
)
.with_examples(&["why", "why web", "why shop.example.com", "why 0w2wz4cpsnbs"]);

/// Returns the warning of a node about its full disk.
pub fn full_disk(info: &Value) -> Option<String> {
    let mut warnings = info["Warnings"].as_array().into_iter().flatten().filter_map(Value::as_str);
    let warning = warnings.find(|warning| warning.starts_with(FULL_DISK))?;
    Some(format!("{}: {}", info["Name"].as_str().unwrap_or_default(), warning.trim_start_matches("WARNING: ")))
}

async fn why(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let is_json = begin_report(matches)?;
    let client = app.client().await?;
    match explain(app, client, matches.args().first()).await {
        Ok(explanation) if is_json => print_json(&explanation).map(|()| 0),
        Ok(explanation) => print(&skep_explain::text(&explanation, now())).map(|()| 0),
        Err(failure) => hosts::print_without_leader(client).await.and(Err(failure)),
    }
}

async fn explain(app: &App, client: &Client, target: Option<&String>) -> Result<Explanation, Failure> {
    let path = target.map_or_else(|| "/skep/v1/why".to_owned(), |target| format!("/skep/v1/why/{}", escape(target)));
    let mut whole: Explanation = match (client.get_as(&path).await, target) {
        (Err(ClientError::Refused { reason: Some(Reason::NoSuchCall), .. }), _) => {
            return Err(Failure::new("this daemon has no such explanation: use a manager with this release of Skep"));
        }
        (Err(ClientError::Refused { status: 404, .. }), Some(name)) => of_host_name(app, client, name).await?,
        (answer, _) => answer?,
    };
    let standstill = hosts::standstill(client).await?;
    if whole.kind == Explained::Swarm {
        let starting: Vec<_> = whole.parts.iter().flat_map(|part| part.starting.clone()).collect();
        whole.notes.extend(hosts::failed_probe(app, &starting).await);
        let (of_entry, without_authority) = entry::all_warnings(app).await;
        whole.notes.extend(of_entry.lines().map(str::to_owned).chain(standstill));
        if !whole.notes.is_empty() {
            whole.lines.clear();
        }
        whole.notes.extend(hosts::full_disks(app, &whole.starting).await);
        // This is no problem if another proxy has the certificates.
        whole.notes.extend(without_authority);
        return Ok(whole);
    }
    if whole.kind == Explained::Stack {
        whole.lines = [deploy(app, &whole.name).await?, whole.lines].concat();
    }
    add_notes(app, &mut whole).await;
    for part in &mut whole.parts {
        add_notes(app, part).await;
    }
    whole.notes.extend(standstill);
    Ok(whole)
}

/// Adds what the nodes of the starting tasks and the entries report.
async fn add_notes(app: &App, explanation: &mut Explanation) {
    explanation.notes.extend(hosts::failed_probe(app, &explanation.starting).await);
    explanation.notes.extend(hosts::full_disks(app, &explanation.starting).await);
    if explanation.has_host_names {
        explanation.notes.extend(entry::problems_of(app, &explanation.name).await.lines().map(str::to_owned));
    }
}

/// Explains the services that answer for a host name.
async fn of_host_name(app: &App, client: &Client, name: &str) -> Result<Explanation, Failure> {
    let mut parts = Vec::new();
    for service in std::collections::BTreeSet::from_iter(entry::services_of_host(app, name).await?) {
        parts.push(client.get_as(&format!("/skep/v1/why/{}", escape(&service))).await?);
    }
    if parts.is_empty() {
        return Err(Failure::new(format!("no such task or service: {name}. No stack, node or host name has this name either")));
    }
    Ok(Explanation { kind: Explained::HostName, name: name.to_owned(), parts, ..Explanation::default() })
}

/// Describes the latest deploy of a stack.
async fn deploy(app: &App, stack: &str) -> Result<Vec<String>, Failure> {
    let DeployAnswer::Found(deploy) = ManagedDeploy::of(app, stack).await?.latest().await? else { return Ok(Vec::new()) };
    let state = match deploy.state {
        DeployState::Running => "is in progress",
        DeployState::Succeeded => "has made all its changes",
        DeployState::Reverting => "is being taken back",
        DeployState::Failed => "has failed",
    };
    let first = format!("The latest deploy of {stack} began {}, and {state}.", ago_text(&deploy.started_at).to_lowercase());
    Ok([first].into_iter().chain(skep_explain::deploy::summary(&deploy).iter().map(|line| format!("  {line}"))).collect())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::full_disk;

    #[test]
    fn full_disk_is_found_among_the_warnings() {
        let info = json!({"Name": "w1", "Warnings": ["WARNING: other", "WARNING: The disk of /data is full"]});
        assert_eq!(full_disk(&info).as_deref(), Some("w1: The disk of /data is full"));
        assert_eq!(full_disk(&json!({"Warnings": null})), None);
    }
}
