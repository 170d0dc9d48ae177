//! Stops all containers before the host goes down. Otherwise systemd would send them SIGTERM instead of their own stop signal,
//! and kill them after 90 seconds. Restart policies apply after the host has booted again.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::BoxFuture;
use skep_types::journal::MAX_GRACE_PERIODS;
use tokio::task::JoinSet;

use super::Container;
use super::lifecycle::{Ending, Request};
use crate::Engine;
use crate::error::Code;

/// Time in seconds for a container to end after its last signal, as in Docker.
const AFTER_KILL: u64 = 5;

/// Returns the max time for ending containers, or `None` for no limit. `timeout` is the daemon's setting in seconds; a container with
/// a longer stop timeout gets its time.
fn limit(timeout: i64, endings: &[Ending]) -> Option<Duration> {
    let timeout = u64::try_from(timeout).ok()?;
    let graces: Option<Vec<u64>> = endings.iter().map(|ending| ending.grace).collect();
    let longest = graces?.into_iter().max().map_or(0, |grace| grace.saturating_add(AFTER_KILL));
    Some(Duration::from_secs(timeout.max(longest)))
}

impl Engine {
    /// Stops all containers at the same time, each with its own stop signal and timeout. From now on, no container is
    /// restarted. `timeout` is the min time in seconds until the daemon gives up; a negative value means no limit.
    pub fn shut_down<'a>(self: &'a Arc<Self>, timeout: i64) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            self.closing.store(true, Ordering::Relaxed);
            let ending = |container: Arc<Container>| Some((container.ending(None, None, &self.stop_timeout).ok()?, container));
            let all: Vec<_> = self.containers().into_iter().filter_map(ending).collect();
            let longest = |(ending, container): &(Ending, Arc<Container>)| {
                let periods = if self.volume_delays(&container.info()).is_empty() { 1 } else { MAX_GRACE_PERIODS };
                Ending { grace: ending.grace.map(|grace| grace.saturating_mul(periods.into())), ..*ending }
            };
            let running: Vec<Ending> = all.iter().filter(|(_, c)| c.is_running()).map(longest).collect();
            let mut stops = JoinSet::new();
            for (ending, container) in all {
                let engine = Arc::clone(self);
                stops.spawn(async move {
                    match engine.change(&container, Request::Stop(ending)).await {
                        Err(e) if e.code != Code::NotModified => {
                            tracing::warn!(container = %container.id, error = %e, "container could not be stopped before the host goes down");
                        }
                        _ => {}
                    }
                });
            }
            let done = async { while stops.join_next().await.is_some() {} };
            let Some(limit) = limit(timeout, &running) else { return done.await };
            if tokio::time::timeout(limit, done).await.is_err() {
                tracing::error!(
                    seconds = limit.as_secs(),
                    containers = stops.len(),
                    "containers did not end in time; stopping without them"
                );
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn containers_get_their_stop_timeout_and_at_least_that_of_the_daemon() {
        let of = |grace| Ending { signal: 15, grace };
        let seconds = |timeout, endings: &[Ending]| limit(timeout, endings).map(|limit| limit.as_secs());
        assert_eq!(seconds(15, &[]), Some(15));
        assert_eq!(seconds(15, &[of(Some(10)), of(Some(1))]), Some(15));
        assert_eq!(seconds(15, &[of(Some(10)), of(Some(60))]), Some(65));
        assert_eq!(seconds(-1, &[of(Some(10))]), None);
        assert_eq!(seconds(15, &[of(None)]), None, "the container may take as long as it needs");
    }
}
