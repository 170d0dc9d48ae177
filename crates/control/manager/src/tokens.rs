//! Join tokens: the two permanent ones, and those with limits, which expire and may allow a limited number of nodes.

use std::time::Duration;

use skep_pki::{JoinToken, token_digest};
use skep_state::{ObjectKey, Op, Transaction};
use skep_types::control::{Code, ControlError, ControlResponse};
use skep_types::object::Cluster;
use skep_types::spec::Role;
use skep_types::token::{DEFAULT_LIFETIME, LimitedToken};
use skep_types::{Secret, Time};

use crate::control::DecisionError;
use crate::error::{invalid, rpc};
use crate::shared::Shared;

/// Maximum number of tokens with limits. They are part of the cluster object, which is written whenever one is used.
const MAX_TOKENS: usize = 100;
/// Time for which expired tokens are remembered, so that a host that uses one learns the reason for its failure.
const REMEMBERED: Duration = Duration::from_secs(24 * 3600);

/// Permission to join that a token grants.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Permission {
    pub(crate) role: Role,
    /// The token has limits, so [`count_use`] must be called.
    pub(crate) limited: bool,
}

/// Compares two tokens or digests in constant time.
pub(crate) fn same(a: &[u8], b: &[u8]) -> bool {
    a.len() == b.len() && a.iter().zip(b).fold(0, |acc, (x, y)| acc | (x ^ y)) == 0
}

fn permanent(c: &Cluster, role: Role) -> &str {
    match role {
        Role::Manager => &c.manager_token,
        Role::Worker => &c.worker_token,
    }
}

/// Reason why a token is no longer valid. Does not consider how often it was used.
fn end(c: &Cluster, token: &LimitedToken, now: Time) -> Option<&'static str> {
    if token.permanent != token_digest(permanent(c, token.role)) {
        Some("was revoked when the join tokens of the swarm were replaced")
    } else if token.expires_at <= now {
        Some("has expired")
    } else {
        None
    }
}

fn refuse(token: &LimitedToken, reason: &str) -> ControlError {
    let role = token.role.as_str();
    invalid(format!("this join token {reason}: get a new one with `skep swarm join-token {role}` on a manager"))
}

/// Checks a join token. A token without remaining uses is accepted here, because a node may repeat its request.
pub(crate) fn check(c: &Cluster, token: &str, now: Time) -> Result<Permission, ControlError> {
    if let Some(role) =
        [Role::Manager, Role::Worker].into_iter().find(|role| same(token.as_bytes(), permanent(c, *role).as_bytes()))
    {
        return Ok(Permission { role, limited: false });
    }
    let digest = token_digest(token);
    let Some(found) = c.limited_tokens.iter().find(|t| t.digest == digest) else {
        return Err(invalid("A valid join token is necessary to join this cluster"));
    };
    match end(c, found, now) {
        Some(reason) => Err(refuse(found, reason)),
        None => Ok(Permission { role: found.role, limited: true }),
    }
}

/// Returns the cluster object after one more use of a token that [`check`] has accepted.
pub(crate) fn count_use(c: &Cluster, token: &str, now: Time) -> Result<Cluster, ControlError> {
    let (mut new, digest) = (c.clone(), token_digest(token));
    if let Some(used) = new.limited_tokens.iter_mut().find(|t| t.digest == digest) {
        used.remaining = match used.remaining {
            Some(0) => return Err(refuse(used, "has no uses left")),
            remaining => remaining.map(|n| n - 1),
        };
    }
    forget_expired(&mut new, now);
    Ok(new)
}

/// Removes the tokens that expired some time ago.
pub(crate) fn forget_expired(c: &mut Cluster, now: Time) {
    c.limited_tokens.retain(|t| t.expires_at.after(REMEMBERED) > now);
}

fn limited(c: &Cluster, text: &str, role: Role, expires_at: Time, uses: Option<u32>) -> LimitedToken {
    let permanent = token_digest(permanent(c, role));
    LimitedToken { digest: token_digest(text), role, expires_at, remaining: uses, permanent }
}

/// Adds a token to the cluster object. If there are too many, the one that expires first among those that have ended is
/// forgotten.
fn add(c: &Cluster, token: LimitedToken, now: Time) -> Result<Cluster, ControlError> {
    let mut new = c.clone();
    forget_expired(&mut new, now);
    if new.limited_tokens.len() >= MAX_TOKENS {
        let has_ended = |t: &LimitedToken| t.remaining == Some(0) || end(c, t, now).is_some();
        let ended = new.limited_tokens.iter().enumerate().filter(|(_, t)| has_ended(t));
        let Some((first, _)) = ended.min_by_key(|(_, t)| t.expires_at) else {
            let text = "join tokens with limits are valid: wait until one expires, or revoke all with";
            let role = token.role.as_str();
            return Err(rpc(
                Code::FailedPrecondition,
                format!("already {MAX_TOKENS} {text} `skep swarm join-token --rotate {role}`"),
            ));
        };
        new.limited_tokens.remove(first);
    }
    new.limited_tokens.push(token);
    Ok(new)
}

/// Creates a join token that expires after `lifetime`, and with which at most `uses` nodes can join.
pub(crate) async fn create(
    shared: &Shared,
    role: Role,
    lifetime: Option<Duration>,
    uses: Option<u32>,
) -> Result<ControlResponse, ControlError> {
    if lifetime == Some(Duration::ZERO) || uses == Some(0) {
        return Err(invalid("a join token must be valid for some time and for at least one node"));
    }
    let secret = shared.clock.random();
    let decision = shared.decide(|store| -> Result<_, DecisionError> {
        let c = store.cluster().ok_or_else(|| rpc(Code::Internal, "the swarm is not set up yet"))?;
        let now = shared.clock.now();
        let text = JoinToken::new(&c.root_ca_cert, secret).map_err(|e| rpc(Code::Internal, e))?.to_string();
        let expires_at = now.after(lifetime.unwrap_or(DEFAULT_LIFETIME));
        let op = Op::PutCluster(Box::new(add(c, limited(c, &text, role, expires_at, uses), now)?));
        let transaction = Transaction::new(now, vec![(ObjectKey::Cluster, c.meta.version)], vec![op]);
        Ok((transaction, ControlResponse::JoinTokenCreated { token: Secret(text), expires_at }))
    });
    Ok(decision.await?)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::rotation::tests::cluster;
    use proptest::prelude::*;

    const SECOND: i64 = 1_000_000_000;

    fn swarm() -> Cluster {
        Cluster { worker_token: "worker".into(), manager_token: "manager".into(), ..cluster() }
    }

    /// Lets a node join and returns the error text.
    fn join(c: &mut Cluster, token: &str, now: Time) -> Result<Role, String> {
        let permission = check(c, token, now).map_err(|e| e.message)?;
        if permission.limited {
            *c = count_use(c, token, now).map_err(|e| e.message)?;
        }
        Ok(permission.role)
    }

    fn with(c: &Cluster, text: &str, expires_at: i64, uses: Option<u32>) -> Cluster {
        add(c, limited(c, text, Role::Worker, Time(expires_at), uses), Time(1)).unwrap()
    }

    #[test]
    fn ended_tokens_are_refused_with_reason() {
        let mut c = with(&with(&swarm(), "once", 10, Some(1)), "many", 20, None);
        assert_eq!(join(&mut c, "once", Time(2)), Ok(Role::Worker));
        let next = "get a new one with `skep swarm join-token worker` on a manager";
        let refused = |reason: &str| Err(format!("rpc error: code = InvalidArgument desc = this join token {reason}: {next}"));
        assert_eq!(join(&mut c, "once", Time(2)), refused("has no uses left"));
        assert_eq!(join(&mut c, "once", Time(10)), refused("has expired"));
        assert_eq!(join(&mut c, "many", Time(19)), Ok(Role::Worker));
        assert_eq!(join(&mut c, "manager", Time(99)), Ok(Role::Manager));
        c.worker_token = "new".into();
        assert_eq!(join(&mut c, "many", Time(3)), refused("was revoked when the join tokens of the swarm were replaced"));
        assert!(join(&mut c, "worker", Time(3)).unwrap_err().ends_with("A valid join token is necessary to join this cluster"));
    }

    #[test]
    fn number_of_tokens_is_limited() {
        let mut c = with(&swarm(), "used", 1000, Some(1));
        join(&mut c, "used", Time(1)).unwrap();
        for i in 1..MAX_TOKENS {
            c = with(&c, &i.to_string(), 2000, Some(1));
        }
        c = with(&c, "last", 2000, None);
        assert_eq!(c.limited_tokens.len(), MAX_TOKENS);
        assert!(check(&c, "used", Time(1)).is_err() && check(&c, "1", Time(1)).is_ok());
        let more = limited(&c, "more", Role::Worker, Time(5), None);
        let refused = add(&c, more.clone(), Time(1)).unwrap_err().message;
        assert!(refused.contains("already 100 join tokens") && refused.contains("--rotate worker"), "{refused}");
        assert_eq!(add(&c, more, Time(2000).after(REMEMBERED)).unwrap().limited_tokens.len(), 1);
    }

    #[derive(Debug, Clone)]
    enum Step {
        Create { lifetime: i64, uses: Option<u32> },
        Join(prop::sample::Index),
        Rotate,
        Wait(i64),
    }

    fn step() -> impl Strategy<Value = Step> {
        prop_oneof![
            3 => (1..60i64, prop::option::of(1..4u32)).prop_map(|(lifetime, uses)| Step::Create { lifetime, uses }),
            9 => any::<prop::sample::Index>().prop_map(Step::Join),
            1 => Just(Step::Rotate),
            2 => (0..30i64).prop_map(Step::Wait),
        ]
    }

    proptest! {
        #[test]
        fn limits_hold_in_any_order(steps in prop::collection::vec(step(), 1..80)) {
            let (mut c, mut now, mut rotations) = (swarm(), 1, 0);
            // For each token: its end, its remaining uses, and the number of rotations before it was created.
            let mut model: Vec<(i64, Option<u32>, u32)> = Vec::new();
            for step in steps {
                match step {
                    Step::Create { lifetime, uses } => {
                        let end = now + lifetime * SECOND;
                        let token = limited(&c, &model.len().to_string(), Role::Worker, Time(end), uses);
                        c = add(&c, token, Time(now)).unwrap();
                        model.push((end, uses, rotations));
                    }
                    Step::Join(_) if model.is_empty() => {}
                    Step::Join(which) => {
                        let which = which.index(model.len());
                        let (end, left, created) = &mut model[which];
                        let allowed = now < *end && *left != Some(0) && *created == rotations;
                        prop_assert_eq!(join(&mut c, &which.to_string(), Time(now)).is_ok(), allowed);
                        if allowed {
                            *left = left.map(|n| n - 1);
                        }
                    }
                    Step::Rotate => {
                        rotations += 1;
                        c.worker_token = format!("worker{rotations}");
                    }
                    Step::Wait(seconds) => now += seconds * SECOND,
                }
            }
        }
    }
}
