//! `stack history` and `stack rollback`: earlier deploys of a stack and how to restore them. The managers record them for
//! deploys of any client.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value, json};

use super::plan::{self, Current, EXPIRES};
use super::{deploy, fetch};
use crate::app::{App, Failure};
use crate::client::{Client, ClientError, escape};
use crate::grammar::Matches;
use crate::output::human::ago_text;
use crate::output::list::{self, List};
use crate::output::{print, warn};

/// A deploy, with the state of the stack after it.
#[derive(Debug, Clone, PartialEq)]
struct Deploy {
    /// Identifies the deploy as long as it is listed.
    id: String,
    /// Position, counted from the oldest deploy that is known. It becomes smaller when that one leaves the list.
    number: u64,
    created: String,
    /// Names of the services that the deploy changed.
    changed: Vec<String>,
    /// Specs of the services by name. Null if the service existed, but its spec is no longer known.
    services: Map<String, Value>,
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Returns the changes of a stack's services as the daemon lists them, or an empty list if the stack does not exist.
async fn changes(client: &Client, stack: &str) -> Result<Vec<Value>, ClientError> {
    match client.call("GET", &format!("/skep/v1/stacks/{}/history", escape(stack)), None).await {
        Ok(Value::Array(deploys)) => Ok(deploys),
        Ok(_) | Err(ClientError::Refused { status: 404, .. }) => Ok(Vec::new()),
        Err(e) => Err(e),
    }
}

/// Computes the state after each deploy. Both lists begin with the newest deploy.
fn deploys(listed: &[Value]) -> Vec<Deploy> {
    let services = |deploy: &Value| deploy["Services"].as_array().cloned().unwrap_or_default();
    let mut state = Map::new();
    // The first known change shows whether the service existed before.
    for service in listed.iter().flat_map(services) {
        match text(&service["Change"]) {
            "created" => state.remove(text(&service["Name"])),
            _ => state.insert(text(&service["Name"]).to_owned(), Value::Null),
        };
    }
    let mut deploys = Vec::new();
    for deploy in listed.iter().rev() {
        let mut changed = Vec::new();
        for mut service in services(deploy) {
            let name = text(&service["Name"]).to_owned();
            match text(&service["Change"]) {
                "removed" => state.remove(&name),
                _ => state.insert(name.clone(), service["Spec"].take()),
            };
            changed.push(name);
        }
        changed.sort();
        deploys.push(Deploy {
            id: text(&deploy["ID"]).to_owned(),
            number: deploy["Number"].as_u64().unwrap_or(0),
            created: text(&deploy["Time"]).to_owned(),
            changed,
            services: state.clone(),
        });
    }
    deploys.reverse();
    deploys
}

/// Returns the deploys of a stack, newest first.
async fn known(client: &Client, stack: &str) -> Result<Vec<Deploy>, Failure> {
    skep_compose::check_name(stack)?;
    let deploys = deploys(&changes(client, stack).await?);
    match deploys.is_empty() {
        true => Err(Failure::new(format!("nothing found in stack: {stack}"))),
        false => Ok(deploys),
    }
}

/// Returns all specs in the history of a stack, in the format of services. Objects that they refer to must not be removed.
///
/// # Errors
/// Fails if the daemon cannot be reached or returns an error.
pub async fn recorded_services(client: &Client, stack: &str) -> Result<Vec<Value>, ClientError> {
    let services = |deploy: Value| deploy["Services"].as_array().cloned().unwrap_or_default();
    Ok(changes(client, stack).await?.into_iter().flat_map(services).collect())
}

fn rows(deploys: &[Deploy]) -> Vec<Value> {
    let row = |d: &Deploy| {
        json!({"ID": d.id, "Deploy": d.number.to_string(), "Created": ago_text(&d.created), "CreatedAt": d.created,
               "Services": d.services.len().to_string(), "Changed": d.changed.join(", ")})
    };
    deploys.iter().map(row).collect()
}

/// Runs `stack history`.
///
/// # Errors
/// Fails if the daemon cannot be reached or the stack does not exist.
pub async fn history(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let deploys = known(app.client().await?, matches.arg(0)).await?;
    let columns: &[list::Column] = &[
        ("Deploy", "DEPLOY"),
        ("Created", "CREATED"),
        ("CreatedAt", "CREATED AT"),
        ("Services", "SERVICES"),
        ("Changed", "CHANGED"),
        ("ID", "ID"),
    ];
    let table = "{{.Deploy}}\t{{.Created}}\t{{.Services}}\t{{.Changed}}";
    List { table, quiet: "{{.Deploy}}", columns, rows: rows(&deploys) }
        .show(matches.text_or_empty("format"), matches.on("quiet"))?;
    Ok(0)
}

/// Returns the deploy with the given number or ID, or the second newest if the text is empty.
fn select<'a>(deploys: &'a [Deploy], stack: &str, requested: &str) -> Result<&'a Deploy, Failure> {
    if requested.is_empty() {
        let none = || Failure::new(format!("stack {stack} has no deploy before the current one; see `stack history {stack}`"));
        return deploys.get(1).ok_or_else(none);
    }
    let none = || Failure::new(format!("stack {stack} has no deploy {requested:?}; see `stack history {stack}`"));
    deploys.iter().find(|d| d.id == requested || d.number.to_string() == requested).ok_or_else(none)
}

/// Returns the last deploy before one that has failed, if the newest deploys only took that one back. `rolled_back` are the services
/// whose latest update was a rollback.
fn before_failure<'a>(deploys: &'a [Deploy], rolled_back: &BTreeSet<&str>) -> Option<&'a Deploy> {
    let mut returned: BTreeSet<&str> = BTreeSet::new();
    for deploy in deploys {
        let is_return = |name: &String| rolled_back.contains(name.as_str()) && !returned.contains(name.as_str());
        if !deploy.changed.iter().all(is_return) {
            break;
        }
        returned.extend(deploy.changed.iter().map(String::as_str));
    }
    // The newest change of each of them is its return, and the one before has failed.
    let failed = |name: &&str| {
        let changes = deploys.iter().enumerate().filter(|(_, deploy)| deploy.changed.iter().any(|changed| changed == name));
        changes.map(|(position, _)| position).nth(1)
    };
    deploys.get(returned.iter().filter_map(failed).max()? + 1)
}

/// Runs `stack rollback`: restores the services of an earlier deploy. Services that were added later are kept unless
/// `--prune` is given.
///
/// # Errors
/// Fails if the deploy does not exist, or at the first update that fails.
pub async fn rollback(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let stack = matches.arg(0);
    let client = app.client().await?;
    let deploys = known(client, stack).await?;
    let current = Current { services: fetch::services(client, stack).await?, ..Current::default() };
    let is_rolled_back = |service: &&Value| text(&service["UpdateStatus"]["State"]).starts_with("rollback_");
    let rolled_back = current.services.iter().filter(is_rolled_back).map(|service| text(&service["Spec"]["Name"])).collect();
    let deploy = match before_failure(&deploys, &rolled_back) {
        Some(deploy) if matches.arg(1).is_empty() => deploy,
        _ => select(&deploys, stack, matches.arg(1))?,
    };
    print(&format!("Rolling back stack {stack} to deploy {}\n", deploy.number))?;
    if matches.on("prune") {
        let kept: BTreeSet<&str> = deploy.services.keys().map(String::as_str).collect();
        for (name, id) in plan::leftover(&kept, &current) {
            print(&format!("Removing service {name}\n"))?;
            client.call("DELETE", &format!("/services/{}", escape(&id)), None).await?;
        }
    }
    let mut services = deploy.services.clone();
    services.retain(|name, spec| {
        if spec.is_null() {
            warn(&format!("service {name} is not changed, because its settings at that time are no longer known"));
        }
        !spec.is_null()
    });
    // A rollback does not shorten a preview.
    for (name, spec) in &mut services {
        let end = plan::service(&current, name).map(|service| &service["Spec"]["Labels"][EXPIRES]);
        if let Some(end) = end.filter(|end| end.is_string()) {
            spec["Labels"][EXPIRES] = end.clone();
        }
    }
    let changed = deploy::apply_all(client, &services, &BTreeMap::new(), &current).await?;
    if !super::should_wait(matches) {
        return Ok(0);
    }
    deploy::wait(app, client, changed, matches.on("quiet")).await
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a deploy as the API lists it. Each service is given as name, change and image.
    fn listed(number: u64, services: &[[&str; 3]]) -> Value {
        let service = |[name, change, image]: &[&str; 3]| json!({"Name": name, "Change": change, "Spec": {"Image": image}});
        let services: Vec<Value> = services.iter().map(service).collect();
        json!({"ID": format!("1700{number}"), "Number": number, "Time": "2020-01-01T00:00:00Z", "Services": services})
    }

    #[test]
    fn state_after_each_deploy_follows_from_changes() {
        let all = deploys(&[
            listed(4, &[["web", "updated", "2"], ["old", "removed", "1"]]),
            listed(3, &[["db", "updated", "5"]]),
            listed(2, &[["web", "created", "1"]]),
        ]);
        let image = |deploy: &Deploy| {
            let one = |(name, spec): (&String, &Value)| format!("{name}:{}", text(&spec["Image"]));
            deploy.services.iter().map(one).collect::<Vec<_>>().join(" ")
        };
        let states: Vec<_> = all.iter().map(|d| (d.number, image(d))).collect();
        let expected = [(4, "db:5 web:2"), (3, "db:5 old: web:1"), (2, "db: old: web:1")];
        assert_eq!(states, expected.map(|(number, state)| (number, state.to_owned())));
        let row = &rows(&all)[0];
        assert_eq!((&row["Deploy"], &row["Services"], &row["Changed"]), (&json!("4"), &json!("2"), &json!("old, web")));
    }

    #[test]
    fn rollback_defaults_to_previous_deploy() {
        let all = deploys(&[5, 4, 2].map(|number| listed(number, &[])));
        assert_eq!(select(&all, "app", "").unwrap().number, 4);
        assert_eq!(select(&all, "app", "2").unwrap().number, 2);
        assert_eq!(select(&all, "app", "17005").unwrap().number, 5);
        for (few, number) in [(&all[..1], ""), (&all[..], "3"), (&all[..], "x"), (&all[..0], "1")] {
            assert!(select(few, "app", number).unwrap_err().message.contains("stack app has no deploy"));
        }
    }

    #[test]
    fn rollback_skips_a_deploy_that_was_taken_back() {
        let change =
            |number, names: &[&str]| listed(number, &names.iter().map(|name| [*name, "updated", ""]).collect::<Vec<_>>());
        let target = |all: &[Value], rolled_back: &[&str]| {
            before_failure(&deploys(all), &rolled_back.iter().copied().collect()).map(|deploy| deploy.number)
        };
        let [good, bad] = [1, 2].map(|number| change(number, &["web", "worker"]));
        assert_eq!(target(&[change(3, &["web"]), bad.clone(), good.clone()], &["web"]), Some(1));
        let both = [change(4, &["worker"]), change(3, &["web"]), bad.clone(), good.clone()];
        assert_eq!(target(&both, &["web", "worker"]), Some(1));
        assert_eq!(target(&[change(4, &["db"]), change(3, &["web"]), bad.clone(), good.clone()], &["web"]), None);
        assert_eq!(target(&[bad, good], &[]), None);
    }
}
