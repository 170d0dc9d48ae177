//! Join tokens and unlock keys.

use std::io::{BufRead, IsTerminal};

use serde_json::{Value, json};
use skep_own_api::access::{CreatedToken, TokenBody};

use super::send_spec;
use crate::app::{App, Failure};
use crate::client::{Client, ClientError};
use crate::grammar::Matches;
use crate::output::{note, print};
use crate::response::typed;
use crate::terminal;

/// Returns the `swarm join` command with the permanent token, to copy, with an introduction.
pub(super) async fn join_command(app: &App, client: &Client, node: &str, role: &str) -> Result<String, Failure> {
    let swarm = client.call("GET", "/swarm", None).await?;
    join_command_with(app, client, node, (role, token(&swarm, role))).await
}

async fn join_command_with(app: &App, client: &Client, node: &str, (role, token): (&str, &str)) -> Result<String, Failure> {
    let found = client.call("GET", &format!("/nodes/{node}"), None).await?;
    let addr = found["ManagerStatus"]["Addr"].as_str().unwrap_or_default();
    if addr.is_empty() {
        return Ok(String::new());
    }
    // Its host may have lost that address.
    if let Some(problem) = found["Status"]["Message"].as_str().filter(|problem| !problem.is_empty()) {
        note(&format!("WARNING: the manager at {addr} has a problem: {problem}\n"));
    }
    Ok(format!(
        "To add a {role} to this swarm, run the following command:\n\n    {} swarm join --token {token} {addr}\n\n",
        app.program
    ))
}

fn token<'a>(swarm: &'a Value, role: &str) -> &'a str {
    swarm["JoinTokens"][if role == "worker" { "Worker" } else { "Manager" }].as_str().unwrap_or_default()
}

pub(super) async fn join_token(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let role = matches.arg(0);
    if !matches!(role, "worker" | "manager") {
        return Err(Failure::new(format!("unknown role {role}")));
    }
    if matches.given("for") || matches.given("uses") {
        return limited_token(app, matches, role).await;
    }
    let client = app.client().await?;
    let quiet = matches.on("quiet");
    if matches.on("rotate") {
        let swarm = client.call("GET", "/swarm", None).await?;
        let which = if role == "worker" { "&rotateWorkerToken=true" } else { "&rotateManagerToken=true" };
        send_spec(client, &swarm, &swarm["Spec"], which).await?;
        if !quiet {
            print(&format!("Successfully rotated {role} join token.\n\n"))?;
        }
    }
    // Only managers have the tokens; other nodes return an error.
    let swarm = client.call("GET", "/swarm", None).await?;
    if quiet {
        print(&format!("{}\n", token(&swarm, role)))?;
        return Ok(0);
    }
    let info = client.call("GET", "/info", None).await?;
    print(&join_command(app, client, info["Swarm"]["NodeID"].as_str().unwrap_or_default(), role).await?)?;
    Ok(0)
}

/// Reads the limits of a token: nanoseconds until it expires, and the number of hosts. Zero means that a limit was not given.
fn limits(matches: &Matches) -> Result<(i64, u64), Failure> {
    if matches.on("rotate") {
        return Err(Failure::new("--rotate replaces the permanent token: use it without --for and --uses"));
    }
    let (lifetime, uses) = (matches.duration("for"), matches.uint("uses"));
    if lifetime.is_some_and(|nanos| nanos <= 0) {
        return Err(Failure::new("--for must be longer than zero, for example 15m"));
    }
    if uses == Some(0) {
        return Err(Failure::new("--uses must be at least 1"));
    }
    Ok((lifetime.unwrap_or(0), uses.unwrap_or(0)))
}

/// Creates a token that expires, and shows it.
async fn limited_token(app: &App, matches: &Matches, role: &str) -> Result<u8, Failure> {
    let (lifetime, uses) = limits(matches)?;
    let client = app.client().await?;
    let body = json!(TokenBody { role: role.to_owned(), lifetime, uses: i64::try_from(uses).unwrap_or(i64::MAX) });
    let created = app.unversioned().call("POST", "/skep/v1/join-tokens", Some(&body)).await.map_err(|e| match e {
        ClientError::Refused { status: 404, .. } => {
            Failure::new("this daemon does not support join tokens with limits: use a manager with Skep")
        }
        e => e.into(),
    })?;
    let created: CreatedToken = typed("the join token", created)?;
    let token = created.join_token.as_str();
    if matches.on("quiet") {
        print(&format!("{token}\n"))?;
        return Ok(0);
    }
    let info = client.call("GET", "/info", None).await?;
    let node = info["Swarm"]["NodeID"].as_str().unwrap_or_default();
    print(&join_command_with(app, client, node, (role, token)).await?)?;
    let until = created.expires_at.split('.').next().unwrap_or_default().replace('T', " ");
    let hosts = match uses {
        0 => "any number of hosts".to_owned(),
        1 => "one host".to_owned(),
        n => format!("{n} hosts"),
    };
    print(&format!("The token lets {hosts} join until {until} UTC.\n"))?;
    Ok(0)
}

/// Returns the message that shows an unlock key.
pub(super) fn unlock_text(app: &App, key: &str) -> String {
    if key.is_empty() {
        return String::new();
    }
    format!(
        "To unlock a swarm manager after it restarts, run the `{} swarm unlock`\ncommand and provide the following key:\n\n    {key}\n\n\
         Remember to store this key in a password manager, since without it you\nwill not be able to restart the manager.\n",
        app.program
    )
}

pub(super) async fn unlock_key(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let client = app.client().await?;
    let quiet = matches.on("quiet");
    if matches.on("rotate") {
        let swarm = client.call("GET", "/swarm", None).await?;
        if swarm["Spec"]["EncryptionConfig"]["AutoLockManagers"] != true {
            return Err(Failure::new("cannot rotate because autolock is not turned on"));
        }
        send_spec(client, &swarm, &swarm["Spec"], "&rotateManagerUnlockKey=true").await?;
        if !quiet {
            print("Successfully rotated manager unlock key.\n\n")?;
        }
    }
    let answer = client.call("GET", "/swarm/unlockkey", None).await?;
    let key = answer["UnlockKey"].as_str().unwrap_or_default();
    if key.is_empty() {
        return Err(Failure::new("no unlock key is set"));
    }
    print(&if quiet { format!("{key}\n") } else { unlock_text(app, key) })?;
    Ok(0)
}

pub(super) async fn unlock(app: &App, _: &Matches) -> Result<u8, Failure> {
    let client = app.client().await?;
    let info = client.call("GET", "/info", None).await?;
    match info["Swarm"]["LocalNodeState"].as_str().unwrap_or_default() {
        "inactive" => return Err(Failure::new("Error: this node is not part of a swarm")),
        "locked" => {}
        _ => return Err(Failure::new("Error: swarm is not locked")),
    }
    let key = if std::io::stdin().is_terminal() {
        terminal::prompt_hidden("Enter unlock key: ").map_err(Failure::new)?
    } else {
        first_line(std::io::stdin().lock()).map_err(|e| Failure::new(format!("read the unlock key: {e}")))?
    };
    client.call("POST", "/swarm/unlock", Some(&json!({"UnlockKey": key}))).await?;
    Ok(0)
}

/// Returns the first line of a text. It does not wait for the end, because a program may keep its pipe open.
fn first_line(mut source: impl BufRead) -> std::io::Result<String> {
    let mut line = Vec::new();
    source.read_until(b'\n', &mut line)?;
    // In UTF-16, this can be half of a line break.
    let (text, _) = skep_units::encoding::decode_lossy(&line);
    Ok(text.trim_end_matches(char::REPLACEMENT_CHARACTER).trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unlock_key_can_have_a_byte_order_mark() {
        for bytes in [&b"K\nrest"[..], b"\xef\xbb\xbfK\r\n", b"\xff\xfeK\0\r\0\n\0", b"\xfe\xff\0K\0\n"] {
            assert_eq!(first_line(bytes).expect("read"), "K", "{bytes:?}");
        }
    }
}
