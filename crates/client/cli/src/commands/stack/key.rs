//! `stack key`: SSH keys with which a pipeline deploys one stack.

use std::io::Read;

use serde_json::json;
use skep_own_api::access::{KeyBody, KeyView};
use skep_types::reason::Reason;

use crate::app::{App, Failure};
use crate::client::ClientError;
use crate::commands::FORMAT;
use crate::commands::each::each;
use crate::grammar::{Arity, Command, Matches};
use crate::options::read_text;
use crate::output::list::{self, List};
use crate::output::{human, note, print};

const KEYS: &str = "/skep/v1/stack-keys";
/// Max bytes that are read from the file of a key. The largest private key has 13 KiB, and gets its own error.
const MAX_FILE: u64 = 64 << 10;

const ADD: &str = "
    --host list* Further host name that the key may deploy, such as shop.example.com or '*.example.com'
    --port list* Further port that the key may publish
    --previews bool Allow only the previews of the stack, for pipelines that build the code of strangers";

/// The command group.
pub(super) const GROUP: Command = Command::group(
    "key",
    "Manage SSH keys that can deploy only one stack",
    &[
        Command::new(
            "add",
            "[OPTIONS] STACK FILE",
            "Let the SSH key with this public file ('-' for stdin) deploy a stack and its previews, or give it more host names and ports",
            Arity::Exactly(2),
            &[ADD],
            |a, m| Box::pin(add(a, m)),
        )
        .with_examples(&[
            "stack key add shop deploy.pub",
            "stack key add --previews --host shop.example.com shop previews.pub",
        ]),
        Command::new(
            "ls",
            "[OPTIONS] [STACK]",
            "List the keys of stacks",
            Arity::AtMost(1),
            &[FORMAT, "-q --quiet bool Only display IDs"],
            |a, m| Box::pin(ls(a, m)),
        )
        .alias(&["list"]),
        Command::new("rm", "ID [ID...]", "Remove keys, and end their connections", Arity::AtLeast(1), &[], |a, m| {
            Box::pin(each(a, m.args(), "DELETE", None, |id| format!("{KEYS}/{id}")))
        })
        .alias(&["remove"]),
    ],
);

fn unsupported(error: ClientError) -> Failure {
    match error {
        ClientError::Refused { reason: Some(Reason::NoSuchCall), .. } => {
            Failure::new("this daemon does not support the keys of stacks: use a manager with Skep")
        }
        error => error.into(),
    }
}

fn read(path: &str) -> Result<String, Failure> {
    let read = match path {
        "-" => read_text(std::io::stdin().take(MAX_FILE)),
        path => std::fs::File::open(path).and_then(|file| read_text(file.take(MAX_FILE))),
    };
    let text = read.map_err(|error| Failure::new(format!("read the public key {path}: {}", human::cause(&error))))?;
    // It must not leave this computer.
    if text.contains("PRIVATE KEY") {
        return Err(Failure::new(format!("{path} is a private key: use the file that ends with .pub")));
    }
    Ok(text)
}

async fn add(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let port = |text: &String| {
        text.trim()
            .parse()
            .map_err(|_| Failure::invalid_flag("port", text, "use one number from 1 to 65535, which stands for TCP and UDP"))
    };
    let body = KeyBody {
        stack: matches.arg(0).to_owned(),
        public_key: read(matches.arg(1))?,
        previews: matches.on("previews"),
        hosts: matches.list("host").to_vec(),
        ports: matches.list("port").iter().map(port).collect::<Result<_, _>>()?,
    };
    let key: KeyView = app.unversioned().post_as(KEYS, &body).await.map_err(unsupported)?;
    print(&format!("{}\n", key.id))?;
    let stack = &key.stack;
    let what = if key.previews { format!("previews of {stack}") } else { format!("{stack} and its previews") };
    note(&format!("With this key, ssh://root@MANAGER deploys {what}. Previews have the names pr-NUMBER.\n"));
    if !key.has_services {
        note(&format!(
            "The stack {stack} is not deployed, so the key has only the host names and ports of --host and --port.\n"
        ));
    }
    if !key.host_access.is_empty() {
        note(&format!("WARNING: {stack} reaches its nodes, and so does the key, through {}.\n", key.host_access.join(", ")));
    }
    Ok(0)
}

async fn ls(app: &App, matches: &Matches) -> Result<u8, Failure> {
    const COLUMNS: &[list::Column] = &[
        ("ID", "ID"),
        ("Stack", "STACK"),
        ("Comment", "COMMENT"),
        ("Granted", "GRANTED"),
        ("Used", "LAST USED"),
        ("Created", "CREATED"),
        ("Fingerprint", "FINGERPRINT"),
        ("HostAccess", "HOST ACCESS"),
    ];
    let mut all: Vec<KeyView> = app.unversioned().get_as(KEYS).await.map_err(unsupported)?;
    all.retain(|key| matches.args().first().is_none_or(|stack| key.stack == *stack));
    let row = |key: &KeyView| {
        let granted: Vec<String> = key.hosts.iter().cloned().chain(key.ports.iter().map(|port| format!(":{port}"))).collect();
        json!({
            "ID": key.id, "Stack": if key.previews { format!("{} (previews)", key.stack) } else { key.stack.clone() },
            "Comment": key.comment, "Granted": granted.join(", "), "Fingerprint": key.fingerprint,
            "Used": key.used_at.as_deref().map_or_else(|| "never".to_owned(), human::ago_text),
            "Created": human::ago_text(&key.created_at), "HostAccess": key.host_access.join(", "),
        })
    };
    let list = List {
        table: "{{.ID}}\t{{.Stack}}\t{{.Comment}}\t{{.Granted}}\t{{.Used}}\t{{.HostAccess}}",
        quiet: "{{.ID}}",
        columns: COLUMNS,
        rows: all.iter().map(row).collect(),
    };
    list.show(matches.text_or_empty("format"), matches.on("quiet"))?;
    Ok(0)
}
