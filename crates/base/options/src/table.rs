//! All labels. `cargo xtask tables` compiles this file, too, and writes the reference from it.

/// The form of a value, which determines its other spellings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Form {
    /// A switch that every release reads as `true` or `false`.
    TrueOrFalse,
    /// A switch that every release reads as `on` or `off`.
    OnOrOff,
    /// One of some words, or a whole number.
    Word,
    /// A duration.
    Duration,
    /// The times of a calendar.
    Times,
    /// Host names, separated by commas.
    HostNames,
    /// Numbers of backups.
    Retention,
    /// Any other value. It has only one spelling.
    Text,
}

/// A label that users set.
#[derive(Debug, Clone, Copy)]
pub struct Label {
    /// The key.
    pub name: &'static str,
    /// The form of the value.
    pub form: Form,
    /// The value without the label, as Markdown.
    pub default: &'static str,
    /// The effect, as Markdown.
    pub help: &'static str,
}

const fn label(name: &'static str, form: Form, default: &'static str, help: &'static str) -> Label {
    Label { name, form, default, help }
}

/// The labels, in the order in which errors list them.
#[rustfmt::skip]
pub const LABELS: &[Label] = &[
    label("com.skep.shared-paths", Form::Text, "", "directories that all nodes share, separated by commas. `skep up` does not tie the service to a node for them"),
    label("skep.address", Form::Text, "a public address of the node", "on a node. Its address for visitors, which the [address hook](visitors.md#address-hook) gets"),
    label("skep.backup", Form::Times, "", "[times](jobs.md#times) at which the volumes are [backed up](backups.md#scheduled-backups), or `off`"),
    label("skep.backup.dump", Form::Text, "", "command whose output is stored instead of the files"),
    label("skep.backup.keep", Form::Retention, "all; in the target of the swarm, `7d 4w 12m`", "backups to keep, such as `7d 4w 12m`"),
    label("skep.backup.lock", Form::Text, "", "command that locks a database during the last pass"),
    label("skep.backup.secret", Form::Text, "that of the swarm", "secret with the key of the backups"),
    label("skep.backup.to", Form::Text, "that of [`skep protect`](backups.md#skep-protect)", "directory, `s3://BUCKET/PREFIX` or `node:NAME`"),
    label("skep.backup.zone", Form::Text, "that of the swarm, or `UTC`", "time zone of the backups"),
    label("skep.drain", Form::Text, "`at-once`", "on a node. With `update`, draining follows the update order and parallelism of each service. With `return`, tasks with volumes wait until the node is active again"),
    label("skep.group", Form::Text, "", "the service beside whose tasks those of this one run: see [groups](groups.md)"),
    label("skep.host", Form::HostNames, "", "[host names](https.md), each with an optional path"),
    label("skep.host.allow", Form::Text, "all", "addresses and ranges of permitted clients"),
    label("skep.host.auth", Form::Text, "", "secret with users and passwords, or the address of a service that checks users"),
    label("skep.host.auth.headers", Form::Text, "", "headers in the answer of this service that the containers get"),
    label("skep.host.certificate", Form::Text, "", "secret with a certificate of your own"),
    label("skep.host.log", Form::Word, "`errors`", "logged requests: `errors`, `all` or `off`"),
    label("skep.host.pause", Form::Text, "", "config with a page that replaces the service"),
    label("skep.host.plain", Form::Word, "`redirect`", "requests on port 80: `redirect` or `allow`"),
    label("skep.host.port", Form::Word, "the only published port", "port in the containers"),
    label("skep.host.protocol", Form::Word, "`http`", "protocol of the containers: `http` or `h2c`"),
    label("skep.host.redirect", Form::HostNames, "", "the host name to which the others redirect"),
    label("skep.expires", Form::Text, "", "time after which the managers remove the service, network, secret or config, at most 30 days ahead. [Previews](previews.md) have this label"),
    label("skep.host.sticky", Form::TrueOrFalse, "`false`", "a cookie leads each client to the same task"),
    label("skep.host.strip", Form::TrueOrFalse, "`false`", "the containers get the path without the start that belongs to the host name"),
    label("skep.host.timeout", Form::Duration, "`60s`; none with `h2c`", "time until the response begins; `0` removes the limit"),
    label("skep.mesh.prefer", Form::Word, "`any`", "with `local`, nodes with tasks of the service send requests for its published ports only to these"),
    label("skep.proof", Form::OnOrOff, "`on`", "the [proof](backups.md#proofs) of its backups starts a copy of the service"),
    label("skep.rebalance", Form::OnOrOff, "`off`", "tasks [move to nodes](scaling.md#rebalance-tasks) that return or join"),
    label("skep.restart.backoff", Form::Duration, "", "the restart delay doubles with each crash, up to this limit. It starts over after a task ran for longer"),
    label("skep.scale.accepts", Form::Text, "", "target for the new TCP connections of a task per second"),
    label("skep.scale.connections", Form::Text, "", "target for the open TCP connections of a task"),
    label("skep.scale.cpu", Form::Text, "`70%` or `0.7`, without another target", "target for the CPU usage of a task: `70%` or `0.7`"),
    label("skep.scale.each", Form::Text, "", "share of `skep.scale.value` that one task can handle"),
    label("skep.scale.hold", Form::Duration, "`5m`", "how long fewer tasks must be enough before any are removed"),
    label("skep.scale.idle", Form::Duration, "`15m`", "with the minimum 0: time without work after which no task is left"),
    label("skep.scale.max", Form::Word, "", "the number of tasks [follows their load](scaling.md), up to this limit"),
    label("skep.scale.memory", Form::Text, "", "target for the memory usage of a task: `80%` or `512m`"),
    label("skep.scale.min", Form::Word, "`1`", "minimum number of tasks"),
    label("skep.scale.mode", Form::Word, "`on`", "with `watch`, autoscaling only reports what it would do"),
    label("skep.scale.value", Form::Text, "", "URL or command that returns a number for the whole service"),
    label("skep.schedule", Form::Times, "", "[times](jobs.md#times) at which a job runs"),
    label("skep.schedule.after", Form::Text, "", "jobs that must succeed first, instead of times"),
    label("skep.schedule.late", Form::Duration, "half the time until the next run", "how late a missed run may start"),
    label("skep.schedule.overlap", Form::Word, "`skip`", "if the previous run is active: `skip`, `wait` or `replace`"),
    label("skep.schedule.pause", Form::TrueOrFalse, "`false`", "no run starts automatically"),
    label("skep.schedule.spread", Form::Duration, "`0`", "range of a delay that is fixed for each job"),
    label("skep.schedule.timeout", Form::Duration, "", "time after which a run is stopped and counts as failed"),
    label("skep.schedule.zone", Form::Text, "`UTC`", "time zone of the schedule"),
    label("skep.stop.last", Form::Word, "", "with `busy`, exit code 2 of the health command means [busy](scaling.md#busy-tasks), and scaling in stops other tasks first"),
    label("skep.update.deadline", Form::Duration, "", "an update whose new tasks do not run within this time fails, whatever its failure ratio"),
    label("skep.userns", Form::Word, "that of the node", "with `auto` or `auto:size=N`, each task has a [user namespace](confinement.md#user-namespaces); with `host`, none"),
    label("skep.volume.before", Form::Text, "", "command that runs in the container before its volumes [move](volumes.md#moves)"),
    label("skep.volume.copies", Form::Word, "`1`", "with `2`, a second node keeps a [standby](volumes.md#standbys) of the volumes"),
    label("skep.volume.freeze", Form::Duration, "`500ms`; up to `4s` if copies need it", "max time for which the container is frozen for a copy"),
    label("skep.volume.interval", Form::Duration, "`1m`", "age that a periodic copy should not exceed. Setting it accepts that loss in a failover"),
    label("skep.volume.max-age", Form::Duration, "`5m`, or two intervals", "an older periodic copy is used only on request"),
    label("skep.volume.shared", Form::TrueOrFalse, "`false`", "all replicas use the same files of their volumes, so they run on one node and move together"),
    label("skep.volume.sync", Form::Word, "`on`", "with `off`, commits do not wait for the standby, which gets periodic copies"),
    label("skep.volume.wait", Form::Duration, "`forever`; `2m` if each replica has its own files under one name", "how long a task waits for the node [with its volumes](volumes.md); also `0` or `forever`"),
];
