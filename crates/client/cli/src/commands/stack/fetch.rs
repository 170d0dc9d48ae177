//! Concurrent queries for the current state of a stack.

use futures_util::stream::{FuturesUnordered, StreamExt};
use serde_json::Value;
use skep_compose::Stack;

use super::deploy::of_stack;
use super::plan::Current;
use crate::app::Failure;
use crate::client::{Client, query};

/// Error text of Docker's client if the daemon is not a manager.
const NO_MANAGER: &str = "this node is not a swarm manager. Use \"docker swarm init\" or \"docker swarm join\" to connect this node \
                          to swarm and try again";

/// Maximum number of concurrent reads; some registries respond slowly.
pub(super) const READS: usize = 16;
/// Maximum number of concurrent writes. Managers commit simultaneous writes together. But new services in the same
/// network compete for the next free address, and all except one of them have to retry.
pub(super) const WRITES: usize = 4;

/// Runs futures concurrently, at most `max` at a time, and starts them in order. After an error, no further futures are
/// started, but the running ones are completed.
///
/// # Errors
/// Returns the first error.
pub(super) async fn run_concurrently<T, F: Future<Output = Result<T, Failure>>>(
    max: usize,
    work: impl IntoIterator<Item = F>,
) -> Result<Vec<T>, Failure> {
    let mut waiting = work.into_iter();
    let mut running = FuturesUnordered::new();
    let mut failed = None;
    let mut done = Vec::new();
    loop {
        while failed.is_none()
            && running.len() < max
            && let Some(next) = waiting.next()
        {
            running.push(next);
        }
        match running.next().await {
            None => return failed.map_or(Ok(done), Err),
            Some(Ok(one)) => done.push(one),
            Some(Err(e)) => failed = failed.or(Some(e)),
        }
    }
}

fn list(answer: Value) -> Vec<Value> {
    match answer {
        Value::Array(list) => list,
        _ => Vec::new(),
    }
}

/// Queries a list of the API with an optional filter.
pub(super) async fn all(client: &Client, path: &str, filters: &str) -> Result<Vec<Value>, Failure> {
    Ok(list(client.call("GET", &query(path, &[("filters", filters)]), None).await?))
}

/// Returns the services of a stack.
///
/// # Errors
/// Fails if the daemon cannot be reached.
pub async fn services(client: &Client, stack: &str) -> Result<Vec<Value>, Failure> {
    all(client, "/services", &of_stack(stack)).await
}

/// Returns the state of the swarm that a deploy of the stack needs.
///
/// # Errors
/// Fails if the daemon cannot be reached or is not a manager.
pub async fn current(client: &Client, stack: &Stack) -> Result<Current, Failure> {
    let (info, services, others) =
        tokio::join!(client.call("GET", "/info", None), services(client, &stack.name), without_services(client, stack));
    if info?["Swarm"]["ControlAvailable"] != true {
        return Err(Failure::new(client.own_commands(NO_MANAGER)));
    }
    Ok(Current { services: services?, ..others? })
}

/// Returns the networks, secrets and configs that a deploy of the stack needs.
pub(crate) async fn without_services(client: &Client, stack: &Stack) -> Result<Current, Failure> {
    let refers = |list: &str| {
        let named = |s: &skep_compose::StackService| s.body["TaskTemplate"]["ContainerSpec"][list].is_array();
        stack.services.iter().any(named)
    };
    let secrets = !stack.secrets.is_empty() || refers("Secrets");
    let configs = !stack.configs.is_empty() || refers("Configs");
    let when = async |desired: bool, path: &str| if desired { all(client, path, "").await } else { Ok(Vec::new()) };
    let (networks, secrets, configs) =
        tokio::try_join!(all(client, "/networks", ""), when(secrets, "/secrets"), when(configs, "/configs"))?;
    Ok(Current { services: Vec::new(), networks, secrets, configs })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run<T>(work: impl Future<Output = T>) -> T {
        tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(work)
    }

    #[test]
    fn concurrent_run_starts_nothing_after_first_error() {
        let begun = std::cell::Cell::new(0_usize);
        let work = |fails: usize| {
            let begun = &begun;
            (0..100_usize).map(move |n| async move {
                begun.set(begun.get() + 1);
                tokio::task::yield_now().await;
                if n == fails { Err(Failure::new("no")) } else { Ok(n) }
            })
        };
        let mut done = run(run_concurrently(READS, work(1000))).unwrap();
        done.sort_unstable();
        assert_eq!((done, begun.replace(0)), ((0..100).collect(), 100));
        assert_eq!(run(run_concurrently(READS, work(20))), Err(Failure::new("no")));
        assert!(begun.get() > 20 && begun.get() <= 20 + 2 * READS, "{}", begun.get());
    }
}
