//! `swarm alerts`, and the flags of `swarm update` for the webhook.

use std::io::Read;

use serde_json::{Value, json};
use skep_units::date::{parse, span};

use super::status::columns;
use crate::app::{App, Failure};
use crate::client::ClientError;
use crate::grammar::Matches;
use crate::output::print;
use crate::output::time::now;

/// Max length of an address that is read from standard input.
const MAX_ADDRESS: u64 = 4096;

/// Sends a request about alerts.
async fn call(app: &App, method: &str, path: &str, body: Option<&Value>) -> Result<Value, Failure> {
    app.unversioned().call(method, path, body).await.map_err(|e| match e {
        ClientError::Refused { status: 404, .. } => {
            Failure::new("this daemon does not support alerts: update Skep on its host")
        }
        e => e.into(),
    })
}

/// Returns the request for the flags that were given.
fn request(matches: &Matches) -> Result<Option<Value>, Failure> {
    let mut body = json!({});
    match matches.text("alert") {
        Some("-") => {
            let mut address = String::new();
            let read = std::io::stdin().lock().take(MAX_ADDRESS).read_to_string(&mut address);
            read.map_err(|e| Failure::new(format!("read the address for alerts from STDIN: {e}")))?;
            if address.trim().is_empty() {
                return Err(Failure::new("read the address for alerts from STDIN: it is empty"));
            }
            body["Url"] = address.trim().into();
        }
        Some(address) => body["Url"] = address.into(),
        None => {}
    }
    if let Some(format) = matches.text("alert-format") {
        body["Format"] = format.into();
    }
    if let Some(delay) = matches.duration("alert-after") {
        if delay <= 0 {
            return Err(Failure::new("--alert-after must be longer than zero, for example 5m"));
        }
        body["Delay"] = delay.into();
    }
    Ok(Some(body).filter(|body| body.as_object().is_some_and(|fields| !fields.is_empty())))
}

/// Applies the flags for alerts. Returns false if there are none.
pub(super) async fn update(app: &App, matches: &Matches) -> Result<bool, Failure> {
    let Some(body) = request(matches)? else { return Ok(false) };
    call(app, "POST", "/skep/v1/alerts", Some(&body)).await?;
    Ok(true)
}

/// Formats the settings and the problems.
fn table(alerts: &Value, now: i128) -> String {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let ago = |value: &Value| {
        parse(&text(value)).map_or_else(|| "-".to_owned(), |at| format!("{} ago", span(now - at).to_lowercase()))
    };
    if alerts["Server"].is_null() {
        return "There are no alerts. To get messages about problems: skep swarm update --alert URL\n".to_owned();
    }
    let delay = skep_units::duration::format(alerts["Delay"].as_i64().unwrap_or(0));
    let mut out = format!("Webhook:     {} (format {})\n", text(&alerts["Server"]), text(&alerts["Format"]));
    out += &format!("Reported:    problems that last for {delay}\n");
    out += &format!(
        "Last alert:  {}\n",
        if alerts["DeliveredAt"].is_null() { "none yet".to_owned() } else { ago(&alerts["DeliveredAt"]) }
    );
    let pending = &alerts["Pending"];
    if !pending.is_null() {
        let error =
            Some(text(&pending["Error"])).filter(|error| !error.is_empty()).unwrap_or_else(|| "no result yet".to_owned());
        out += &format!("Not sent:    an alert from {}, {} attempts: {error}\n", ago(&pending["Time"]), pending["Attempts"]);
    }
    let mut rows = vec![["PROBLEM", "BEGAN", "REPORTED"].map(str::to_owned).to_vec()];
    for problem in alerts["Problems"].as_array().into_iter().flatten() {
        let state = match (problem["Reported"] == true, problem["GoneSince"].is_null()) {
            (true, true) => "yes",
            (true, false) => "yes, seems to be over",
            (false, _) => "not yet",
        };
        rows.push(vec![text(&problem["Text"]), ago(&problem["Since"]), state.to_owned()]);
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
    if matches.on("test") {
        print(&format!("Test message sent to {}.\n\n", alerts["Server"].as_str().unwrap_or_default()))?;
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
        let problem = |text: &str, reported, gone: Option<&str>| json!({"Text": text, "Since": time("01:00"), "Reported": reported, "GoneSince": gone.map(time)});
        let alerts = json!({
            "Server": "ntfy.sh", "Format": "ntfy", "Delay": 60_000_000_000_i64, "DeliveredAt": null,
            "Pending": {"Time": time("02:00"), "Attempts": 3, "Error": "ntfy.sh answered 404"},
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
        assert_eq!(table(&alerts, 360_000_000_000), expected);
        assert!(table(&json!({"Server": null}), 0).contains("--alert URL"));
    }
}
