//! Messages of source policies: rules that allow, forbid or replace the sources of a build.

use std::collections::BTreeMap;

use prost::Message;

use super::{PlatformMessage, SourceOperation};

/// A list of rules.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct SourcePolicy {
    /// The rules. The last one that matches a source counts.
    #[prost(message, repeated, tag = "2")]
    pub(crate) rules: Vec<PolicyRule>,
}

/// A rule.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct PolicyRule {
    /// 0 allows the source, 1 forbids it, and 2 replaces it.
    #[prost(int32, tag = "1")]
    pub(crate) action: i32,
    /// The sources to which the rule applies.
    #[prost(message, optional, tag = "2")]
    pub(crate) selector: Option<PolicySelector>,
    /// The replacement.
    #[prost(message, optional, tag = "3")]
    pub(crate) updates: Option<PolicyUpdate>,
}

/// Selects sources.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct PolicySelector {
    /// Pattern of the address.
    #[prost(string, tag = "1")]
    pub(crate) identifier: String,
    /// 0 for a pattern with `*`, 1 for an exact address, 2 for a regular expression.
    #[prost(int32, tag = "2")]
    pub(crate) match_type: i32,
    /// Conditions on the options of the source.
    #[prost(message, repeated, tag = "3")]
    pub(crate) constraints: Vec<PolicyConstraint>,
}

/// A condition on an option of a source.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct PolicyConstraint {
    /// Name of the option.
    #[prost(string, tag = "1")]
    pub(crate) key: String,
}

/// Replaces a source.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct PolicyUpdate {
    /// New address. `${1}` is the text that the first `*` of the selector stands for.
    #[prost(string, tag = "1")]
    pub(crate) identifier: String,
    /// New options.
    #[prost(btree_map = "string, string", tag = "2")]
    pub(crate) attrs: BTreeMap<String, String>,
}

/// Requests the client's decision whether a build may use a source.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct CheckPolicyRequest {
    /// Platform of the build.
    #[prost(message, optional, tag = "1")]
    pub(crate) platform: Option<PlatformMessage>,
    /// The source.
    #[prost(message, optional, tag = "2")]
    pub(crate) source: Option<SourceMeta>,
}

/// Facts about a source.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct SourceMeta {
    /// The source itself.
    #[prost(message, optional, tag = "1")]
    pub(crate) source: Option<SourceOperation>,
}

/// The client's answer: a decision, or a request for more facts about the source.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct CheckPolicyResponse {
    /// The decision.
    #[prost(message, optional, tag = "1")]
    pub(crate) decision: Option<PolicyDecision>,
    /// The source about which the client needs more facts.
    #[prost(message, optional, tag = "2")]
    pub(crate) request: Option<SourceMeta>,
}

/// A decision about a source.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct PolicyDecision {
    /// The action, as in [`PolicyRule`].
    #[prost(int32, tag = "1")]
    pub(crate) action: i32,
    /// Reasons.
    #[prost(message, repeated, tag = "2")]
    pub(crate) messages: Vec<Reason>,
    /// The replacement.
    #[prost(message, optional, tag = "3")]
    pub(crate) update: Option<SourceOperation>,
}

/// Why a source is forbidden.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Reason {
    /// Text for the user.
    #[prost(string, tag = "1")]
    pub(crate) message: String,
}
