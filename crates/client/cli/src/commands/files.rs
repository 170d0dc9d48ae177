//! The `secret` and `config` commands. They differ only in their names and in that the content of configs can be read.

use std::io::Read;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::each::each;
use super::{FILTER, FORMAT, INSPECT_FORMAT, inspect};
use crate::app::{App, Failure};
use crate::client::{escape, query};
use crate::grammar::{Arity, Command, Matches};
use crate::options::{filters, map};
use crate::output::human::{ago_text, cause};
use crate::output::list::{self, List};
use crate::output::time::{parse, pretty};
use crate::output::{natural, print};

/// Maximum amount of data to read. The limits of secrets and configs (500 and 1000 KiB) are lower; the daemon enforces
/// them.
const MAX_DATA: u64 = 16 << 20;

const CREATE_SECRET: &str = "
    -d --driver string Secret driver
    -l --label list* Secret labels
    --template-driver string Template driver";
const CREATE_CONFIG: &str = "
    -l --label list* Config labels
    --template-driver string Template driver";
const LS: &str = "-q --quiet bool Only display IDs";
const PRETTY: &str = "--pretty bool Print the information in a human friendly format";

/// The `secret` group.
pub const SECRET: Command = Command::group(
    "secret",
    "Manage Swarm secrets",
    &[
        Command::new(
            "create",
            "[OPTIONS] SECRET [file|-]",
            "Create a secret from a file or STDIN as content",
            Arity::Between(1, 2),
            &[CREATE_SECRET],
            |a, m| Box::pin(create(a, m, "secrets")),
        )
        .with_examples(&["secret create db-password password.txt", "secret create db-password -"]),
        Command::new("ls", "[OPTIONS]", "List secrets", Arity::None, &[FILTER, FORMAT, LS], |a, m| {
            Box::pin(ls(a, m, "secrets"))
        })
        .alias(&["list"]),
        Command::new(
            "inspect",
            "[OPTIONS] SECRET [SECRET...]",
            "Display detailed information on one or more secrets",
            Arity::AtLeast(1),
            &[INSPECT_FORMAT, PRETTY],
            |a, m| Box::pin(inspect_objects(a, m, "secrets")),
        ),
        Command::new("rm", "SECRET [SECRET...]", "Remove one or more secrets", Arity::AtLeast(1), &[], |a, m| {
            Box::pin(rm(a, m, "secrets"))
        })
        .alias(&["remove"]),
    ],
);
/// The `config` group.
pub const CONFIG: Command = Command::group(
    "config",
    "Manage Swarm configs",
    &[
        Command::new(
            "create",
            "[OPTIONS] CONFIG file|-",
            "Create a config from a file or STDIN",
            Arity::Exactly(2),
            &[CREATE_CONFIG],
            |a, m| Box::pin(create(a, m, "configs")),
        )
        .with_examples(&["config create site nginx.conf"]),
        Command::new("ls", "[OPTIONS]", "List configs", Arity::None, &[FILTER, FORMAT, LS], |a, m| {
            Box::pin(ls(a, m, "configs"))
        })
        .alias(&["list"]),
        Command::new(
            "inspect",
            "[OPTIONS] CONFIG [CONFIG...]",
            "Display detailed information on one or more configs",
            Arity::AtLeast(1),
            &[INSPECT_FORMAT, PRETTY],
            |a, m| Box::pin(inspect_objects(a, m, "configs")),
        ),
        Command::new("rm", "CONFIG [CONFIG...]", "Remove one or more configs", Arity::AtLeast(1), &[], |a, m| {
            Box::pin(rm(a, m, "configs"))
        })
        .alias(&["remove"]),
    ],
);

/// Reads a file, or standard input for `-`.
fn data(from: &str) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    if from == "-" {
        let read = std::io::stdin().lock().take(MAX_DATA).read_to_end(&mut bytes);
        read.map_err(|e| Failure::new(format!("error reading from STDIN: {e}")))?;
        if bytes.is_empty() {
            return Err(Failure::new("error reading from STDIN: data is empty"));
        }
        return Ok(bytes);
    }
    let fail = |op: &str, e: &std::io::Error| Failure::new(format!("error reading from {from}: {op} {from}: {}", cause(e)));
    let file = std::fs::File::open(from).map_err(|e| fail("open", &e))?;
    file.take(MAX_DATA).read_to_end(&mut bytes).map_err(|e| fail("read", &e))?;
    if bytes.is_empty() { Err(Failure::new(format!("error reading from {from}: data is empty"))) } else { Ok(bytes) }
}

/// Builds the request body for creating a secret or config. `bytes` is its content, if it has any.
fn body(matches: &Matches, bytes: Option<&[u8]>) -> Value {
    let mut body = json!({"Name": matches.arg(0), "Labels": map(matches.list("label"))});
    if let Some(bytes) = bytes {
        body["Data"] = STANDARD.encode(bytes).into();
    }
    if matches.has("driver")
        && let Some(driver) = matches.text("driver")
    {
        body["Driver"] = json!({"Name": driver});
    }
    if let Some(driver) = matches.text("template-driver") {
        body["Templating"] = json!({"Name": driver});
    }
    body
}

async fn create(app: &App, matches: &Matches, kind: &str) -> Result<u8, Failure> {
    let driver = matches.has("driver") && matches.given("driver");
    let bytes = match matches.args().get(1) {
        Some(_) if driver => return Err(Failure::new("When using secret driver secret data must be empty")),
        None if driver => None,
        None => return Err(Failure::new("secret file is required")),
        Some(from) if kind == "configs" => {
            let with_file = |e: Failure| Failure::new(format!("Error reading content from {from:?}: {}", e.message));
            Some(data(from).map_err(with_file)?)
        }
        Some(from) => Some(data(from)?),
    };
    let made = app.client().await?.call("POST", &format!("/{kind}/create"), Some(&body(matches, bytes.as_deref()))).await?;
    print(&format!("{}\n", made["ID"].as_str().unwrap_or_default()))?;
    Ok(0)
}

fn rows(found: &[Value], kind: &str) -> Vec<Value> {
    let name = |object: &Value| object["Spec"]["Name"].as_str().unwrap_or_default().to_owned();
    let mut sorted: Vec<&Value> = found.iter().collect();
    sorted.sort_by(|a, b| natural::compare(&name(a), &name(b)));
    let row = |object: &&Value| {
        let text = |k: &str| object[k].as_str().unwrap_or_default();
        let mut row = json!({
            "ID": text("ID"), "Name": name(object),
            "CreatedAt": ago_text(text("CreatedAt")), "UpdatedAt": ago_text(text("UpdatedAt")),
            "Labels": list::labels(&object["Spec"]["Labels"]),
        });
        if kind == "secrets" {
            row["Driver"] = object["Spec"]["Driver"]["Name"].as_str().unwrap_or_default().into();
        }
        row
    };
    sorted.iter().map(row).collect()
}

async fn ls(app: &App, matches: &Matches, kind: &str) -> Result<u8, Failure> {
    let quiet = matches.on("quiet");
    let found = app
        .client()
        .await?
        .call("GET", &query(&format!("/{kind}"), &[("filters", &filters(matches.list("filter"))?)]), None)
        .await?;
    let (table, key) = if kind == "secrets" {
        ("{{.ID}}\t{{.Name}}\t{{.Driver}}\t{{.CreatedAt}}\t{{.UpdatedAt}}", "secretFormat")
    } else {
        ("{{.ID}}\t{{.Name}}\t{{.CreatedAt}}\t{{.UpdatedAt}}", "configFormat")
    };
    const COLUMNS: &[list::Column] = &[
        ("ID", "ID"),
        ("Name", "NAME"),
        ("Driver", "DRIVER"),
        ("CreatedAt", "CREATED"),
        ("UpdatedAt", "UPDATED"),
        ("Labels", "LABELS"),
    ];
    let rows = rows(found.as_array().map(Vec::as_slice).unwrap_or_default(), kind);
    List { table, quiet: "{{.ID}}", columns: COLUMNS, rows }.show(app.format(matches.text("format"), key, quiet), quiet)?;
    Ok(0)
}

/// Formats a secret or config in human-readable form; configs include their content.
fn human_readable(kind: &str, object: &Value) -> String {
    let text = |object: &Value| object.as_str().unwrap_or_default().to_owned();
    let at = |object: &Value| object.as_str().and_then(parse).map(pretty).unwrap_or_default();
    // Docker's client aligns secrets and configs differently.
    let secret = kind == "secrets";
    let mut out = if secret {
        format!("ID:              {}\nName:              {}\n", text(&object["ID"]), text(&object["Spec"]["Name"]))
    } else {
        format!("ID:\t\t\t{}\nName:\t\t\t{}\n", text(&object["ID"]), text(&object["Spec"]["Name"]))
    };
    if let Some(labels) = object["Spec"]["Labels"].as_object().filter(|l| !l.is_empty()) {
        out += "Labels:\n";
        out += &labels.iter().map(|(k, object)| format!(" - {k}={}\n", text(object))).collect::<String>();
    }
    if secret {
        out += &format!("Driver:            {}\n", text(&object["Spec"]["Driver"]["Name"]));
    }
    let space = if secret { "        " } else { "            \t" };
    out += &format!("Created at:{space}{}\nUpdated at:{space}{}\n", at(&object["CreatedAt"]), at(&object["UpdatedAt"]));
    if let Some(data) = object["Spec"]["Data"].as_str().and_then(|d| STANDARD.decode(d).ok()) {
        out += &format!("Data:\n{}\n", String::from_utf8_lossy(&data));
    }
    out
}

async fn inspect_objects(app: &App, matches: &Matches, kind: &str) -> Result<u8, Failure> {
    let client = app.client().await?;
    if matches.on("pretty") {
        // Docker's client ignores `--format` here, but not for services and nodes.
        for name in matches.args() {
            print(&human_readable(kind, &client.call("GET", &format!("/{kind}/{}", escape(name)), None).await?))?;
        }
        return Ok(0);
    }
    let fetch = async |name: &str| Ok(client.text(&format!("/{kind}/{}", escape(name))).await?);
    inspect::show(matches.args(), matches.text("format"), fetch).await
}

async fn rm(app: &App, matches: &Matches, kind: &str) -> Result<u8, Failure> {
    each(app, matches.args(), "DELETE", None, |name| format!("/{kind}/{name}")).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::tests::read;

    #[test]
    fn secret_and_config_flags_become_request_body() {
        let m = read("secret create -l a=b --template-driver golang pw -");
        assert_eq!(
            body(&m, Some(b"x")),
            json!({"Name": "pw", "Labels": {"a": "b"}, "Data": "eA==", "Templating": {"Name": "golang"}})
        );
        assert_eq!(body(&read("config create c f"), Some(b"x")), json!({"Name": "c", "Labels": {}, "Data": "eA=="}));
    }

    #[test]
    fn empty_file_is_rejected() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let path = file.path().display().to_string();
        assert_eq!(data(&path).unwrap_err().message, format!("error reading from {path}: data is empty"));
    }

    #[test]
    fn pretty_config_shows_content() {
        let text = human_readable(
            "configs",
            &json!({"ID": "i", "Spec": {"Name": "c", "Data": "aGVsbG8="}, "CreatedAt": "2026-01-01T00:00:00Z"}),
        );
        assert!(
            text.contains("Data:\nhello\n") && text.contains("Created at:            \t2026-01-01 00:00:00 +0000 utc"),
            "{text}"
        );
    }
}
