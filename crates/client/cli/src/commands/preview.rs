//! `preview ls` and `preview rm`: the stacks that `up --preview` has deployed, with their addresses and their end.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use skep_units::date::{Moment, parse, span};

use super::FORMAT;
use super::stack::plan::{EXPIRES, NAMESPACE};
use super::up::address::{self, add_traefik_hosts, addresses};
use super::up::down;
use crate::app::{App, Failure};
use crate::client::query;
use crate::grammar::{Arity, Command, Matches};
use crate::options::filter;
use crate::output::list::{Column, List};
use crate::output::natural;
use crate::output::time::now;

const COLUMNS: &[Column] = &[("Name", "PREVIEW"), ("URL", "URL"), ("Created", "CREATED"), ("Ends", "ENDS")];
const TABLE: &str = "{{.Name}}\t{{.URL}}\t{{.Created}}\t{{.Ends}}";

/// The command group.
pub(super) const GROUP: Command = Command::group(
    "preview",
    "Manage previews, which `skep up --preview` deploys",
    &[
        Command::new(
            "ls",
            "[OPTIONS]",
            "List previews with their address and their end",
            Arity::None,
            &[FORMAT, "-q --quiet bool Only display names"],
            |a, m| Box::pin(ls(a, m)),
        )
        .alias(&["list"])
        .with_examples(&["preview ls"]),
        Command::new("rm", "PREVIEW [PREVIEW...]", "Remove previews with their volumes", Arity::AtLeast(1), &[], |a, m| {
            Box::pin(rm(a, m))
        })
        .alias(&["remove"])
        .with_examples(&["preview rm shop-pr-42"]),
    ],
);

async fn rm(app: &App, matches: &Matches) -> Result<u8, Failure> {
    for name in matches.args() {
        let services = address::services(app.client().await?, name).await?;
        if !services.iter().any(|service| service["Spec"]["Labels"][EXPIRES].is_string()) {
            return Err(Failure::new(format!(
                "no such preview: {name}: see `{} preview ls`. Nothing was removed",
                app.program
            )));
        }
    }
    for name in matches.args() {
        down::remove_preview(app, name).await?;
    }
    Ok(0)
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Returns a row for each stack whose services have an end. `node` is the address of a node.
fn rows(services: &[Value], node: &str, now: Moment) -> Vec<Value> {
    let mut stacks: BTreeMap<&str, Vec<Value>> = BTreeMap::new();
    for service in services {
        let stack = text(&service["Spec"]["Labels"][NAMESPACE]);
        if !stack.is_empty() {
            stacks.entry(stack).or_default().push(service.clone());
        }
    }
    let row = |(stack, services): (&str, Vec<Value>)| {
        // The managers remove the services together, at the latest of their times.
        let end = services.iter().filter_map(|service| parse(text(&service["Spec"]["Labels"][EXPIRES]))).max().unwrap_or(now);
        let created = services.iter().filter_map(|service| parse(text(&service["CreatedAt"]))).min().unwrap_or(now);
        let ends = if end > now { format!("in {}", span(end - now).to_lowercase()) } else { "within minutes".to_owned() };
        let all = addresses(&services, node);
        let url = all.first().map(|address| address.url.clone()).unwrap_or_default();
        json!({"Name": stack, "URL": url, "Created": format!("{} ago", span(now - created)), "Ends": ends})
    };
    let mut rows: Vec<Value> = stacks.into_iter().map(row).collect();
    rows.sort_by(|a, b| natural::compare(text(&a["Name"]), text(&b["Name"])));
    rows
}

async fn ls(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let client = app.client().await?;
    let mut services = client.call("GET", &query("/services", &[("filters", &filter("label", &[EXPIRES]))]), None).await?;
    if let Some(services) = services.as_array_mut() {
        add_traefik_hosts(app, services).await;
    }
    let info = client.call("GET", "/info", None).await?;
    // The end was calculated with the clock of a manager.
    let now = parse(text(&info["SystemTime"])).unwrap_or_else(now);
    let rows = rows(services.as_array().map(Vec::as_slice).unwrap_or_default(), text(&info["Swarm"]["NodeAddr"]), now);
    let quiet = matches.on("quiet");
    List { table: TABLE, quiet: "{{.Name}}", columns: COLUMNS, rows }.show(matches.text_or_empty("format"), quiet)?;
    Ok(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn previews_are_listed_with_address_and_end() {
        let service = |stack: &str, created: &str, ends: &str, host: Value| json!({"CreatedAt": created, "Spec": {"Name": "web", "Labels": {NAMESPACE: stack, EXPIRES: ends, "skep.host": host}}});
        let (first, second) = ("1970-01-01T00:00:00Z", "1970-01-03T00:00:00Z");
        let services = [
            service("shop-pr-10", first, second, Value::Null),
            service("shop-pr-10", second, "1970-01-05T00:00:00Z", json!("pr-10.a.test")),
            service("shop-pr-2", first, second, Value::Null),
        ];
        let day = 86_400_000_000_000;
        let shown = |row: &Value| ["Name", "URL", "Created", "Ends"].map(|field| text(&row[field]).to_owned()).join(" | ");
        let rows: Vec<String> = rows(&services, "10.0.0.1", 2 * day).iter().map(shown).collect();
        assert_eq!(
            rows,
            ["shop-pr-2 |  | 2 days ago | within minutes", "shop-pr-10 | https://pr-10.a.test | 2 days ago | in 2 days"]
        );
    }
}
