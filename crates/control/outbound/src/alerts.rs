//! Sends alerts with HTTP, in the formats of common chat services.

use std::time::{Duration, SystemTime};

use async_trait::async_trait;
use reqwest::header::{HeaderName, HeaderValue, RETRY_AFTER};
use reqwest::redirect::Policy;
use reqwest::{Client, RequestBuilder, StatusCode};
use serde_json::{Value, json};
use skep_node::AlertSender;
use skep_types::alert::{AlertFailure, AlertFormat, AlertLine, AlertMessage, Webhook};
use skep_units::date::span;

/// Time limit for connecting. The managers limit the whole attempt.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Name of the program. Discord may block requests without one.
const USER_AGENT: &str = concat!("skep/", env!("CARGO_PKG_VERSION"));
/// Max characters of a message. Discord accepts 2,000.
const MAX_TEXT: usize = 1900;

/// Sends alerts from this host.
pub struct HttpAlerts;

/// Returns the description of a problem that has begun or ended.
fn line(line: &AlertLine) -> String {
    match line.ended {
        // 2026-12-21T10:30:00.000000000Z
        None => format!("{}, since {} UTC", line.text, line.since.rfc3339().get(11..16).unwrap_or_default()),
        Some(end) => {
            let lasted = span(i128::try_from(end.since(line.since).as_nanos()).unwrap_or(i128::MAX)).to_lowercase();
            format!("Over after {lasted}: {}", line.text)
        }
    }
}

/// Returns the lines of a message, each with a mark for new problems or for those that are over.
fn lines(message: &AlertMessage, (bad, good): (&str, &str)) -> Vec<String> {
    if message.lines.is_empty() {
        return vec![format!("{good}This is a test: alerts about this swarm arrive here.")];
    }
    let marked = |one: &AlertLine| format!("{}{}", if one.ended.is_some() { good } else { bad }, line(one));
    let more = (message.more > 0).then(|| format!("… and {} more: `skep swarm alerts` lists them.", message.more));
    message.lines.iter().map(marked).chain(more).collect()
}

fn text(message: &AlertMessage, marks: (&str, &str)) -> String {
    lines(message, marks).join("\n").chars().take(MAX_TEXT).collect()
}

/// Returns the message with all fields.
fn all_fields(message: &AlertMessage) -> Value {
    let alert = |line: &AlertLine| {
        let (kind, id) = line.subject.parts();
        json!({
            "State": if line.ended.is_some() { "resolved" } else { "firing" }, "Kind": kind, "ID": id, "Text": line.text,
            "Since": line.since.rfc3339(), "EndedAt": line.ended.map(skep_types::Time::rfc3339),
        })
    };
    json!({
        "Number": message.number, "Time": message.time.rfc3339(), "Text": text(message, ("", "")),
        "Alerts": message.lines.iter().map(alert).collect::<Vec<_>>(), "More": message.more,
    })
}

/// Returns headers and body of a message.
fn encode(format: AlertFormat, message: &AlertMessage) -> (Vec<(&'static str, &'static str)>, String) {
    let marks = ("🔴 ", "✅ ");
    let body = match format {
        AlertFormat::Slack => {
            // Otherwise, an error text could contain a link, or mention everyone.
            let text = text(message, marks).replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
            json!({"text": text})
        }
        AlertFormat::Discord => json!({"content": text(message, marks), "allowed_mentions": {"parse": []}}),
        AlertFormat::Teams => {
            let block = |text: String| json!({"type": "TextBlock", "text": text, "wrap": true});
            let blocks: Vec<Value> = lines(message, marks).into_iter().map(block).collect();
            let schema = "http://adaptivecards.io/schemas/adaptive-card.json";
            let card = json!({"$schema": schema, "type": "AdaptiveCard", "version": "1.4", "body": blocks});
            json!({"type": "message", "attachments": [{"contentType": "application/vnd.microsoft.card.adaptive", "content": card}]})
        }
        AlertFormat::Ntfy => {
            let is_bad = message.lines.iter().any(|line| line.ended.is_none());
            let (priority, tags) = if is_bad { ("high", "red_circle") } else { ("default", "white_check_mark") };
            let headers =
                vec![("content-type", "text/plain; charset=utf-8"), ("title", "Skep"), ("priority", priority), ("tags", tags)];
            return (headers, text(message, ("", "")));
        }
        AlertFormat::Json => all_fields(message),
    };
    (vec![("content-type", "application/json")], body.to_string())
}

/// Returns an error with its causes, without the address of the request.
fn describe(error: reqwest::Error) -> String {
    with_causes(&error.without_url())
}

/// Returns the texts of an error and its causes.
pub(super) fn with_causes(error: &(dyn std::error::Error + 'static)) -> String {
    std::iter::successors(Some(error), |error| error.source()).map(ToString::to_string).collect::<Vec<_>>().join(": ")
}

fn client() -> reqwest::Result<Client> {
    // A redirect could send the message to another server than the user has chosen.
    let builder = || Client::builder().redirect(Policy::none()).connect_timeout(CONNECT_TIMEOUT).user_agent(USER_AGENT);
    // Without authorities on this host, servers without TLS still work.
    builder().build().or_else(|_| builder().tls_certs_only([]).build())
}

fn request(client: &Client, webhook: &Webhook, message: &AlertMessage) -> RequestBuilder {
    let (headers, body) = encode(webhook.format, message);
    let request = client.post(&*webhook.url).body(body);
    headers
        .into_iter()
        .fold(request, |request, (name, value)| request.header(HeaderName::from_static(name), HeaderValue::from_static(value)))
}

/// Reads the value of `Retry-After`: a date or a number of seconds, which may have a fraction.
fn requested_delay(text: &str) -> Option<Duration> {
    match text.trim().parse() {
        Ok(seconds) => Duration::try_from_secs_f64(seconds).ok(),
        Err(_) => httpdate::parse_http_date(text).ok()?.duration_since(SystemTime::now()).ok(),
    }
}

#[async_trait]
impl AlertSender for HttpAlerts {
    async fn send(&self, webhook: &Webhook, message: &AlertMessage) -> Result<(), AlertFailure> {
        let host = webhook.host();
        let failed = |error| format!("{host}: {}", describe(error));
        let response = request(&client().map_err(failed)?, webhook, message).send().await.map_err(failed)?;
        let status = response.status();
        if status.is_success() {
            return Ok(());
        }
        let is_busy = status == StatusCode::TOO_MANY_REQUESTS || status.is_server_error();
        let advice = if is_busy { "it cannot accept messages at present" } else { "check the address and the format" };
        let retry_after = response.headers().get(RETRY_AFTER).and_then(|value| requested_delay(value.to_str().ok()?));
        // The body could repeat the address.
        Err(AlertFailure { text: format!("{host} answered {status}: {advice}"), retry_after })
    }

    async fn publish(&self, url: &str, addresses: &[std::net::Ipv4Addr]) -> Result<(), String> {
        let request = client().map_err(describe)?.post(url).header("content-type", "application/json");
        let status = request.body(json!({"addresses": addresses}).to_string()).send().await.map_err(describe)?.status();
        if status.is_success() { Ok(()) } else { Err(format!("it answered {status}")) }
    }
}

#[cfg(test)]
mod tests {
    use skep_types::alert::AlertSubject;
    use skep_types::{NodeId, Secret, Time};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    const START: Time = Time(1_767_225_600_000_000_000);

    fn message(texts: &[(&str, Option<u64>)]) -> AlertMessage {
        let line = |(text, minutes): &(&str, Option<u64>)| AlertLine {
            subject: AlertSubject::Node(NodeId(1)),
            text: (*text).to_owned(),
            since: START,
            ended: minutes.map(|minutes| START.after(Duration::from_secs(60 * minutes))),
        };
        let (lines, error) = (texts.iter().map(line).collect(), String::new());
        AlertMessage { number: 3, time: START, lines, more: 0, attempts: 1, next_attempt: START, error }
    }

    fn body(format: AlertFormat, message: &AlertMessage) -> Value {
        serde_json::from_str(&encode(format, message).1).expect("JSON")
    }

    #[test]
    fn each_service_gets_its_format() {
        let both = message(&[("node w1 is <lost>", None), ("the disk of node w2 is full", Some(5))]);
        let slack = body(AlertFormat::Slack, &both);
        assert_eq!(
            slack["text"],
            "🔴 node w1 is &lt;lost&gt;, since 00:00 UTC\n✅ Over after 5 minutes: the disk of node w2 is full"
        );
        let discord = body(AlertFormat::Discord, &both);
        assert!(discord["content"].as_str().is_some_and(|text| text.contains("<lost>")), "{discord}");
        assert_eq!(discord["allowed_mentions"]["parse"], json!([]));
        let teams = body(AlertFormat::Teams, &both);
        let blocks = teams.pointer("/attachments/0/content/body").and_then(Value::as_array).expect("blocks");
        assert_eq!((blocks.len(), &teams["type"]), (2, &json!("message")));
        let (headers, text) = encode(AlertFormat::Ntfy, &both);
        assert!(headers.contains(&("priority", "high")) && text.starts_with("node w1 is <lost>, since"), "{headers:?} {text}");
        let fields = body(AlertFormat::Json, &both);
        assert_eq!((&fields["Alerts"][0]["State"], &fields["Alerts"][1]["State"]), (&json!("firing"), &json!("resolved")));
    }

    #[test]
    fn long_messages_are_cut_and_tests_have_a_text() {
        let long = "x".repeat(300);
        let texts = [(long.as_str(), None); 10];
        let content = body(AlertFormat::Discord, &AlertMessage { more: 7, ..message(&texts) })["content"].clone();
        assert_eq!(content.as_str().map(|text| text.chars().count()), Some(MAX_TEXT));
        assert!(text(&AlertMessage { more: 7, ..message(&texts[..1]) }, ("", "")).contains("and 7 more"));
        assert!(text(&message(&[]), ("", "")).contains("This is a test"));
    }

    #[tokio::test]
    async fn errors_name_the_server_but_not_the_address() {
        skep_tls::install_provider();
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let port = listener.local_addr().expect("an address").port();
        drop(listener);
        let url = Secret(format!("http://127.0.0.1:{port}/secret?token=secret"));
        let webhook = Webhook { url, format: AlertFormat::Json, delay: Duration::from_secs(1) };
        let error = HttpAlerts.send(&webhook, &message(&[])).await.expect_err("refused").text;
        assert!(error.starts_with(&format!("127.0.0.1:{port}: ")) && !error.contains("secret"), "{error}");
    }

    #[tokio::test]
    async fn request_names_the_program_and_busy_server_sets_the_delay() {
        skep_tls::install_provider();
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let url = Secret(format!("http://{}/", listener.local_addr().expect("an address")));
        let webhook = Webhook { url, format: AlertFormat::Discord, delay: Duration::from_secs(1) };
        let server = async {
            let (mut stream, _) = listener.accept().await.expect("a client");
            let mut request = Vec::new();
            while !request.ends_with(b"}") {
                assert!(stream.read_buf(&mut request).await.expect("a request") > 0);
            }
            let response = b"HTTP/1.1 429 Too Many Requests\r\nRetry-After: 300\r\nContent-Length: 0\r\n\r\n";
            stream.write_all(response).await.expect("written");
            String::from_utf8_lossy(&request).into_owned()
        };
        let test = message(&[]);
        let (result, request) = tokio::join!(HttpAlerts.send(&webhook, &test), server);
        assert!(request.contains("\r\nuser-agent: skep/"), "{request}");
        assert_eq!(result.expect_err("refused").retry_after, Some(Duration::from_secs(300)));
        assert_eq!(requested_delay("1.5"), Some(Duration::from_millis(1500)));
        assert!(requested_delay("Fri, 01 Jan 2100 00:00:00 GMT") > Some(Duration::from_secs(3600)));
        assert_eq!(["-1", "inf", "soon", "Thu, 01 Jan 1970 00:00:00 GMT"].map(requested_delay), [None; 4]);
    }
}
