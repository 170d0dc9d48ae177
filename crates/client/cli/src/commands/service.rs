//! The `service` commands.

mod autoscale;
mod create;
mod flags;
mod forward;
mod inside;
mod list;
mod lists;
mod logs;
mod pretty;
mod rebalance;
mod resolve;
pub(super) mod run;
mod runs;
mod schedule;
mod settings;
pub(crate) mod spec;
mod trial;
mod update;

pub(crate) use create::capabilities;
pub use list::print_list;

use serde_json::Value;

use super::each::each;
use super::{FILTER, FORMAT, INSPECT_FORMAT, container};
use crate::app::{App, Failure};
use crate::client::{Client, escape};
use crate::grammar::{Arity, Command, Matches};
use crate::progress::{self, ProgressOutput};

const LS: &str = "-q --quiet bool Only display IDs";
const PS: &str = "
    --no-resolve bool Do not map IDs to Names
    --no-trunc bool Do not truncate output
    -q --quiet bool Only display task IDs";
const INSPECT: &str = "--pretty bool Print the information in a human friendly format";
const LOGS: &str = "
    --details bool Show extra details provided to logs
    -f --follow bool Follow log output
    --no-resolve bool Do not map IDs to Names in output
    --no-task-ids bool Do not include task IDs in output
    --no-trunc bool Do not truncate output
    --raw bool Do not neatly format logs
    --since string Show logs since timestamp (e.g. 2013-01-02T13:23:37Z) or relative (e.g. 42m for 42 minutes)
    -n --tail string Number of lines to show from the end of the logs (default all)
    -t --timestamps bool Show timestamps";
const WAITING: &str = "
    -d --detach bool Exit immediately instead of waiting for the service to converge
    --wait bool Wait for the service to converge (default; overrides --detach)";
const TRY: &str = "--try list* Only show what autoscaling would have done with a setting such as cpu=60%";
const SCALE: &str = "-y --yes bool Do not ask before a volume with backups starts empty";
const RM: &str = "--wait bool Wait until all tasks have stopped";
const ROLLBACK: &str = "-q --quiet bool Suppress progress output";

/// The command group.
pub const GROUP: Command = Command::group(
    "service",
    "Manage Swarm services",
    &[
        Command::new(
            "create",
            "[OPTIONS] IMAGE [COMMAND] [ARG...]",
            "Create a new service",
            Arity::AtLeast(1),
            &[flags::BOTH, flags::CREATE],
            |a, m| Box::pin(create::create(a, m)),
        )
        .flags_first()
        .with_examples(&[
            "service create --name web --replicas 3 -p 80:80 nginx",
            "service create --name db --network demo --mount src=data,dst=/var/lib/mysql -e MYSQL_ROOT_PASSWORD=root mysql",
            "service create --mode global --constraint node.role==worker agent:1.0",
            "service create --mode replicated-job --schedule '0 3 * * *' --zone Europe/Berlin --name backup backup:1.0",
        ]),
        Command::new(
            "update",
            "[OPTIONS] SERVICE",
            "Update a service",
            Arity::Exactly(1),
            &[flags::BOTH, flags::UPDATE, SCALE],
            |a, m| Box::pin(update::update(a, m)),
        )
        .with_examples(&[
            "service update --image nginx:1.27 web",
            "service update --env-add A=1 --limit-memory 256m web",
            "service update --publish-rm 80 --publish-add 8080:80 web",
        ]),
        Command::new(
            "inspect",
            "[OPTIONS] SERVICE [SERVICE...]",
            "Display detailed information on one or more services",
            Arity::AtLeast(1),
            &[INSPECT_FORMAT, INSPECT],
            |a, m| Box::pin(list::inspect(a, m)),
        ),
        Command::new("ls", "[OPTIONS]", "List services", Arity::None, &[FILTER, FORMAT, LS], |a, m| Box::pin(list::ls(a, m)))
            .alias(&["list"])
            .with_examples(&["service ls", "service ls --filter mode=global --format '{{.Name}} {{.Replicas}}'"]),
        Command::new(
            "ps",
            "[OPTIONS] SERVICE [SERVICE...]",
            "List the tasks of one or more services",
            Arity::AtLeast(1),
            &[FILTER, FORMAT, PS],
            |a, m| Box::pin(list::ps(a, m)),
        ),
        Command::new(
            "logs",
            "[OPTIONS] SERVICE|TASK",
            "Fetch the logs of a service or task",
            Arity::Exactly(1),
            &[LOGS],
            |a, m| Box::pin(logs::logs(a, m)),
        )
        .with_examples(&["service logs -f --tail 10 web"]),
        Command::new(
            "exec",
            "[OPTIONS] SERVICE[.SLOT] COMMAND [ARG...]",
            "Execute a command in a task of a service, on any node",
            Arity::AtLeast(2),
            &[container::EXEC],
            |a, m| Box::pin(inside::exec(a, m)),
        )
        .flags_first()
        .with_examples(&[
            "service exec -it web sh",
            "service exec web.2 env",
            "service exec agent.worker1 cat /etc/hosts",
        ]),
        forward::FORWARD,
        Command::new(
            "attach",
            "[OPTIONS] SERVICE[.SLOT]",
            "Attach local standard input, output, and error streams to a task of a service",
            Arity::Exactly(1),
            &[container::ATTACH],
            |a, m| Box::pin(inside::attach(a, m)),
        ),
        Command::new(
            "cp",
            "[OPTIONS] SERVICE[.SLOT]:SRC_PATH DEST_PATH|- | SRC_PATH|- SERVICE[.SLOT]:DEST_PATH",
            "Copy files/folders between a task of a service and the local filesystem",
            Arity::Exactly(2),
            &[container::CP],
            |a, m| Box::pin(inside::cp(a, m)),
        )
        .with_examples(&["service cp web.1:/var/log/app.log .", "service cp patch.conf web.1:/etc/app.conf"]),
        Command::new(
            "top",
            "SERVICE[.SLOT] [ps OPTIONS]",
            "Display the running processes of the tasks of a service",
            Arity::AtLeast(1),
            &[],
            |a, m| Box::pin(inside::top(a, m)),
        )
        .flags_first(),
        Command::new(
            "stats",
            "[OPTIONS] SERVICE[.SLOT]",
            "Display resource usage statistics of the tasks of a service",
            Arity::Exactly(1),
            &[FORMAT, container::STATS],
            |a, m| Box::pin(inside::stats(a, m)),
        ),
        Command::new(
            "rebalance",
            "[OPTIONS] SERVICE [SERVICE...]",
            "Move tasks to nodes that have fewer of them",
            Arity::AtLeast(1),
            &[WAITING],
            |a, m| Box::pin(rebalance::rebalance(a, m)),
        )
        .with_examples(&["service rebalance web"]),
        Command::new("rm", "SERVICE [SERVICE...]", "Remove one or more services", Arity::AtLeast(1), &[RM], |a, m| {
            Box::pin(rm(a, m))
        })
        .alias(&["remove"]),
        Command::new(
            "rollback",
            "[OPTIONS] SERVICE",
            "Revert changes to a service's configuration",
            Arity::Exactly(1),
            &[WAITING, ROLLBACK],
            |a, m| Box::pin(update::rollback(a, m)),
        ),
        Command::new(
            "run",
            "[OPTIONS] SERVICE[.SLOT] COMMAND [ARG...]",
            "Run a command in a new container of a service",
            Arity::AtLeast(2),
            &[run::FLAGS],
            |a, m| Box::pin(run::run(a, m)),
        )
        .flags_first()
        .with_examples(&["service run web ./manage.py migrate", "service run -it -u root db.2 sh"]),
        Command::new(
            "runs",
            "[OPTIONS] SERVICE",
            "List the latest runs of a scheduled job",
            Arity::Exactly(1),
            &[FORMAT],
            |a, m| Box::pin(runs::runs(a, m)),
        )
        .with_examples(&["service runs backup"]),
        Command::new(
            "scale",
            "SERVICE=REPLICAS [SERVICE=REPLICAS...]",
            "Scale one or multiple replicated services",
            Arity::AtLeast(1),
            &[WAITING, TRY, SCALE],
            |a, m| Box::pin(update::scale(a, m)),
        )
        .with_examples(&["service scale web=5 api=2", "service scale --try cpu=60% web"]),
    ],
);

/// Returns a single service.
pub(crate) async fn find(client: &Client, name: &str) -> Result<Value, Failure> {
    Ok(client.call("GET", &format!("/services/{}", escape(name)), None).await?)
}

/// Waits until a service has converged, unless `--detach` was given.
async fn wait_unless_detached(app: &App, matches: &Matches, id: &str) -> Result<u8, Failure> {
    if matches.on("detach") && !matches.on("wait") {
        return Ok(0);
    }
    let output = if matches.has("quiet") && matches.on("quiet") { ProgressOutput::Nothing } else { ProgressOutput::Rows };
    progress::follow(app.client().await?, &app.program, id, output).await?;
    Ok(0)
}

async fn rm(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let client = app.client().await?;
    let mut services = Vec::new();
    if matches.on("wait") {
        for name in matches.args() {
            // The removal below reports missing services.
            services.extend(find(client, name).await.ok());
        }
    }
    let done = each(app, matches.args(), "DELETE", None, |name| format!("/services/{name}")).await;
    if matches.on("wait") {
        super::stack::remove::wait_until_stopped(client, &services).await?;
    }
    done
}
