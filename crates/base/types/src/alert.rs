//! Alerts: messages to a webhook when a problem of the swarm lasts, and when it is over. Their whole state is part of the tables, so a new
//! leader neither repeats nor forgets a message.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{NodeId, Secret, ServiceId, Time};

/// Time for which a problem must last before it is reported, unless the user sets another one.
pub const DEFAULT_DELAY: Duration = Duration::from_secs(60);
/// Shortest and longest time that users can set. Normal restarts take about a second.
pub const DELAYS: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(24 * 3600));
/// Max length of an address, which every manager stores.
const MAX_URL: usize = 2048;

/// Format of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum AlertFormat {
    /// Slack, Mattermost, Rocket.Chat and others with the same format.
    Slack,
    /// Discord.
    Discord,
    /// Microsoft Teams.
    Teams,
    /// ntfy.
    Ntfy,
    /// All fields as JSON, for other programs.
    Json,
}

impl AlertFormat {
    /// All formats.
    pub const ALL: [Self; 5] = [Self::Slack, Self::Discord, Self::Teams, Self::Ntfy, Self::Json];

    /// Name in the API and on the command line.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Slack => "slack",
            Self::Discord => "discord",
            Self::Teams => "teams",
            Self::Ntfy => "ntfy",
            Self::Json => "json",
        }
    }

    /// Returns the format of the service that usually has such an address.
    #[must_use]
    pub fn of(url: &str) -> Self {
        let (host, path) = split(url);
        let host = host.rsplit_once(':').map_or(host, |(name, _)| name).to_ascii_lowercase();
        let belongs_to = |domain: &str| host.strip_suffix(domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'));
        if belongs_to("discord.com") || belongs_to("discordapp.com") {
            // Discord also accepts messages for Slack.
            if path.trim_end_matches('/').ends_with("/slack") { Self::Slack } else { Self::Discord }
        } else if ["office.com", "logic.azure.com", "powerplatform.com"].into_iter().any(belongs_to) {
            Self::Teams
        } else if host.split('.').any(|part| part == "ntfy") {
            Self::Ntfy
        } else if belongs_to("slack.com") || path.starts_with("/hooks/") {
            Self::Slack
        } else {
            Self::Json
        }
    }
}

/// Splits an address into `host[:port]` and the path with everything after it. User and password are left out.
fn split(url: &str) -> (&str, &str) {
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    let (authority, path) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
    (authority.rsplit_once('@').map_or(authority, |(_, host)| host), path)
}

/// Checks the address of a webhook, which errors call `subject`. It may contain a secret, so they do not repeat it.
///
/// # Errors
/// A description of the error for the user.
pub fn check_url(url: &str, subject: &str) -> Result<(), String> {
    let has_scheme = url.starts_with("https://") || url.starts_with("http://");
    if !has_scheme || split(url).0.trim_start_matches(':').is_empty() {
        return Err(format!("{subject} must begin with https://HOST or http://HOST"));
    }
    if url.len() > MAX_URL {
        return Err(format!("{subject} is too long: at most {MAX_URL} characters"));
    }
    if url.contains(|c: char| c.is_whitespace() || c.is_control()) {
        return Err(format!("{subject} contains a space or a control character"));
    }
    Ok(())
}

/// Destination of the messages.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Webhook {
    /// Address. It often contains the only secret that is needed to send messages, so it is never shown.
    pub url: Secret,
    /// Format of the messages.
    pub format: AlertFormat,
    /// Time for which a problem must last before it is reported, and for which it must be gone before its end is reported.
    pub delay: Duration,
}

impl Webhook {
    /// Returns the server of the address, without the parts that can contain a secret.
    #[must_use]
    pub fn host(&self) -> &str {
        split(&self.url).0
    }
}

/// The object that has a problem. Each object has at most one problem at a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum AlertSubject {
    /// A node.
    Node(NodeId),
    /// The disk of a node.
    Disk(NodeId),
    /// A service.
    Service(ServiceId),
}

impl AlertSubject {
    /// Returns the kind and the id of the object.
    #[must_use]
    pub fn parts(&self) -> (&'static str, String) {
        match self {
            Self::Node(id) => ("node", id.to_string()),
            Self::Disk(id) => ("disk", id.to_string()),
            Self::Service(id) => ("service", id.to_string()),
        }
    }
}

/// The order in which the problems of an object hide each other. With all but the last one, the object still works.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
pub enum Severity {
    /// A label has no effect, a node has a warning, or its disk is almost full.
    Warning,
    /// An update is paused.
    Pause,
    /// A certificate is missing or is not renewed.
    Certificate,
    /// A backup has failed or is late.
    Backup,
    /// A standby is missing or behind.
    Standby,
    /// The object does not work. Also each problem that 0.2.0 has stored.
    #[default]
    Failure,
}

/// A problem that lasts, or whose end was not reported yet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownProblem {
    /// The object.
    pub subject: AlertSubject,
    /// Description for users, such as `node w2 does not answer`.
    pub text: String,
    /// Start of the problem.
    pub since: Time,
    /// Time since which the problem is gone. `None` while it lasts.
    #[serde(default)]
    pub gone_at: Option<Time>,
    /// A message about the problem was created.
    #[serde(default)]
    pub is_reported: bool,
    /// The object is reported again if it gets a more severe problem.
    #[serde(default)]
    pub severity: Severity,
    /// Start of such a problem.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub worse_since: Option<Time>,
}

/// A line of a message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlertLine {
    /// The object.
    pub subject: AlertSubject,
    /// Description of the problem.
    pub text: String,
    /// Start of the problem.
    pub since: Time,
    /// End of the problem. `None` if it has begun.
    #[serde(default)]
    pub ended: Option<Time>,
}

/// A message that was not delivered yet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlertMessage {
    /// Number of the message in this swarm.
    pub number: u64,
    /// Time of the message.
    pub time: Time,
    /// Problems that have begun or ended.
    pub lines: Vec<AlertLine>,
    /// Number of further problems, which are too many for one message.
    #[serde(default)]
    pub more: u64,
    /// Number of attempts to send the message.
    #[serde(default)]
    pub attempts: u32,
    /// Time of the next attempt. Until then, an earlier attempt may still succeed, also that of a former leader.
    #[serde(default)]
    pub next_attempt: Time,
    /// Result of the last attempt. Empty if it is unknown.
    #[serde(default)]
    pub error: String,
}

/// A failed attempt to send a message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AlertFailure {
    /// Reason for the user. It never contains the address, except for its server.
    pub text: String,
    /// Delay before the next attempt that the server has requested.
    pub retry_after: Option<Duration>,
}

impl From<String> for AlertFailure {
    fn from(text: String) -> Self {
        Self { text, retry_after: None }
    }
}

/// Settings and state of the alerts.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Alerts {
    /// Destination. `None` if there are no alerts.
    #[serde(default)]
    pub webhook: Option<Webhook>,
    /// The known problems. Their number is limited.
    #[serde(default)]
    pub problems: Vec<KnownProblem>,
    /// The message that is being sent. Later problems wait for it.
    #[serde(default)]
    pub message: Option<AlertMessage>,
    /// Number of the last message.
    #[serde(default)]
    pub last_number: u64,
    /// Time at which the last message was delivered.
    #[serde(default)]
    pub delivered_at: Option<Time>,
    /// Incidents up to this index of the log have been reported. `None` until the leader has looked for the first time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub incidents_after: Option<u64>,
}

impl Alerts {
    /// Returns a copy for clients. Of the address, only the server remains.
    #[must_use]
    pub fn redacted(&self) -> Self {
        let mut shown = self.clone();
        if let Some(webhook) = &mut shown.webhook {
            webhook.url = Secret(webhook.host().to_owned());
        }
        shown
    }
}

/// A request about alerts. The response to each is [`crate::control::ControlResponse::Alerts`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AlertRequest {
    /// Get the settings and the present problems.
    Get,
    /// Change the settings. `None` keeps a value.
    Configure {
        /// Address of the webhook. Empty to send no alerts.
        url: Option<Secret>,
        /// Format of the messages. The default depends on the address.
        format: Option<AlertFormat>,
        /// See [`Webhook::delay`].
        delay: Option<Duration>,
    },
    /// Send a test message, and wait for the result.
    Test,
    /// Result of an attempt to send a message, from the manager that made it.
    Delivered {
        /// Number of the message.
        number: u64,
        /// Reason of a failure. `None` if the message was delivered.
        error: Option<String>,
        /// See [`AlertFailure::retry_after`].
        #[serde(default, skip_serializing_if = "Option::is_none")]
        retry_after: Option<Duration>,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn format_follows_from_the_address() {
        for (url, format) in [
            ("https://hooks.slack.com/services/T0/B0/x", AlertFormat::Slack),
            ("https://chat.example.org/hooks/abc", AlertFormat::Slack),
            ("https://discord.com/api/webhooks/1/x", AlertFormat::Discord),
            ("https://discord.com/api/webhooks/1/x/slack", AlertFormat::Slack),
            ("https://notdiscord.com/api/webhooks/1/x", AlertFormat::Json),
            ("https://example.webhook.office.com/webhookb2/x", AlertFormat::Teams),
            ("https://prod-1.westeurope.logic.azure.com:443/workflows/x?sig=y", AlertFormat::Teams),
            ("https://ntfy.sh/my-topic", AlertFormat::Ntfy),
            ("http://user:word@ntfy.example.org:8080/my-topic", AlertFormat::Ntfy),
            ("http://10.0.0.9:9000/alerts?from=ntfy.sh", AlertFormat::Json),
        ] {
            assert_eq!(AlertFormat::of(url), format, "{url}");
        }
    }

    #[test]
    fn errors_and_copies_do_not_contain_the_secret() {
        for url in [
            "",
            "secret",
            "ftp://secret",
            "https://",
            "https://:/secret",
            "http:///secret",
            "https://h/se cret",
            "https://h/\nsecret",
        ] {
            let error = check_url(url, "the address for alerts").expect_err(url);
            assert!(!error.contains("secret") && error.starts_with("the address for alerts"), "{error}");
        }
        assert!(check_url(&format!("https://h/{}", "x".repeat(MAX_URL)), "it").is_err());
        let url = "https://me:secret@example.org:8443/secret?token=secret";
        assert_eq!(check_url(url, "it"), Ok(()));
        let webhook = Webhook { url: Secret(url.to_owned()), format: AlertFormat::Json, delay: DEFAULT_DELAY };
        let alerts = Alerts { webhook: Some(webhook), ..Alerts::default() };
        assert!(!format!("{alerts:?}").contains("secret"));
        assert_eq!(alerts.redacted().webhook.map(|webhook| webhook.url.0), Some("example.org:8443".to_owned()));
    }
}
