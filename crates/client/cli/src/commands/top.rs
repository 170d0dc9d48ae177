//! `top`: the services of the swarm by load, or the processes of a container, as in Docker.

use std::time::Duration;

use serde_json::{Value, json};
use skep_own_api::load::ServiceLoad;

use super::container;
use crate::app::{App, Failure};
use crate::client::{Client, ClientError, escape};
use crate::grammar::{Arity, Command, Matches};
use crate::output::human::binary_size;
use crate::output::list::{Column, List};
use crate::output::print;
use crate::response::typed;

/// Interval of the updates. Each node sends new figures every ten seconds, at different times.
const INTERVAL: Duration = Duration::from_secs(2);

const COLUMNS: &[Column] = &[
    ("ID", "ID"),
    ("Name", "SERVICE"),
    ("Replicas", "REPLICAS"),
    ("CPUPerc", "CPU %"),
    ("MemUsage", "MEM USAGE"),
    ("Connections", "CONNECTIONS"),
    ("Accepts", "NEW / S"),
    ("Busiest", "BUSIEST TASK"),
];
const TABLE: &str = "{{.Name}}\t{{.Replicas}}\t{{.CPUPerc}}\t{{.MemUsage}}\t{{.Connections}}\t{{.Accepts}}\t{{.Busiest}}";

/// `top`.
pub(super) const TOP: Command = Command::new(
    "top",
    "[OPTIONS] [SERVICE...] | CONTAINER [ps OPTIONS]",
    "Display the services of the swarm by load, or the processes of a container",
    Arity::Any,
    &["--format string Format output using 'table', 'table TEMPLATE', 'json' or a Go template for each service
    --no-stream bool Print the load of the services once"],
    |a, m| Box::pin(top(a, m)),
)
.flags_first()
.with_examples(&["top", "top web db", "top --no-stream --format json", "top my-container -o pid,args"]);

/// Returns a row of the table. Numbers that are not known yet are shown as `-`.
fn row(service: &ServiceLoad) -> Value {
    let percent = |cores: f64| format!("{:.1}%", cores * 100.0);
    let known = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
    let is_measured = service.measured > 0;
    json!({
        "ID": service.id, "Name": service.name,
        "Replicas": format!("{}/{}", service.running, service.desired),
        "CPUPerc": known(is_measured.then(|| percent(service.cpu))),
        "MemUsage": known(is_measured.then(|| binary_size(service.memory.try_into().unwrap_or(i64::MAX)))),
        "Connections": known(service.connections.map(|count| count.to_string())),
        "Accepts": known(service.accepts.map(|rate| format!("{rate:.1}"))),
        "Busiest": known(service.busiest.as_ref().map(|task| format!("{} ({})", task.name, percent(task.cpu)))),
    })
}

/// Returns the rows of the named services, or of all.
fn rows(services: &[ServiceLoad], names: &[String]) -> Result<Vec<Value>, Failure> {
    let is = |service: &ServiceLoad, name: &str| service.name == name || service.id == name;
    if let Some(name) = names.iter().find(|name| !services.iter().any(|service| is(service, name))) {
        let hint = if name.starts_with('-') { ": options must precede the names of services" } else { "" };
        return Err(Failure::new(format!("no such container or service: {name}{hint}")));
    }
    let is_shown = |service: &&ServiceLoad| names.is_empty() || names.iter().any(|name| is(service, name));
    Ok(services.iter().filter(is_shown).map(row).collect())
}

/// Returns the error for a name that is not a container of this host. `None` if it is one.
async fn missing_container(client: &Client, name: &str) -> Result<Option<ClientError>, Failure> {
    match client.call("GET", &format!("/containers/{}/json", escape(name)), None).await {
        Ok(_) => Ok(None),
        Err(e @ ClientError::Refused { status: 404, .. }) => Ok(Some(e)),
        Err(e) => Err(e.into()),
    }
}

async fn top(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let client = app.client().await?;
    let mut missing = None;
    if let Some(name) = matches.args().first() {
        missing = missing_container(client, name).await?;
        if missing.is_none() {
            if let Some(flag) = matches.all_given().next() {
                return Err(Failure::new(format!("--{flag} is only for services, and {name} is a container")));
            }
            return container::simple::top(app, matches).await;
        }
    }
    let watch = async {
        loop {
            let services = match (client.call("GET", "/skep/v1/load/services", None).await, missing.take()) {
                (Ok(services), _) => services,
                // Not a manager, or not Skep: the name can only mean a container.
                (Err(ClientError::Refused { status: 404 | 503, .. }), Some(e)) => return Err(e.into()),
                (Err(ClientError::Refused { status: 404, .. }), None) => {
                    return Err(Failure::new("this daemon does not report the load of services: it runs Docker"));
                }
                (Err(e), _) => return Err(e.into()),
            };
            let rows = rows(&typed::<Vec<_>>("the load of the services", services)?, matches.args())?;
            let list = List { table: TABLE, quiet: "{{.ID}}", columns: COLUMNS, rows };
            let text = list.render(matches.text_or_empty("format"), false)?;
            if matches.on("no-stream") {
                print(&text)?;
                return Ok(0);
            }
            print(&format!("{}{text}", container::usage::clear_screen()))?;
            tokio::time::sleep(INTERVAL).await;
        }
    };
    tokio::select! {
        done = watch => done,
        _ = tokio::signal::ctrl_c() => Ok(0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::tests::read;

    fn service(name: &str, measured: u64) -> ServiceLoad {
        let sent = json!({
            "ID": format!("id-{name}"), "Name": name, "Running": 2, "Desired": 3, "Measured": measured, "Cpu": 1.25, "Memory": 3 << 20,
            "Connections": 12, "Accepts": 0.5, "Busiest": {"ID": "x", "Name": format!("{name}.2"), "Cpu": 0.8},
        });
        typed("", sent).unwrap()
    }

    #[test]
    fn row_shows_the_load_of_a_service() {
        let expected = json!({
            "ID": "id-web", "Name": "web", "Replicas": "2/3", "CPUPerc": "125.0%", "MemUsage": "3MiB", "Connections": "12",
            "Accepts": "0.5", "Busiest": "web.2 (80.0%)",
        });
        assert_eq!(row(&service("web", 2)), expected);
        let unknown = row(&ServiceLoad { connections: None, accepts: None, busiest: None, ..service("web", 0) });
        let shown = ["CPUPerc", "MemUsage", "Connections", "Accepts", "Busiest"].map(|key| unknown[key].clone());
        assert_eq!(shown, ["-", "-", "-", "-", "-"]);
    }

    #[test]
    fn services_are_selected_by_name_or_id() {
        let all = [service("web", 1), service("db", 1)];
        let names = |wanted: &[&str]| {
            let wanted: Vec<String> = wanted.iter().map(|name| (*name).to_owned()).collect();
            rows(&all, &wanted).map(|rows| rows.iter().map(|row| row["Name"].clone()).collect::<Vec<_>>())
        };
        assert_eq!(names(&[]).expect("all"), ["web", "db"]);
        assert_eq!(names(&["id-db"]).expect("one"), ["db"]);
        let error = names(&["web", "-a"]).expect_err("unknown").message;
        assert_eq!(error, "no such container or service: -a: options must precede the names of services");
    }

    #[test]
    fn options_after_a_container_belong_to_ps() {
        let matches = read("top box -o pid --no-stream");
        assert_eq!((matches.args().len(), matches.on("no-stream")), (4, false));
        assert!(read("top --no-stream web db").on("no-stream"));
    }
}
