//! `entry logs`: the requests for host names of services.

use skep_own_api::entry::RequestLine;

use crate::app::{App, Failure};
use crate::client::{ClientError, query};
use crate::grammar::Matches;
use crate::output::print;
use crate::response::typed;

pub(super) const LOGS: &str = "
    -f --follow bool Continue with the next requests
    --format string Output format: text or json (default text)
    -n --tail string Number of earlier requests, or all that the nodes keep (default 100)";

/// Formats a duration in µs.
fn duration(line: &RequestLine) -> String {
    match line.duration {
        Some(micros @ ..10_000) => format!("{}.{}ms", micros / 1000, micros % 1000 / 100),
        Some(micros @ ..10_000_000) => format!("{}ms", micros / 1000),
        Some(micros) => format!("{}s", micros / 1_000_000),
        None => "-".to_owned(),
    }
}

/// Formats a request: time, client, method, address, status, duration, task and node.
fn row(line: &RequestLine) -> String {
    let parts = [&line.time, &line.client, &line.method, &line.host, &line.path, &line.task, &line.node];
    let [time, client, method, host, path, task, node] = parts.map(|part| part.as_deref().unwrap_or("-"));
    // Milliseconds are enough for people.
    let time = time.get(..23).map_or_else(|| time.to_owned(), |time| format!("{time}Z"));
    let status = line.status.unwrap_or_default();
    format!("{time} {client} {method} {host}{} {status} {} {task} {node}\n", path.escape_debug(), duration(line))
}

pub(super) async fn logs(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let format = matches.text("format").unwrap_or("text");
    if !matches!(format, "text" | "json") {
        return Err(Failure::new(format!("invalid --format {format:?}: must be text or json")));
    }
    let host = matches.args().first().map(String::as_str).unwrap_or_default();
    let follow = if matches.on("follow") { "1" } else { "" };
    let path = query("/skep/v1/entry/logs", &[("host", host), ("follow", follow), ("tail", matches.text_or_empty("tail"))]);
    let mut stream = app.unversioned().open("GET", &path, &[]).await.map_err(|e| match e {
        ClientError::Refused { status: 404, .. } => {
            Failure::new("this daemon does not support logs of requests: use a manager with Skep")
        }
        e => e.into(),
    })?;
    loop {
        let line = tokio::select! {
            line = stream.json() => line?,
            _ = tokio::signal::ctrl_c() => return Err(Failure::quiet(130)),
        };
        let Some(line) = line else { return Ok(0) };
        let request: RequestLine = typed("a request", line.clone())?;
        if let Some(error) = request.error {
            return Err(Failure::new(error));
        }
        print(&if format == "json" { format!("{line}\n") } else { row(&request) })?;
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn request_is_shown_on_one_line() {
        let row = |line: &Value| row(&crate::commands::tests::sample(line));
        let mut line = json!({
            "Time": "2026-12-21T19:43:17.123456789Z", "Client": "203.0.113.9", "Method": "GET", "Host": "app.example.com",
            "Path": "/api", "Status": 502, "Duration": 1234, "Task": "web.2", "Node": "node1",
        });
        assert_eq!(row(&line), "2026-12-21T19:43:17.123Z 203.0.113.9 GET app.example.com/api 502 1.2ms web.2 node1\n");
        line["Duration"] = 59_999_999.into();
        line["Task"] = Value::Null;
        line["Path"] = "/\u{1b}[2J".into();
        assert!(row(&line).ends_with("app.example.com/\\u{1b}[2J 502 59s - node1\n"), "{}", row(&line));
    }
}
