//! Log driver `awslogs`: sends events to CloudWatch Logs with `PutLogEvents`.

mod keys;

use std::io;

use bytes::Bytes;
use http_body_util::Full;
use hyper::{Method, Request};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use skep_http::aws;
use skep_http::tls::TlsSettings;
use skep_http::{HttpClient, HttpResponse, Url};

use super::settings::DriverOptions;
use super::{ContainerFacts, LogLine};
use keys::{AwsCredentials, CredentialSources};

/// Maximum number of events in a call.
const MAX_EVENTS: usize = 10_000;
/// Maximum size of a call in bytes, including [`OVERHEAD`] for each event.
const MAX_BYTES: usize = 1 << 20;
/// Bytes that the service counts for each event in addition to its text.
const OVERHEAD: usize = 26;
/// Maximum time between the events of a call, in milliseconds.
const MAX_SPAN: i64 = 24 * 3_600_000;
/// Prefix of the service's actions.
const TARGET: &str = "Logs_20140328";

/// Destination of the events.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct CloudWatchStream {
    url: Url,
    region: String,
    group: String,
    /// Name of the stream; `None` for the container's tag.
    stream: Option<String>,
    create_group: bool,
    create_stream: bool,
    sources: CredentialSources,
}

impl CloudWatchStream {
    pub(super) fn read(o: &DriverOptions<'_>) -> Result<Self, String> {
        let sources = CredentialSources::of_daemon(o.get("awslogs-credentials-endpoint"));
        let region = o.get("awslogs-region").or_else(|| sources.get("AWS_REGION")).ok_or(
            "cannot find the AWS region: set the log option awslogs-region, or AWS_REGION in the daemon's environment",
        )?;
        if !aws::is_region(region) {
            return Err(format!("invalid value for log option awslogs-region: {region:?} is not a region name"));
        }
        let group = o.get("awslogs-group").ok_or("must specify a value for log opt 'awslogs-group'")?.to_owned();
        let default = format!("https://logs.{region}.{}", aws::domain(region));
        let url = Url::read(o.get("awslogs-endpoint").unwrap_or(&default))
            .map_err(|why| format!("invalid value for log option awslogs-endpoint: {why}"))?;
        for key in ["awslogs-force-flush-interval-seconds", "awslogs-max-buffered-events"] {
            // These options have no effect: events are sent immediately, and the log file is the buffer.
            if o.get(key).is_some() && o.number(key, 1)? == 0 {
                return Err(format!("must specify a positive number for log opt '{key}': 0"));
            }
        }
        let create_stream = o.get("awslogs-create-stream").is_none() || o.truth("awslogs-create-stream")?;
        Ok(Self {
            url,
            region: region.to_owned(),
            group,
            stream: o.get("awslogs-stream").map(str::to_owned),
            create_group: o.truth("awslogs-create-group")?,
            create_stream,
            sources,
        })
    }
}

#[cfg(test)]
impl CloudWatchStream {
    /// Replaces the environment for a test.
    pub(super) fn with_env(mut self, pairs: &[(&str, &str)]) -> Self {
        self.sources.env = pairs.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned().into())).collect();
        self
    }
}

impl std::fmt::Display for CloudWatchStream {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} (log group {})", self.url, self.group)
    }
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct LogEvent {
    timestamp: i64,
    message: String,
}

/// Encodes a record as an event; `None` for an empty one, which the service would reject.
pub(super) fn encode(line: &LogLine) -> Option<Vec<u8>> {
    if line.text.is_empty() {
        return None;
    }
    let at = line.time.parse::<Timestamp>().unwrap_or_default();
    // An event can always be serialized.
    serde_json::to_vec(&LogEvent { timestamp: at.as_millisecond(), message: line.text.clone() }).ok()
}

/// Returns how many of the events, which are sorted by time, fit into one call.
fn batch(events: &[LogEvent]) -> usize {
    let (mut bytes, first) = (0, events.first().map_or(0, |e| e.timestamp));
    let fits = |e: &&LogEvent| {
        bytes += e.message.len() + OVERHEAD;
        bytes <= MAX_BYTES && e.timestamp - first < MAX_SPAN
    };
    // A single event always fits: records have at most 16 KiB.
    events.iter().take(MAX_EVENTS).take_while(fits).count().max(1)
}

/// A connection to CloudWatch.
#[derive(Debug)]
pub(super) struct CloudWatchConnection {
    to: CloudWatchStream,
    stream: String,
    client: HttpClient,
    credentials: AwsCredentials,
}

/// Returns the name of the service's error.
fn kind(answer: &HttpResponse) -> String {
    let response: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
    let name = response["__type"].as_str().unwrap_or_default();
    name.rsplit('#').next().unwrap_or_default().to_owned()
}

impl CloudWatchConnection {
    /// Finds credentials, and creates the stream if necessary.
    pub(super) async fn connect(to: &CloudWatchStream, about: &ContainerFacts) -> io::Result<Self> {
        // Names of streams cannot contain colons or asterisks.
        let stream = to.stream.clone().unwrap_or_else(|| about.tag.replace([':', '*'], "_"));
        let credentials = to.sources.find().await?;
        let client = HttpClient::new(to.url.clone(), TlsSettings::default()).through_proxy();
        let mut link = Self { to: to.clone(), stream, client, credentials };
        if to.create_stream {
            link.create().await?;
        }
        Ok(link)
    }

    async fn create(&mut self) -> io::Result<()> {
        let (group, stream) = (self.to.group.clone(), self.stream.clone());
        let stream = json!({"logGroupName": group, "logStreamName": stream});
        let answer = self.call("CreateLogStream", &stream).await?;
        let answer = match kind(&answer).as_str() {
            "ResourceNotFoundException" if self.to.create_group => {
                let made = self.call("CreateLogGroup", &json!({"logGroupName": group})).await?;
                if !made.status.is_success() && kind(&made) != "ResourceAlreadyExistsException" {
                    return Err(io::Error::other(format!("failed to create Cloudwatch log group: {}", made.words())));
                }
                self.call("CreateLogStream", &stream).await?
            }
            _ => answer,
        };
        if answer.status.is_success() || kind(&answer) == "ResourceAlreadyExistsException" {
            return Ok(());
        }
        Err(io::Error::other(format!("failed to create Cloudwatch log stream: {}", answer.words())))
    }

    async fn call(&mut self, action: &str, body: &Value) -> io::Result<HttpResponse> {
        let now = Timestamp::now();
        if !self.credentials.is_fresh(now) {
            self.credentials = self.to.sources.find().await?;
        }
        let (body, keys) = (body.to_string(), &self.credentials.keys);
        let (host, target) = (self.to.url.authority(), format!("{TARGET}.{action}"));
        let time = now.strftime("%Y%m%dT%H%M%SZ").to_string();
        let token = keys.token.as_deref();
        let mut headers = vec![("content-type", "application/x-amz-json-1.1"), ("host", &host), ("x-amz-date", &time)];
        headers.extend(token.map(|t| ("x-amz-security-token", t)));
        headers.push(("x-amz-target", &target));
        let signed = aws::Signed {
            method: "POST",
            path: &self.to.url.path,
            query: "",
            headers: &headers,
            digest: &aws::sha256(body.as_bytes()),
            region: &self.to.region,
            service: "logs",
            time: &time,
        };
        let mut request = Request::builder().method(Method::POST).uri(self.to.url.path.as_str());
        for (name, value) in headers.iter().filter(|(name, _)| *name != "host") {
            request = request.header(*name, *value);
        }
        let request = request.header("authorization", aws::authorization(keys, &signed));
        let request = request.body(Full::new(Bytes::from(body))).map_err(io::Error::other)?;
        self.client.ask(request).await
    }

    /// Sends events. Returns how many were accepted, and the error that prevented the rest.
    pub(super) async fn send(&mut self, messages: &[Vec<u8>]) -> (usize, io::Result<()>) {
        // The messages were created by `encode`.
        let mut events: Vec<LogEvent> = messages.iter().filter_map(|m| serde_json::from_slice(m).ok()).collect();
        // The service requires events in order of time, but the clock may have been set back.
        events.sort_by_key(|e| e.timestamp);
        let mut taken = 0;
        let sorted = events.len() == messages.len() && is_in_order(messages, &events);
        while taken < events.len() {
            let count = batch(&events[taken..]);
            if let Err(e) = self.put(&events[taken..taken + count]).await {
                // If the events were reordered, it is unknown which messages remain.
                return (if sorted { taken } else { 0 }, Err(e));
            }
            taken += count;
        }
        (messages.len(), Ok(()))
    }

    async fn put(&mut self, events: &[LogEvent]) -> io::Result<()> {
        let body = json!({"logGroupName": self.to.group, "logStreamName": self.stream, "logEvents": events});
        let mut answer = self.call("PutLogEvents", &body).await?;
        if kind(&answer) == "ResourceNotFoundException" && self.to.create_stream {
            // The stream was deleted while the container was running.
            self.create().await?;
            answer = self.call("PutLogEvents", &body).await?;
        }
        match kind(&answer).as_str() {
            // The response to the previous call was lost.
            "DataAlreadyAcceptedException" => Ok(()),
            "InvalidParameterException" => {
                tracing::error!(
                    events = events.len(), reason = %answer.words(),
                    "awslogs: the service rejected events; dropping them"
                );
                Ok(())
            }
            _ if answer.status.is_success() => {
                let response: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
                if let Some(refused) = response.get("rejectedLogEventsInfo").filter(|r| !r.is_null()) {
                    tracing::warn!(%refused, "awslogs: the service rejected events that are too old or too new");
                }
                Ok(())
            }
            _ => Err(io::Error::other(format!("failed to put Cloudwatch log events: {}", answer.words()))),
        }
    }
}

fn is_in_order(messages: &[Vec<u8>], events: &[LogEvent]) -> bool {
    messages.iter().zip(events).all(|(m, e)| serde_json::from_slice::<LogEvent>(m).is_ok_and(|m| m.timestamp == e.timestamp))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn batch_stays_within_the_services_limits() {
        let event = |timestamp: i64, bytes: usize| LogEvent { timestamp, message: "x".repeat(bytes) };
        assert_eq!(batch(&[event(0, 1), event(MAX_SPAN - 1, 1), event(MAX_SPAN, 1)]), 2);
        assert_eq!(batch(&vec![event(0, 1); MAX_EVENTS + 1]), MAX_EVENTS);
        assert_eq!(batch(&vec![event(0, (1 << 16) - OVERHEAD); 20]), 16);
        assert_eq!(batch(&[event(0, MAX_BYTES)]), 1);
    }

    #[test]
    fn awslogs_options_are_validated() {
        let of = |pairs: &[(&str, &str)]| {
            let map: BTreeMap<String, String> = pairs.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
            CloudWatchStream::read(&DriverOptions(&map)).map(|s| (s.to_string(), s.create_group, s.create_stream))
        };
        let (group, region) = (("awslogs-group", "g"), ("awslogs-region", "eu-west-1"));
        assert_eq!(of(&[group, region]), Ok(("https://logs.eu-west-1.amazonaws.com/ (log group g)".to_owned(), false, true)));
        let china = of(&[group, ("awslogs-region", "cn-north-1")]).expect("valid").0;
        assert_eq!(china, "https://logs.cn-north-1.amazonaws.com.cn/ (log group g)");
        let own = of(&[group, region, ("awslogs-endpoint", "http://h:1"), ("awslogs-create-stream", "false")]);
        assert_eq!(own, Ok(("http://h:1/ (log group g)".to_owned(), false, false)));
        assert_eq!(of(&[region]), Err("must specify a value for log opt 'awslogs-group'".to_owned()));
        assert!(of(&[group, ("awslogs-region", "a/b")]).expect_err("odd").contains("awslogs-region"));
        assert!(of(&[group, region, ("awslogs-endpoint", "h:1")]).expect_err("odd").contains("awslogs-endpoint"));
    }
}
