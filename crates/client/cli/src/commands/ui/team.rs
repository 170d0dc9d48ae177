//! `ui link`, `ui sessions` and `ui rm`: access of a team to the page that the managers serve.

use serde_json::json;
use skep_own_api::access::{CreatedLink, LinkBody, Session};
use skep_types::reason::Reason;

use crate::app::{App, Failure};
use crate::client::ClientError;
use crate::commands::FORMAT;
use crate::commands::each::each;
use crate::grammar::{Arity, Command, Matches};
use crate::output::list::{self, List};
use crate::output::{human, note, print};
use crate::response::typed;

/// `ui link`.
pub(in crate::commands) const LINK: Command = Command::new(
    "ui link",
    "[OPTIONS]",
    "Create a link with which a colleague can use the web page of a manager",
    Arity::None,
    &["
    --for duration Time until the access ends (default 8h)
    -q --quiet bool Only print the link
    --role string What the access allows: viewer (only reading) or admin (default viewer)"],
    |a, m| Box::pin(link(a, m)),
)
.with_examples(&["ui link", "ui link --role admin --for 30m"]);
/// `ui sessions`.
pub(in crate::commands) const SESSIONS: Command = Command::new(
    "ui sessions",
    "[OPTIONS]",
    "List the links and sessions of the managers' web page",
    Arity::None,
    &[FORMAT, "-q --quiet bool Only display IDs"],
    |a, m| Box::pin(sessions(a, m)),
);
/// `ui rm`.
pub(in crate::commands) const RM: Command = Command::new(
    "ui rm",
    "ID [ID...]",
    "Remove links and end sessions of the managers' web page",
    Arity::AtLeast(1),
    &[],
    |a, m| Box::pin(rm(a, m)),
);

fn unsupported(error: ClientError) -> Failure {
    match error {
        ClientError::Refused { reason: Some(Reason::NoSuchCall), .. } => {
            Failure::new("this daemon does not support links to the web page: use a manager with Skep")
        }
        e => e.into(),
    }
}

/// Returns a time of the API in short form: `2026-01-31 12:00`.
fn minutes(time: &str) -> String {
    time.chars().take(16).collect::<String>().replace('T', " ")
}

async fn link(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let lifetime = matches.duration("for").unwrap_or(0);
    if matches.given("for") && lifetime <= 0 {
        return Err(Failure::new("--for must be longer than zero, for example 8h"));
    }
    let role = matches.text("role").unwrap_or("viewer");
    let body = json!(LinkBody { role: role.to_owned(), lifetime });
    let created = app.unversioned().call("POST", "/skep/v1/ui/links", Some(&body)).await.map_err(unsupported)?;
    let created: CreatedLink = typed("the link", created)?;
    print(&format!("{}\n", created.url))?;
    if matches.on("quiet") {
        return Ok(0);
    }
    let until = minutes(&created.session.expires_at);
    note(&format!("This link works once. The access as {role} ends at {until} UTC, or with `{} ui rm ", app.program));
    note(&format!("{}`.\n", created.session.id));
    if let Some(fingerprint) = created.fingerprint {
        note(&format!(
            "The browser will warn about the certificate, which the manager has created itself. Before you accept it, compare its \
             SHA-256 fingerprint:\n{fingerprint}\n"
        ));
    }
    Ok(0)
}

async fn sessions(app: &App, matches: &Matches) -> Result<u8, Failure> {
    const COLUMNS: &[list::Column] = &[
        ("ID", "ID"),
        ("Role", "ROLE"),
        ("Created", "CREATED"),
        ("Opened", "OPENED"),
        ("Address", "ADDRESS"),
        ("Expires", "EXPIRES (UTC)"),
    ];
    let all = app.unversioned().call("GET", "/skep/v1/ui/sessions", None).await.map_err(unsupported)?;
    let all: Vec<Session> = typed("the sessions", all)?;
    let row = |access: &Session| {
        let opened = access.opened_at.as_deref().map_or_else(|| "not yet".to_owned(), human::ago_text);
        json!({
            "ID": access.id, "Role": access.role, "Created": human::ago_text(&access.created_at),
            "Opened": opened, "Address": access.address, "Expires": minutes(&access.expires_at),
        })
    };
    let list = List {
        table: "{{.ID}}\t{{.Role}}\t{{.Created}}\t{{.Opened}}\t{{.Address}}\t{{.Expires}}",
        quiet: "{{.ID}}",
        columns: COLUMNS,
        rows: all.iter().map(row).collect(),
    };
    list.show(matches.text_or_empty("format"), matches.on("quiet"))?;
    Ok(0)
}

async fn rm(app: &App, matches: &Matches) -> Result<u8, Failure> {
    each(app, matches.args(), "DELETE", None, |id| format!("/skep/v1/ui/sessions/{id}")).await
}
