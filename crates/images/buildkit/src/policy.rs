//! Source policies: rules of the client that allow, forbid or replace images, downloads and Git repositories. A rule that cannot be
//! applied ends the build, because ignoring it could use a source that the user forbids.

use std::sync::Arc;

use regex::RegexBuilder;
use skep_build::BuildFailure;
use skep_dockerfile::Platform as BuildPlatform;

use crate::failure::of_client;
use crate::message::{
    CheckPolicyRequest, CheckPolicyResponse, PlatformMessage, PolicySelector, Reason, SourceMeta, SourceOperation, SourcePolicy,
};
use crate::session::ClientSessions;

/// Call that decides about a source.
const CHECK: &str = "/moby.buildkit.v1.sourcepolicy.policysession.PolicyVerifier/CheckPolicy";
/// Max replacements of one source. More than a few mean that two rules replace each other's results.
const MAX_REPLACEMENTS: usize = 20;

/// Actions of rules and decisions.
const ALLOW: i32 = 0;
const DENY: i32 = 1;
const CONVERT: i32 = 2;

/// The policies of one build.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Policies {
    /// Rules that the client has sent.
    pub(crate) given: Vec<SourcePolicy>,
    /// ID of the session that decides about each source; empty if there is none.
    pub(crate) session: String,
}

/// The client's rules in a file forbid a source.
fn denied(source: &str) -> BuildFailure {
    BuildFailure::invalid(format!("source {source:?} denied by policy"))
}

/// The client itself has decided against a source. buildx finds the source in this text, to show which rule applied.
fn refused(source: &str, reasons: &[Reason]) -> BuildFailure {
    let reasons: Vec<&str> = reasons.iter().map(|reason| reason.message.as_str()).collect();
    let reasons = if reasons.is_empty() { String::new() } else { format!(": {}", reasons.join("; ")) };
    BuildFailure::invalid(format!("source {source:?} not allowed by policy: action DENY{reasons}"))
}

fn unsupported(what: &str, source: &str) -> BuildFailure {
    BuildFailure::invalid(format!("Skep cannot apply the source policy to {source}: {what} not supported"))
}

/// Max size of a compiled regular expression in bytes.
const MAX_EXPRESSION: usize = 1 << 20;

/// The part of an address that a selector has matched, with the texts of its stars or groups.
#[derive(Debug, Default)]
struct AddressMatch<'a> {
    before: &'a str,
    groups: Vec<&'a str>,
    after: &'a str,
}

/// Applies a selector to an address.
fn select<'a>(selector: &PolicySelector, source: &'a str) -> Result<Option<AddressMatch<'a>>, BuildFailure> {
    let whole = |groups| AddressMatch { groups, ..AddressMatch::default() };
    match selector.match_type {
        0 => Ok(matched(&selector.identifier, source).map(whole)),
        1 => Ok((selector.identifier == source).then(AddressMatch::default)),
        2 => {
            let expression = RegexBuilder::new(&selector.identifier).size_limit(MAX_EXPRESSION).build();
            let expression = expression.map_err(|e| BuildFailure::invalid(format!("invalid source policy: {e}")))?;
            let Some(captures) = expression.captures(source) else { return Ok(None) };
            let range = captures.get(0).map(|all| all.range()).unwrap_or_default();
            let groups = captures.iter().skip(1).map(|group| group.map_or("", |group| group.as_str())).collect();
            Ok(Some(AddressMatch { before: &source[..range.start], groups, after: &source[range.end..] }))
        }
        other => Err(unsupported(&format!("match type {other} is"), source)),
    }
}

/// Matches a text with a pattern that may contain `*`. Returns the texts that the stars stand for.
fn matched<'a>(pattern: &str, text: &'a str) -> Option<Vec<&'a str>> {
    let mut parts = pattern.split('*');
    let mut rest = text.strip_prefix(parts.next()?)?;
    let parts: Vec<&str> = parts.collect();
    let Some((last, middle)) = parts.split_last() else { return rest.is_empty().then(Vec::new) };
    let mut found = Vec::new();
    for part in middle {
        let at = rest.find(part)?;
        found.push(&rest[..at]);
        rest = &rest[at + part.len()..];
    }
    found.push(rest.strip_suffix(last)?);
    Some(found)
}

/// Inserts the texts of stars: `${1}` or `$1` is the first.
fn filled(template: &str, stars: &[&str]) -> String {
    let numbered = stars.iter().enumerate().rev();
    numbered.fold(template.to_owned(), |text, (at, star)| {
        text.replace(&format!("${{{}}}", at + 1), star).replace(&format!("${}", at + 1), star)
    })
}

/// Applies the rules of a policy once. Returns the replacement, if there is one.
fn apply(policy: &SourcePolicy, source: &str) -> Result<Option<String>, BuildFailure> {
    let mut is_denied = false;
    for rule in &policy.rules {
        let selector = rule.selector.clone().unwrap_or_default();
        let Some(found) = select(&selector, source)? else { continue };
        if let Some(constraint) = selector.constraints.first() {
            return Err(unsupported(&format!("a condition on {} is", constraint.key), source));
        }
        match rule.action {
            ALLOW => is_denied = false,
            DENY => is_denied = true,
            CONVERT => {
                let update = rule.updates.clone().unwrap_or_default();
                if let Some(name) = update.attrs.keys().next() {
                    return Err(unsupported(&format!("setting {name} is"), source));
                }
                let new = format!("{}{}{}", found.before, filled(&update.identifier, &found.groups), found.after);
                if !new.is_empty() && new != source {
                    return Ok(Some(new));
                }
            }
            other => return Err(unsupported(&format!("action {other} is"), source)),
        }
    }
    if is_denied { Err(denied(source)) } else { Ok(None) }
}

/// Applies the rules of a client. Returns the address to use.
fn apply_all(policies: &[SourcePolicy], source: &str) -> Result<String, BuildFailure> {
    let mut current = source.to_owned();
    for _ in 0..MAX_REPLACEMENTS {
        let replaced = policies.iter().map(|policy| apply(policy, &current)).find_map(Result::transpose).transpose()?;
        match replaced {
            Some(new) => current = new,
            None => return Ok(current),
        }
    }
    Err(BuildFailure::invalid(format!("the rules of the source policy replace {source} again and again")))
}

impl Policies {
    /// Returns the address to use instead of a source, or `None` for the source itself.
    pub(crate) async fn permit(
        &self,
        sessions: &Arc<ClientSessions>,
        platform: &BuildPlatform,
        source: &str,
    ) -> Result<Option<String>, BuildFailure> {
        let mut current = apply_all(&self.given, source)?;
        if !self.session.is_empty() {
            current = self.ask(sessions, platform, current).await?;
        }
        Ok(Some(current).filter(|current| current != source))
    }

    async fn ask(
        &self,
        sessions: &Arc<ClientSessions>,
        platform: &BuildPlatform,
        source: String,
    ) -> Result<String, BuildFailure> {
        let what = format!("check the policy for {source}");
        let session = sessions.get(&self.session).await.map_err(|e| of_client(&what, &e))?;
        let BuildPlatform { os, architecture, variant } = platform.clone();
        let meta = SourceMeta { source: Some(SourceOperation { identifier: source.clone(), ..SourceOperation::default() }) };
        let request = CheckPolicyRequest { platform: Some(PlatformMessage { architecture, os, variant }), source: Some(meta) };
        let answer: CheckPolicyResponse = session.call(CHECK, request).await.map_err(|e| of_client(&what, &e))?;
        let Some(decision) = answer.decision else {
            return Err(unsupported("it needs facts about the content of the source, which are", &source));
        };
        match decision.action {
            ALLOW => Ok(source),
            DENY => Err(refused(&source, &decision.messages)),
            _ => match decision.update {
                Some(update) if update.attrs.is_empty() && !update.identifier.is_empty() => Ok(update.identifier),
                _ => Err(unsupported("new options of a source are", &source)),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::{PolicyRule, PolicyUpdate};

    fn rule(action: i32, match_type: i32, identifier: &str, to: &str) -> PolicyRule {
        let selector = PolicySelector { identifier: identifier.to_owned(), match_type, ..PolicySelector::default() };
        let updates = PolicyUpdate { identifier: to.to_owned(), ..PolicyUpdate::default() };
        PolicyRule { action, selector: Some(selector), updates: Some(updates) }
    }

    fn check(rules: &[PolicyRule], source: &str) -> Result<String, String> {
        apply_all(&[SourcePolicy { rules: rules.to_vec() }], source).map_err(|e| e.message)
    }

    #[test]
    fn the_last_rule_that_matches_decides() {
        let rules = [
            rule(DENY, 0, "*", ""),
            rule(ALLOW, 0, "docker-image://docker.io/*", ""),
            rule(DENY, 1, "docker-image://docker.io/x", ""),
        ];
        assert!(check(&rules, "docker-image://docker.io/library/alpine:3").is_ok());
        for source in ["docker-image://docker.io/x", "https://a.org/x"] {
            assert_eq!(check(&rules, source), Err(format!("source {source:?} denied by policy")));
        }
    }

    #[test]
    fn sources_are_replaced_and_checked_again() {
        let rules = [rule(CONVERT, 0, "https://a.org/*/*", "https://b.org/${2}/$1"), rule(DENY, 0, "https://b.org/x/*", "")];
        assert_eq!(check(&rules, "https://a.org/1/2").as_deref(), Ok("https://b.org/2/1"));
        assert!(check(&rules, "https://a.org/1/x").is_err());
        assert_eq!(check(&[rule(CONVERT, 2, ":v([0-9]+)$", ":$1")], "a:v12").as_deref(), Ok("a:12"));
        let endless = [rule(CONVERT, 1, "a", "b"), rule(CONVERT, 1, "b", "a")];
        assert!(check(&endless, "a").unwrap_err().contains("again and again"));
    }

    #[test]
    fn rules_that_cannot_be_applied_end_the_build() {
        assert!(check(&[rule(DENY, 3, "a", "")], "a").unwrap_err().contains("match type 3 is not supported"));
        assert!(check(&[rule(7, 0, "*", "")], "a").unwrap_err().contains("action 7 is not supported"));
        assert!(check(&[rule(DENY, 2, "(", "")], "a").unwrap_err().contains("invalid source policy"));
    }

    #[test]
    fn stars_match_any_text() {
        assert_eq!(matched("a*c*", "abcd"), Some(vec!["b", "d"]));
        assert_eq!((matched("a", "a"), matched("a", "ab"), matched("a*b", "a")), (Some(vec![]), None, None));
        assert_eq!(matched("ab*b", "ab"), None);
    }
}
