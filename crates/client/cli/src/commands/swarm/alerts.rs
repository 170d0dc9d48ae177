//! `swarm alerts`, and the flags of `swarm update` for the webhook.

use std::io::Read;

use serde_json::{Value, json};
use skep_own_api::alerts::{AlertSettings, AlertStatus};
use skep_units::date::{parse, span};

use super::status::columns;
use crate::app::{App, Failure};
use crate::client::ClientError;
use crate::grammar::Matches;
use crate::options::read_text;
use crate::output::print;
use crate::output::time::now;
use crate::response::typed;

/// Max length of an address that is read from standard input.
const MAX_ADDRESS: u64 = 4096;

/// Sends a request about alerts.
async fn call(app: &App, method: &str, path: &str, body: Option<&Value>) -> Result<Value, Failure> {
    app.unversioned().call(method, path, body).await.map_err(|e| match e {
        ClientError::Refused { status: 404, .. } => {
            Failure::new("this daemon does not support alerts: use a manager with Skep")
        }
        e => e.into(),
    })
}

/// Returns the request for the flags that were given.
fn request(matches: &Matches) -> Result<Option<Value>, Failure> {
    let mut body = AlertSettings::default();
    match matches.text("alert") {
        Some("-") => {
            let read = read_text(std::io::stdin().take(MAX_ADDRESS));
            let address = read.map_err(|e| Failure::new(format!("read the address for alerts from STDIN: {e}")))?;
            if address.trim().is_empty() {
                return Err(Failure::new("read the address for alerts from STDIN: it is empty"));
            }
            body.url = Some(address.trim().to_owned());
        }
        Some(address) => body.url = Some(address.to_owned()),
        None => {}
    }
    if let Some(format) = matches.text("alert-format") {
        body.format = Some(format.to_owned());
    }
    if let Some(delay) = matches.duration("alert-after") {
        if delay <= 0 {
            return Err(Failure::new("--alert-after must be longer than zero, for example 5m"));
        }
        body.delay = Some(delay);
    }
    Ok((body != AlertSettings::default()).then(|| json!(body)))
}

/// Applies the flags for alerts. Returns false if there are none.
pub(super) async fn update(app: &App, matches: &Matches) -> Result<bool, Failure> {
    let Some(body) = request(matches)? else { return Ok(false) };
    call(app, "POST", "/skep/v1/alerts", Some(&body)).await?;
    Ok(true)
}

/// Formats the settings and the problems.
fn table(alerts: &AlertStatus, now: i128) -> String {
    let ago = |time: &str| parse(time).map_or_else(|| "-".to_owned(), |at| format!("{} ago", span(now - at).to_lowercase()));
    let (Some(server), Some(format), Some(delay)) = (&alerts.server, &alerts.format, alerts.delay) else {
        return "Alerts are off. To get messages about problems: skep swarm update --alert URL\n".to_owned();
    };
    let mut out = format!("Webhook:     {server} (format {format})\n");
    out += &format!("Reported:    problems that last for {}\n", skep_units::duration::format(delay));
    out += &format!("Last alert:  {}\n", alerts.delivered_at.as_deref().map_or_else(|| "none yet".to_owned(), ago));
    if let Some(pending) = &alerts.pending {
        let error = if pending.error.is_empty() { "no result yet" } else { &pending.error };
        out += &format!("Not sent:    an alert from {}, {} attempts: {error}\n", ago(&pending.time), pending.attempts);
    }
    let mut rows = vec![["PROBLEM", "BEGAN", "REPORTED"].map(str::to_owned).to_vec()];
    for problem in &alerts.problems {
        let state = match (problem.reported, problem.gone_since.is_none()) {
            (true, true) => "yes",
            (true, false) => "yes, seems to be over",
            (false, _) => "not yet",
        };
        rows.push(vec![problem.text.clone(), ago(&problem.since), state.to_owned()]);
    }
    if rows.len() > 1 {
        out += "\n";
        out += &columns(&rows);
    }
    out
}

pub(super) async fn alerts(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let format = matches.text("format").unwrap_or("table");
    if !matches!(format, "table" | "json") {
        return Err(Failure::new(format!("invalid --format {format:?}: must be table or json")));
    }
    let alerts = if matches.on("test") {
        call(app, "POST", "/skep/v1/alerts/test", None).await?
    } else {
        call(app, "GET", "/skep/v1/alerts", None).await?
    };
    if format == "json" {
        print(&format!("{alerts}\n"))?;
        return Ok(0);
    }
    let alerts: AlertStatus = typed("the alerts", alerts)?;
    if matches.on("test") {
        print(&format!("Test message sent to {}.\n\n", alerts.server.as_deref().unwrap_or_default()))?;
    }
    print(&table(&alerts, now()))?;
    Ok(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::tests::read;

    #[test]
    fn flags_become_a_request_without_the_others() {
        let request = |line: &str| request(&read(&format!("swarm update {line}")));
        assert_eq!(request("--autolock").unwrap(), None);
        assert_eq!(request("--alert https://h/x").unwrap(), Some(json!({"Url": "https://h/x"})));
        assert_eq!(request("--alert=").unwrap(), Some(json!({"Url": ""})));
        let both = request("--alert-after 5m --alert-format ntfy").unwrap();
        assert_eq!(both, Some(json!({"Delay": 300_000_000_000_i64, "Format": "ntfy"})));
        assert!(request("--alert-after 0s").unwrap_err().message.contains("longer than zero"));
    }

    #[test]
    fn problems_are_listed_with_their_state() {
        let time = |second: &str| format!("1970-01-01T00:{second}Z");
        let problem = |text: &str, reported, gone: Option<&str>| json!({"Kind": "node", "ID": "a", "Text": text, "Since": time("01:00"), "Reported": reported, "GoneSince": gone.map(time)});
        let alerts = json!({
            "Server": "ntfy.sh", "Format": "ntfy", "Delay": 60_000_000_000_i64, "DeliveredAt": null,
            "Pending": {"Time": time("02:00"), "Attempts": 3, "NextAttempt": time("07:00"), "Error": "ntfy.sh answered 404"},
            "Problems": [problem("node w1 does not answer", true, None), problem("the disk", true, Some("05:00")), problem("web", false, None)],
        });
        let expected = "\
Webhook:     ntfy.sh (format ntfy)
Reported:    problems that last for 1m0s
Last alert:  none yet
Not sent:    an alert from 4 minutes ago, 3 attempts: ntfy.sh answered 404

PROBLEM                   BEGAN           REPORTED
node w1 does not answer   5 minutes ago   yes
the disk                  5 minutes ago   yes, seems to be over
web                       5 minutes ago   not yet
";
        assert_eq!(table(&typed("", alerts).unwrap(), 360_000_000_000), expected);
        assert!(table(&typed("", json!({"Server": null, "Problems": []})).unwrap(), 0).contains("--alert URL"));
    }
}
