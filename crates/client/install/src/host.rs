//! The `host` commands: machines that are set up over SSH.

mod add;
mod cloud_init;
mod dry_run;
mod health;
mod list;
mod member;
mod new_swarm;
mod package;
mod probe;
mod program;
mod reboot;
mod remove;
mod report;
mod session;
mod target;
mod upgrade;

use std::cell::Cell;
use std::time::{Duration, Instant};

use serde_json::Value;
use skep_cli::app::Failure;
use skep_cli::client::NO_LEADER;
use skep_cli::commands::FORMAT;
use skep_cli::commands::node::volumes::VOLUMES;
use skep_cli::grammar::{Arity, Command};
use skep_cli::output::warn;

use self::program::PACKAGE;

const ADD: &str = "
    --advertise-addr string Interface or address of the hosts for other nodes
    --dry-run bool Check the hosts and show the remaining steps
    --file string File with one host per line, followed by its labels
    -f --force bool Do not prompt for confirmation
    --format string Format output using 'json'
    --from-docker bool Migrate the containers of Docker on the hosts, and stop Docker
    --label list* Add a node label (key=value)
    --leave-other bool Let hosts leave another swarm
    --new string Start a new swarm on the hosts, and select it as the context with this name
    --parallel uint Number of hosts to set up at the same time (default 16)
    --role string Role of the nodes (worker, manager, or witness: a manager without tasks) (default worker; a new swarm gets up to three managers)";
const CLOUD_INIT: &str = "
    --for duration Time until the join token expires (default 1h)
    --role string Role of the nodes (worker, manager) (default worker)
    --url string Address from which the machines download this binary
    --uses uint Number of machines that can join (default 1)";
const LS: &str = "-q --quiet bool Only display names";
const RM: &str = "
    --delete-data bool Also delete images, volumes and other data on the hosts
    -f --force bool Do not prompt for confirmation
    --keep-data bool Keep images, volumes and other data on the hosts (the default)
    --lost bool Remove hosts that are gone for good, without connecting to them";

const UPGRADE: &str = "
    --dry-run bool Show the hosts, and the labels of services that this version does not accept
    --reboot bool Also restart the machines, each after its tasks have moved to other nodes";

/// Interval between two queries while waiting.
pub(crate) const POLL: Duration = Duration::from_millis(100);

/// The command group.
pub(super) const GROUP: Command = Command::group(
    "host",
    "Manage the machines of the swarm over SSH",
    &[
        Command::new(
            "add",
            "[OPTIONS] [USER@]ADDRESS[:PORT]...",
            "Install Skep on hosts and add them to the swarm",
            Arity::Any,
            &[ADD, PACKAGE],
            |a, m| Box::pin(add::add(a, m)),
        )
        .with_examples(&[
            "host add root@10.0.0.2 admin@10.0.0.3",
            "host add --role manager root@10.0.0.4 root@10.0.0.5",
            "host add --role witness root@10.0.0.6",
            "host add --label zone=a --file hosts.txt",
            "host add --new prod --package skep.tar.xz root@10.0.0.1 root@10.0.0.2 root@10.0.0.3",
        ]),
        Command::new(
            "cloud-init",
            "--url URL [OPTIONS]",
            "Print user data with which new machines join the swarm at their first boot",
            Arity::None,
            &[CLOUD_INIT, PACKAGE],
            |a, m| Box::pin(cloud_init::cloud_init(a, m)),
        )
        .with_examples(&["host cloud-init --url https://example.com/skep --uses 20 --for 15m"]),
        Command::new("ls", "[OPTIONS]", "List hosts with their versions and problems", Arity::None, &[FORMAT, LS], |a, m| {
            Box::pin(list::ls(a, m))
        })
        .alias(&["list"]),
        Command::new(
            "rm",
            "[OPTIONS] HOST [HOST...]",
            "Remove hosts from the swarm and uninstall Skep",
            Arity::AtLeast(1),
            &[RM],
            |a, m| Box::pin(remove::remove(a, m)),
        )
        .alias(&["remove"])
        .with_examples(&["host rm node3", "host rm --lost node4"]),
        Command::new(
            "upgrade",
            "[OPTIONS] [HOST...]",
            "Install the version of this program on all hosts, one after the other",
            Arity::Any,
            &[UPGRADE, VOLUMES, PACKAGE],
            |a, m| Box::pin(upgrade::upgrade(a, m)),
        )
        .with_examples(&["host upgrade --dry-run", "host upgrade", "host upgrade --reboot node2 node3"]),
    ],
);

/// Returns a JSON string, or an empty one for other values.
pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Waits for work that consists of steps. The first Ctrl-C sets `stop`, so that no further steps begin; the second one ends
/// the command at once.
async fn finish_steps<T>(stop: &Cell<bool>, work: impl Future<Output = T>) -> Result<T, Failure> {
    tokio::pin!(work);
    loop {
        tokio::select! {
            result = &mut work => return Ok(result),
            _ = tokio::signal::ctrl_c() => {
                if stop.replace(true) {
                    return Err(Failure::quiet(130));
                }
                warn("Stopping after the current step of each host. Press Ctrl-C again to stop at once.");
            }
        }
    }
}

/// Repeats a call while the swarm has no leader. In a swarm of two managers, a short pause of the new one is enough to lose the
/// leader.
async fn with_leader<T>(limit: Duration, call: impl AsyncFnMut() -> Result<T, String>) -> Result<T, String> {
    repeat(limit, call, |error| error.contains(NO_LEADER)).await
}

/// Waits until a condition holds. Returns its last error at the time limit.
pub(crate) async fn wait_until(limit: Duration, condition: impl AsyncFnMut() -> Result<(), String>) -> Result<(), String> {
    repeat(limit, condition, |_| true).await
}

/// Repeats a call while its error is temporary, until the time limit.
async fn repeat<T>(
    limit: Duration,
    mut call: impl AsyncFnMut() -> Result<T, String>,
    is_temporary: impl Fn(&str) -> bool,
) -> Result<T, String> {
    let deadline = Instant::now() + limit;
    loop {
        match call().await {
            Err(e) if is_temporary(&e) && Instant::now() < deadline => tokio::time::sleep(POLL).await,
            result => return result,
        }
    }
}

#[cfg(test)]
mod tests {
    use skep_cli::commands::node::volumes::Policy;
    use skep_cli::grammar::{find, read};

    use super::*;

    #[test]
    fn upgrade_has_the_policy_for_volumes() {
        let words = ["host", "upgrade", "--reboot", "--volumes", "refuse"].map(str::to_owned);
        let (command, path, used) = find(crate::COMMANDS, &words).unwrap();
        assert_eq!(Policy::of(&read::read(command, &path, &words[used..]).unwrap()), Ok(Policy::Refuse));
    }

    #[tokio::test]
    async fn call_is_repeated_only_without_a_leader() {
        let mut errors = vec!["port closed", "The swarm does not have a leader. (1 of 2 managers reachable)"];
        let mut call = async || Err::<(), _>(errors.pop().unwrap_or("called too often").to_owned());
        assert_eq!(with_leader(Duration::from_secs(60), &mut call).await, Err("port closed".to_owned()));
        let mut call = async || Err::<(), _>(NO_LEADER.to_owned());
        assert_eq!(with_leader(Duration::ZERO, &mut call).await, Err(NO_LEADER.to_owned()));
    }
}
