//! SSH keys with which a pipeline deploys one stack.

use serde::{Deserialize, Serialize};

use crate::Time;

/// Start of the names of a key's previews. A number follows, so that no other stack has such a name by accident.
pub const PREVIEW_PREFIX: &str = "pr-";

/// The right to deploy a stack and its previews.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct StackKey {
    /// Start of the SHA-256 of the public key, in hex.
    pub id: String,
    /// Name of the stack.
    pub stack: String,
    /// It has only the previews, and not the stack itself.
    pub is_for_previews: bool,
    /// Algorithm and base64, as in `authorized_keys`.
    pub public_key: String,
    /// Comment in the file of the public key.
    pub comment: String,
    /// Host names besides those that the stack has. `*.` stands for all names below a domain.
    pub hosts: Vec<String>,
    /// Published ports besides those that the stack has.
    pub ports: Vec<u16>,
    /// Time at which it was added.
    pub created_at: Time,
    /// Time of a recent connection.
    pub used_at: Option<Time>,
}

/// The part of a swarm that a stack is for a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OwnStack<'a> {
    /// The stack itself.
    Main,
    /// The preview with this name, such as `pr-42`.
    Preview(&'a str),
}

/// True for the name of a preview that keys can have.
#[must_use]
pub fn is_preview(name: &str) -> bool {
    name.strip_prefix(PREVIEW_PREFIX)
        .is_some_and(|number| !number.is_empty() && number.bytes().all(|digit| digit.is_ascii_digit()))
}

/// Returns the stack whose keys have a stack with this name as a preview.
#[must_use]
pub fn main_of(stack: &str) -> Option<&str> {
    stack.match_indices('-').find_map(|(at, _)| (at > 0 && is_preview(&stack[at + 1..])).then(|| &stack[..at]))
}

impl StackKey {
    /// Returns `None` for the stack of another owner.
    #[must_use]
    pub fn own<'a>(&self, stack: &'a str) -> Option<OwnStack<'a>> {
        match stack.strip_prefix(&self.stack)? {
            "" => (!self.is_for_previews).then_some(OwnStack::Main),
            rest => rest.strip_prefix('-').filter(|name| is_preview(name)).map(OwnStack::Preview),
        }
    }

    /// True if the key was given this host name.
    #[must_use]
    pub fn has_host(&self, host: &str) -> bool {
        let covers = |given: &String| given.strip_prefix('*').map_or(given == host, |domain| host.ends_with(domain));
        self.hosts.iter().any(covers)
    }

    /// Returns the name in histories and events.
    #[must_use]
    pub fn name(&self) -> String {
        if self.comment.is_empty() { format!("key {}", self.id) } else { format!("key {} ({})", self.id, self.comment) }
    }
}

/// A change of the keys.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyRequest {
    /// Add a key. The leader sets its times.
    Add(Box<StackKey>),
    /// Remove the key with this ID.
    Remove(String),
    /// Note that the key with this ID has connected.
    Use(String),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_has_its_stack_and_numbered_previews() {
        let mut key = StackKey { stack: "shop".into(), ..StackKey::default() };
        assert_eq!([key.own("shop"), key.own("shop-pr-42")], [Some(OwnStack::Main), Some(OwnStack::Preview("pr-42"))]);
        for other in
            ["", "sho", "shops", "shop-admin", "shop_pr-1", "shop-pr-", "shop-pr-1a", "shop-admin-pr-1", "shop-pr-1-pr-2"]
        {
            assert_eq!(key.own(other), None, "{other}");
        }
        key.is_for_previews = true;
        assert_eq!([key.own("shop"), key.own("shop-pr-1")], [None, Some(OwnStack::Preview("pr-1"))]);
    }

    #[test]
    fn only_numbered_previews_have_a_main_stack() {
        assert_eq!(["shop-pr-1", "a-b-pr-1-pr-2"].map(main_of), [Some("shop"), Some("a-b-pr-1")]);
        assert_eq!(["shop", "pr-1", "-pr-1", "shop-pr-", "shop-pr-1a"].map(main_of), [None; 5]);
    }

    #[test]
    fn wildcard_covers_only_names_below_its_domain() {
        let key = StackKey { hosts: vec!["*.shop.test".into(), "api.test".into()], ..StackKey::default() };
        assert!(["a.shop.test", "a.b.shop.test", "api.test"].iter().all(|host| key.has_host(host)));
        assert!(!["shop.test", "myshop.test", "a.api.test"].iter().any(|host| key.has_host(host)));
    }
}
