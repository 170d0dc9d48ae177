//! The `container` commands and their top-level forms: `run`, `ps`, `logs` and others.

pub(crate) mod body;
pub(crate) mod copy;
mod flags;
mod ls;
pub(crate) mod output;
mod port_owner;
pub(crate) mod run;
pub(crate) mod session;
pub(crate) mod simple;
pub(crate) mod usage;

use super::{FILTER, FORMAT, INSPECT_FORMAT};
use crate::grammar::{Arity, Command};

const LS: &str = "
    -a --all bool Show all containers (default shows just running)
    -n --last int Show n last created containers (includes all states) (default -1)
    -l --latest bool Show the latest created container (includes all states)
    --no-trunc bool Don't truncate output
    -q --quiet bool Only display container IDs
    -s --size bool Display total file sizes";
const STOP: &str = "
    -s --signal string Signal to send to the container
    -t --timeout int Seconds to wait before killing the container
    --time int Deprecated: use --timeout instead";
const KILL: &str = "-s --signal string Signal to send to the container (default KILL)";
const RM: &str = "
    -f --force bool Force the removal of a running container (uses SIGKILL)
    -l --link bool Remove the specified link
    -v --volumes bool Remove anonymous volumes associated with the container";
const START: &str = "
    -a --attach bool Attach STDOUT/STDERR and forward signals
    --detach-keys string Override the key sequence for detaching a container
    -i --interactive bool Attach container's STDIN";
pub(crate) const ATTACH: &str = "
    --detach-keys string Override the key sequence for detaching a container
    --no-stdin bool Do not attach STDIN
    --sig-proxy bool Proxy all received signals to the process (default true)";
pub(crate) const EXEC: &str = "
    -d --detach bool Detached mode: run command in the background
    --detach-keys string Override the key sequence for detaching a container
    -e --env list* Set environment variables
    --env-file list* Read in a file of environment variables
    -i --interactive bool Keep STDIN open even if not attached
    --privileged bool Give extended privileges to the command
    -t --tty bool Allocate a pseudo-TTY
    -u --user string Username or UID (format: <name|uid>[:<group|gid>])
    -w --workdir string Working directory inside the container";
const LOGS: &str = "
    --details bool Show extra details provided to logs
    -f --follow bool Follow log output
    --since string Show logs since timestamp (e.g. 2013-01-02T13:23:37Z) or relative (e.g. 42m for 42 minutes)
    -n --tail string Number of lines to show from the end of the logs (default all)
    -t --timestamps bool Show timestamps
    --until string Show logs before a timestamp (e.g. 2013-01-02T13:23:37Z) or relative (e.g. 42m for 42 minutes)";
const INSPECT: &str = "-s --size bool Display total file sizes";
pub(crate) const STATS: &str = "
    -a --all bool Show all containers (default shows just running)
    --no-stream bool Disable streaming stats and only pull the first result
    --no-trunc bool Do not truncate output";
const UPDATE: &str = "
    --blkio-weight uint Block IO (relative weight), between 10 and 1000, or 0 to disable (default 0)
    --cpu-period int Limit CPU CFS (Completely Fair Scheduler) period
    --cpu-quota int Limit CPU CFS (Completely Fair Scheduler) quota
    --cpu-rt-period int Limit the CPU real-time period in microseconds
    --cpu-rt-runtime int Limit the CPU real-time runtime in microseconds
    -c --cpu-shares int CPU shares (relative weight)
    --cpus decimal Number of CPUs
    --cpuset-cpus string CPUs in which to allow execution (0-3, 0,1)
    --cpuset-mems string MEMs in which to allow execution (0-3, 0,1)
    -m --memory bytes Memory limit
    --memory-reservation bytes Memory soft limit
    --memory-swap bytes Swap limit equal to memory plus swap: -1 to enable unlimited swap
    --pids-limit int Tune container pids limit (set -1 for unlimited)
    --restart string Restart policy to apply when a container exits: no, always, unless-stopped, on-failure[:max-retries]";
pub(crate) const CP: &str = "
    -a --archive bool Archive mode (copy all uid/gid information)
    -L --follow-link bool Always follow symbol link in SRC_PATH
    -q --quiet bool Suppress progress output during copy. Progress output is automatically suppressed if no terminal is attached";
const COMMIT: &str = "
    -a --author string Author (e.g., John Hannibal Smith <hannibal@a-team.com>)
    -c --change list* Apply Dockerfile instruction to the created image
    -m --message string Commit message
    -p --pause bool Pause container during commit (default true)";
const EXPORT: &str = "-o --output string Write to a file, instead of STDOUT";
const PRUNE: &str = "-f --force bool Do not prompt for confirmation";

const MANY: &str = "CONTAINER [CONTAINER...]";
const MANY_OPTIONS: &str = "[OPTIONS] CONTAINER [CONTAINER...]";

/// `run`.
pub const RUN: Command = Command::new(
    "run",
    "[OPTIONS] IMAGE [COMMAND] [ARG...]",
    "Create and run a new container from an image",
    Arity::AtLeast(1),
    &[flags::CREATE, flags::RUN],
    |a, m| Box::pin(run::run(a, m)),
)
.flags_first()
.with_examples(&["run --rm -it alpine sh", "run -d --name web -p 8080:80 nginx", "run --rm -v data:/data busybox ls /data"]);
/// `create`.
pub const CREATE: Command = Command::new(
    "create",
    "[OPTIONS] IMAGE [COMMAND] [ARG...]",
    "Create a new container",
    Arity::AtLeast(1),
    &[flags::CREATE],
    |a, m| Box::pin(run::create(a, m)),
)
.flags_first();
/// `start`.
pub const START_CMD: Command =
    Command::new("start", MANY_OPTIONS, "Start one or more stopped containers", Arity::AtLeast(1), &[START], |a, m| {
        Box::pin(run::start(a, m))
    });
/// `stop`.
pub const STOP_CMD: Command =
    Command::new("stop", MANY_OPTIONS, "Stop one or more running containers", Arity::AtLeast(1), &[STOP], |a, m| {
        Box::pin(simple::stop(a, m))
    });
/// `restart`.
pub const RESTART: Command =
    Command::new("restart", MANY_OPTIONS, "Restart one or more containers", Arity::AtLeast(1), &[STOP], |a, m| {
        Box::pin(simple::restart(a, m))
    });
/// `kill`.
pub const KILL_CMD: Command =
    Command::new("kill", MANY_OPTIONS, "Kill one or more running containers", Arity::AtLeast(1), &[KILL], |a, m| {
        Box::pin(simple::kill(a, m))
    });
/// `rm`.
pub const RM_CMD: Command =
    Command::new("rm", MANY_OPTIONS, "Remove one or more containers", Arity::AtLeast(1), &[RM], |a, m| {
        Box::pin(simple::rm(a, m))
    })
    .alias(&["remove"]);
/// `ps`.
pub const LS_CMD: Command =
    Command::new("ls", "[OPTIONS]", "List containers", Arity::None, &[FILTER, FORMAT, LS], |a, m| Box::pin(ls::ps(a, m)))
        .alias(&["list", "ps"])
        .with_examples(&["ps -a", "ps --filter status=exited --format '{{.Names}}: {{.Status}}'"]);
/// `logs`.
pub const LOGS_CMD: Command =
    Command::new("logs", "[OPTIONS] CONTAINER", "Fetch the logs of a container", Arity::Exactly(1), &[LOGS], |a, m| {
        Box::pin(simple::logs(a, m))
    });
/// `exec`.
pub const EXEC_CMD: Command = Command::new(
    "exec",
    "[OPTIONS] CONTAINER COMMAND [ARG...]",
    "Execute a command in a running container",
    Arity::AtLeast(2),
    &[EXEC],
    |a, m| Box::pin(run::exec(a, m)),
)
.flags_first()
.with_examples(&["exec -it web sh", "exec -e A=1 web env"]);
/// `attach`.
pub const ATTACH_CMD: Command = Command::new(
    "attach",
    "[OPTIONS] CONTAINER",
    "Attach local standard input, output, and error streams to a running container",
    Arity::Exactly(1),
    &[ATTACH],
    |a, m| Box::pin(run::attach(a, m)),
);
/// `wait`.
pub const WAIT: Command = Command::new(
    "wait",
    MANY,
    "Block until one or more containers stop, then print their exit codes",
    Arity::AtLeast(1),
    &[],
    |a, m| Box::pin(simple::wait(a, m)),
);
/// `rename`.
pub const RENAME: Command =
    Command::new("rename", "CONTAINER NEW_NAME", "Rename a container", Arity::Exactly(2), &[], |a, m| {
        Box::pin(simple::rename(a, m))
    });
/// `pause`.
pub const PAUSE: Command =
    Command::new("pause", MANY, "Pause all processes within one or more containers", Arity::AtLeast(1), &[], |a, m| {
        Box::pin(simple::pause(a, m))
    });
/// `unpause`.
pub const UNPAUSE: Command =
    Command::new("unpause", MANY, "Unpause all processes within one or more containers", Arity::AtLeast(1), &[], |a, m| {
        Box::pin(simple::unpause(a, m))
    });
/// `port`.
pub const PORT: Command = Command::new(
    "port",
    "CONTAINER [PRIVATE_PORT[/PROTO]]",
    "List port mappings or a specific mapping for the container",
    Arity::Between(1, 2),
    &[],
    |a, m| Box::pin(simple::port(a, m)),
);
/// `top`.
pub const TOP: Command = Command::new(
    "top",
    "CONTAINER [ps OPTIONS]",
    "Display the running processes of a container",
    Arity::AtLeast(1),
    &[],
    |a, m| Box::pin(simple::top(a, m)),
)
.flags_first();
/// `stats`.
pub const STATS_CMD: Command = Command::new(
    "stats",
    "[OPTIONS] [CONTAINER...]",
    "Display resource usage statistics of containers",
    Arity::Any,
    &[FORMAT, STATS],
    |a, m| Box::pin(usage::stats(a, m)),
);
/// `update`.
pub const UPDATE_CMD: Command = Command::new(
    "update",
    MANY_OPTIONS,
    "Update configuration of one or more containers",
    Arity::AtLeast(1),
    &[UPDATE],
    |a, m| Box::pin(usage::update(a, m)),
);
/// `cp`.
pub const CP_CMD: Command = Command::new(
    "cp",
    "[OPTIONS] CONTAINER:SRC_PATH DEST_PATH|- | SRC_PATH|- CONTAINER:DEST_PATH",
    "Copy files/folders between a container and the local filesystem",
    Arity::Exactly(2),
    &[CP],
    |a, m| Box::pin(copy::copy(a, m)),
)
.with_examples(&["cp web:/etc/nginx/nginx.conf .", "cp site/. web:/var/www/html", "cp web:/var/log - | tar -t"]);
/// `diff`.
pub const DIFF: Command = Command::new(
    "diff",
    "CONTAINER",
    "Inspect changes to files or directories on a container's filesystem",
    Arity::Exactly(1),
    &[],
    |a, m| Box::pin(simple::diff(a, m)),
);
/// `export`.
pub const EXPORT_CMD: Command = Command::new(
    "export",
    "[OPTIONS] CONTAINER",
    "Export a container's filesystem as a tar archive",
    Arity::Exactly(1),
    &[EXPORT],
    |a, m| Box::pin(simple::export(a, m)),
);
/// `commit`.
pub const COMMIT_CMD: Command = Command::new(
    "commit",
    "[OPTIONS] CONTAINER [REPOSITORY[:TAG]]",
    "Create a new image from a container's changes",
    Arity::Between(1, 2),
    &[COMMIT],
    |a, m| Box::pin(simple::commit(a, m)),
);

/// The command group.
pub const GROUP: Command = Command::group(
    "container",
    "Manage containers",
    &[
        RUN,
        CREATE,
        START_CMD,
        STOP_CMD,
        RESTART,
        KILL_CMD,
        RM_CMD,
        LS_CMD,
        LOGS_CMD,
        EXEC_CMD,
        ATTACH_CMD,
        WAIT,
        RENAME,
        PAUSE,
        UNPAUSE,
        PORT,
        TOP,
        STATS_CMD,
        UPDATE_CMD,
        CP_CMD,
        DIFF,
        EXPORT_CMD,
        COMMIT_CMD,
        Command::new(
            "inspect",
            MANY_OPTIONS,
            "Display detailed information on one or more containers",
            Arity::AtLeast(1),
            &[INSPECT_FORMAT, INSPECT],
            |a, m| Box::pin(simple::inspect(a, m)),
        ),
        Command::new("prune", "[OPTIONS]", "Remove all stopped containers", Arity::None, &[FILTER_LONG, PRUNE], |a, m| {
            Box::pin(simple::prune(a, m))
        }),
    ],
);

/// `--filter` without the shorthand `-f`, for commands in which `-f` means `--force`.
pub(crate) const FILTER_LONG: &str = "--filter filter* Provide filter values, such as label=key=value";
