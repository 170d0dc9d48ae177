//! `service logs`: the log lines of all tasks with their origin.

use std::collections::BTreeMap;

use crate::app::{App, Failure};
use crate::client::{Client, ClientError, ResponseStream, escape, query};
use crate::commands::container::output::BufferedOutput;
use crate::commands::system::timestamp;
use crate::commands::tasks::{self, Names};
use crate::grammar::Matches;
use crate::output::human::short_id;

/// Maximum size of a frame. Daemons split long lines into frames of at most 16 KiB, but other engines may not.
const MAX_FRAME: usize = 64 << 20;

/// Names of the tasks that log lines come from, and the options for showing them.
struct TaskNames<'a> {
    client: &'a Client,
    matches: &'a Matches,
    names: BTreeMap<String, String>,
    width: usize,
}

impl TaskNames<'_> {
    /// Returns the name of a task: `web.1.abcdefghijkl@host`.
    async fn name(&mut self, node: &str, service: &str, task: &str) -> Result<String, Failure> {
        if let Some(known) = self.names.get(task) {
            return Ok(known.clone());
        }
        let found = self.client.call("GET", &format!("/tasks/{}", escape(task)), None).await.unwrap_or_default();
        let stub = serde_json::json!({"ServiceID": service, "NodeID": node});
        let names = if self.matches.on("no-resolve") {
            Names::default()
        } else {
            tasks::names(self.client, std::slice::from_ref(&stub)).await.unwrap_or_default()
        };
        let slot = found["Slot"].as_u64().unwrap_or(0);
        let mut name = format!("{}.{slot}", names.service(service));
        if !self.matches.on("no-task-ids") {
            name += &format!(".{}", if self.matches.on("no-trunc") { task } else { short_id(task) });
        }
        name += &format!("@{}", names.node(node));
        self.names.insert(task.to_owned(), name.clone());
        Ok(name)
    }
}

/// Parses the attributes of a log line: `k=v,k=v` with percent-encoded values.
fn details(all: &str) -> BTreeMap<String, String> {
    let plain = |t: &str| {
        let mut bytes = Vec::with_capacity(t.len());
        let mut from = t.bytes();
        while let Some(b) = from.next() {
            if b == b'%' {
                let hex: Vec<u8> = from.by_ref().take(2).collect();
                let made = std::str::from_utf8(&hex).ok().and_then(|h| u8::from_str_radix(h, 16).ok());
                bytes.push(made.unwrap_or(b'?'));
            } else {
                bytes.push(if b == b'+' { b' ' } else { b });
            }
        }
        String::from_utf8_lossy(&bytes).into_owned()
    };
    all.split(',').filter_map(|p| p.split_once('=')).map(|(k, v)| (plain(k), plain(v))).collect()
}

/// Splits a line at the first space.
fn split_at_space(line: &[u8]) -> (&[u8], &[u8]) {
    let at = line.iter().position(|b| *b == b' ').unwrap_or(line.len());
    (&line[..at], line.get(at + 1..).unwrap_or_default())
}

/// Writes a log line with its origin. The bytes of the message are unchanged.
async fn write_line(sources: &mut TaskNames<'_>, text: &[u8], out: &mut Vec<u8>) -> Result<(), Failure> {
    let (stamp, rest) = if sources.matches.on("timestamps") { split_at_space(text) } else { (&[][..], text) };
    let (attributes, message) = split_at_space(rest);
    let mut attributes = details(&String::from_utf8_lossy(attributes));
    let mut take_id = |what: &str| attributes.remove(&format!("com.docker.swarm.{what}.id")).unwrap_or_default();
    let node = take_id("node");
    let service = take_id("service");
    let task = take_id("task");
    if task.is_empty() {
        out.extend_from_slice(text);
        return Ok(());
    }
    let name = sources.name(&node, &service, &task).await?;
    sources.width = sources.width.max(name.chars().count());
    if !stamp.is_empty() {
        out.extend_from_slice(stamp);
        out.push(b' ');
    }
    out.extend_from_slice(format!("{name:<width$}    | ", width = sources.width).as_bytes());
    // Like Docker's client, write the space even if there are no attributes.
    if sources.matches.on("details") {
        let all: Vec<String> = attributes.iter().map(|(k, v)| format!("{k}={v}")).collect();
        out.extend_from_slice(format!("{} ", all.join(",")).as_bytes());
    }
    out.extend_from_slice(message);
    Ok(())
}

pub(super) async fn logs(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let client = app.client().await?;
    let name = matches.arg(0);
    let yes = |on: bool| if on { "1" } else { "" };
    let since = timestamp("since", matches.text_or_empty("since"))?;
    let tail = matches.text("tail").unwrap_or("all");
    let pairs = [
        ("stdout", "1"),
        ("stderr", "1"),
        ("follow", yes(matches.on("follow"))),
        ("timestamps", yes(matches.on("timestamps"))),
        // The origin of a line is part of its attributes.
        ("details", yes(!matches.on("raw") || matches.on("details"))),
        ("since", since.as_str()),
        ("tail", tail),
    ];
    let (root, tty) = match client.call("GET", &format!("/services/{}", escape(name)), None).await {
        Ok(service) => ("services", service["Spec"]["TaskTemplate"]["ContainerSpec"]["TTY"] == true),
        Err(ClientError::Refused { status: 404, .. }) => {
            match client.call("GET", &format!("/tasks/{}", escape(name)), None).await {
                Ok(task) => ("tasks", task["Spec"]["ContainerSpec"]["TTY"] == true),
                Err(ClientError::Refused { status: 404, .. }) => {
                    return Err(Failure::new(format!("no such task or service: {name}")));
                }
                Err(e) => return Err(e.into()),
            }
        }
        Err(e) => return Err(e.into()),
    };
    if tty && !matches.on("raw") {
        return Err(Failure::new("tty service logs only supported with --raw"));
    }
    let stream = client.open("GET", &query(&format!("/{root}/{}/logs", escape(name)), &pairs), &[]).await?;
    if matches.on("raw") {
        return crate::commands::container::output::copy(stream, tty).await;
    }
    let sources = TaskNames { client, matches, names: BTreeMap::new(), width: 0 };
    tokio::select! {
        done = print_lines(stream, sources) => done,
        _ = tokio::signal::ctrl_c() => Err(Failure::quiet(130)),
    }
}

async fn print_lines(mut stream: ResponseStream, mut sources: TaskNames<'_>) -> Result<u8, Failure> {
    let mut out = BufferedOutput::default();
    while let Some(head) = stream.exactly(8).await? {
        let length = usize::try_from(u32::from_be_bytes([head[4], head[5], head[6], head[7]])).unwrap_or(usize::MAX);
        if length > MAX_FRAME {
            return Err(Failure::new("the daemon sent a line of more than 64 MiB"));
        }
        let Some(bytes) = stream.exactly(length).await? else { break };
        // Errors of the log are sent as stream 3.
        if head[0] == 3 {
            out.flush()?;
            return Err(Failure::new(String::from_utf8_lossy(&bytes).trim_end().to_owned()));
        }
        let buffer = out.buffer_for(head[0])?;
        for one in bytes.split_inclusive(|b| *b == b'\n') {
            write_line(&mut sources, one.strip_suffix(b"\n").unwrap_or(one), buffer).await?;
            buffer.push(b'\n');
        }
        out.flush_if_idle(stream.is_idle())?;
    }
    out.flush()?;
    Ok(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_attributes_are_split_from_message() {
        let (about, message) = split_at_space(b"com.docker.swarm.node.id=n,a=b%2Cc GET / 200");
        assert_eq!(message, b"GET / 200");
        let about = details(std::str::from_utf8(about).unwrap());
        assert_eq!((about["com.docker.swarm.node.id"].as_str(), about["a"].as_str()), ("n", "b,c"));
        assert_eq!(split_at_space(b"x").1, b"");
        assert_eq!(details("a=%zz")["a"], "?");
    }
}
