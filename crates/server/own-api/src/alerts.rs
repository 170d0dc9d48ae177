//! `alerts`: the webhook, and the problems of the swarm.

use serde::{Deserialize, Serialize};

/// The state of the alerts. Without a webhook, it has no settings.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct AlertStatus {
    /// Server of the webhook. The rest of its address may contain a secret.
    pub server: Option<String>,
    /// Format of the messages.
    pub format: Option<String>,
    /// Nanoseconds for which a problem must last.
    pub delay: Option<i64>,
    /// Time of the last message.
    pub delivered_at: Option<String>,
    /// The message that is being sent.
    pub pending: Option<PendingAlert>,
    /// Current problems.
    pub problems: Vec<Problem>,
}

/// A message that was not delivered yet.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PendingAlert {
    /// Its creation.
    pub time: String,
    /// Number of attempts so far.
    pub attempts: u32,
    /// Time of the next one.
    pub next_attempt: String,
    /// Error of the last one. Empty while it runs.
    pub error: String,
}

/// A problem of a node, disk or service.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Problem {
    /// Kind of the object.
    pub kind: String,
    /// ID of the object.
    #[serde(rename = "ID")]
    pub id: String,
    /// Description for people.
    pub text: String,
    /// Its start.
    pub since: String,
    /// True if a message has named it.
    pub reported: bool,
    /// Time since which it seems to be over.
    pub gone_since: Option<String>,
}

/// New settings. Missing ones keep their value.
#[derive(Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct AlertSettings {
    /// Address of the webhook. An empty one turns alerts off.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// Format of the messages: `slack`, `discord`, `teams`, `ntfy` or `json`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub format: Option<String>,
    /// Nanoseconds for which a problem must last.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub delay: Option<i64>,
}
