//! `host add`: makes hosts members of the swarm. Each step first checks whether it is already done.

use std::cell::Cell;
use std::io::IsTerminal;
use std::time::{Duration, Instant};

use futures_util::{StreamExt, stream};
use serde_json::{Value, json};
use skep_cli::app::{App, Failure, FailureKind};
use skep_cli::client::{Client, escape};
use skep_cli::commands::node::update_spec;
use skep_cli::grammar::Matches;
use skep_cli::options;
use skep_cli::output::{print, time, warn};
use skep_cli::response::typed;
use skep_cli::terminal::require_yes;
use skep_own_api::access::{CreatedToken, TokenBody};
use tokio::sync::Semaphore;

use super::new_swarm::NewSwarm;
use super::program::{ANSWERS, NO_PACKAGE, ServerBinary};
use super::report::{self, HostOutcome, HostReport};
use super::session::{SocketDir, SshSession};
use super::target::{Logins, TargetHost, targets};
use super::{finish_steps, health, probe, text, wait_until, with_leader};

/// Hosts that are set up at the same time, unless the user chooses another number.
const PARALLEL: u64 = 16;
/// Lifetime of a host's join token in nanoseconds. Copying and installing are done before the token is created.
const TOKEN_LIFETIME: i64 = 300_000_000_000;
/// Time limit for a new node to become ready.
const READY_LIMIT: Duration = Duration::from_secs(180);
/// Number of nodes above which the ingress network should be enlarged: its default subnet has 253 addresses.
const MANY_NODES: usize = 200;

/// Lets the user of a context use the daemon without `sudo`. This gives no new rights to a user who needs no password for `sudo`.
const JOIN_GROUP: &str = r#"group=$(stat -c %G /run/skep/docker.sock)
[ "$group" != root ] || { echo 'that is the group root: connect as root' >&2; exit 1; }
usermod --append --groups "$group" "$SUDO_USER"
"#;

/// A change that makes a host a member of the swarm.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum JoinStep {
    Install,
    Leave,
    Migrate,
    /// The first host of a new swarm takes this step instead of `Join`.
    Create,
    Join,
}

impl JoinStep {
    /// All steps in their order.
    const ALL: [Self; 5] = [Self::Install, Self::Leave, Self::Migrate, Self::Create, Self::Join];

    fn name(self) -> &'static str {
        match self {
            Self::Install => "install Skep",
            Self::Leave => "leave the other swarm",
            Self::Migrate => "migrate from Docker",
            Self::Create => "create the swarm",
            Self::Join => "join the swarm",
        }
    }
}

/// Returns the steps that are left for a host without problems. With `from_docker`, containers move from Docker to Skep. `last` is
/// the step that makes the host a member.
fn remaining(facts: &probe::ProbeFacts, swarm: &probe::SwarmRequirements, from_docker: bool, last: JoinStep) -> Vec<JoinStep> {
    let is_left = |step: &JoinStep| match step {
        JoinStep::Install => facts.membership == probe::Membership::NoDaemon,
        JoinStep::Leave => facts.is_elsewhere(swarm),
        JoinStep::Migrate => from_docker && facts.has_docker,
        JoinStep::Create | JoinStep::Join => *step == last && facts.member(swarm).is_none(),
    };
    JoinStep::ALL.into_iter().filter(is_left).collect()
}

/// Returns advice about the size of the swarm.
pub(super) fn advice(nodes: &[Value]) -> Vec<String> {
    let managers = nodes.iter().filter(|n| n["Spec"]["Role"] == "manager").count();
    let mut advice = Vec::new();
    if managers > 0 && managers % 2 == 0 {
        advice.push(format!(
            "WARNING: The swarm has {managers} managers, which survive no more failures than {} would. Use an odd number.",
            managers - 1
        ));
    }
    if nodes.len() >= MANY_NODES {
        advice.push(format!(
            "WARNING: The swarm has {} nodes. For more than 253, create the ingress network again with a larger subnet.",
            nodes.len()
        ));
    }
    advice
}

/// Returns the result for a host that was already a member. `labeled` is true if its labels have changed.
fn member_outcome(node: &Value, desired: Option<&str>, labeled: bool) -> Result<HostOutcome, String> {
    let role = text(&node["Spec"]["Role"]);
    if desired.is_some_and(|desired| desired != role) {
        let change = if role == "worker" { "promote" } else { "demote" };
        return Err(format!("is already a {role}: run 'skep node {change} {}'", text(&node["Description"]["Hostname"])));
    }
    if labeled {
        return Ok(HostOutcome::Changed("updated the labels".to_owned()));
    }
    Ok(HostOutcome::Unchanged(format!("is already a {role}")))
}

/// Everything that the hosts of one command share.
struct Adding<'a> {
    app: &'a App,
    /// The swarm that the first host creates, if there is none yet.
    new: Option<&'a NewSwarm>,
    nodes: Vec<Value>,
    /// Difference between the manager's clock and this host's, in seconds.
    clock_offset: i64,
    /// Addresses of the reachable managers.
    managers: Vec<String>,
    /// The requested role, if the user has chosen one.
    role: Option<&'a str>,
    /// The hosts only vote: they are managers that are drained from the start.
    is_witness: bool,
    advertise: &'a str,
    dry_run: bool,
    from_docker: bool,
    leave_other: bool,
    program: Option<ServerBinary>,
    sockets: SocketDir,
    /// Lets one manager join at a time, because each changes the quorum.
    manager_joins: Semaphore,
    /// True if the user sees each step when it begins. Copying the program takes minutes on a slow connection.
    is_watched: bool,
    /// Set by Ctrl-C: running steps are completed, but no others begin.
    stop: Cell<bool>,
}

/// Reads a public IPv4 address. A name may stand for a router whose address changes.
fn public(host: &str) -> Option<std::net::Ipv4Addr> {
    host.parse().ok().filter(|addr| skep_types::underlay::is_public(*addr))
}

fn array(value: Value) -> Vec<Value> {
    if let Value::Array(all) = value { all } else { Vec::new() }
}

pub(super) async fn add(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let file = matches.text("file").map(|path| std::fs::File::open(path).and_then(options::read_text)).transpose();
    let file = file.map_err(|e| Failure::new(format!("read {}: {e}", matches.text_or_empty("file"))))?;
    let targets = targets(matches.args(), &file.unwrap_or_default(), matches.list("label"))?;
    let format = matches.text("format");
    if format.is_some_and(|f| f != "json") {
        return Err(Failure::new("invalid --format: the only format is json"));
    }
    let warning = "WARNING! Hosts that belong to another swarm leave it, and the tasks that it runs there end.";
    if matches.on("leave-other") && !matches.on("dry-run") {
        require_yes(matches.on("force"), warning)?;
    }
    let new = NewSwarm::requested(app, matches, &targets).await?;
    let app = new.as_ref().map_or(app, |new| &new.app);
    let mut adding = Adding::prepare(app, new.as_ref(), matches, &targets).await?;
    let mut reports = Vec::new();
    if new.is_some() {
        reports.push(finish_steps(&adding.stop, adding_host(&adding, 0, &targets[0])).await?);
    }
    if new.is_none() || reports[0].node.is_some() {
        adding.read_swarm().await.map_err(without_swarm)?;
    }
    let adding = &adding;
    let parallel = usize::try_from(matches.uint("parallel").unwrap_or(PARALLEL)).unwrap_or(usize::MAX).max(1);
    let hosts = stream::iter(targets.iter().enumerate().skip(reports.len()))
        .map(|(number, target)| async move { (number, adding_host(adding, number, target).await) });
    let mut others = finish_steps(&adding.stop, hosts.buffer_unordered(parallel).collect::<Vec<_>>()).await?;
    others.sort_by_key(|(number, _)| *number);
    reports.extend(others.into_iter().map(|(_, report)| report));
    let is_changing = !adding.dry_run && !adding.stop.get();
    if is_changing && adding.has_swarm() {
        health::check(app, &mut reports).await;
    }
    print(&if format.is_some() { report::json_lines(&reports) } else { report::text(&reports) })?;
    if reports.iter().any(|r| matches!(r.outcome, HostOutcome::Changed(_))) {
        let nodes = array(app.client().await?.call("GET", "/nodes", None).await?);
        advice(&nodes).iter().for_each(|text| warn(text));
    }
    if let Some(new) = &new
        && !adding.dry_run
        && reports.iter().all(|report| report.node.is_some())
    {
        warn(&new.select()?);
    }
    Ok(u8::from(reports.iter().any(HostReport::has_problems)))
}

/// Adds the way to a new swarm to the error of a daemon that manages none.
fn without_swarm(mut failure: Failure) -> Failure {
    if failure.kind == FailureKind::Daemon {
        failure.message += "\nTo start a new swarm on the hosts instead, add --new NAME";
    }
    failure
}

/// Adds one host and reports the result.
async fn adding_host(adding: &Adding<'_>, number: usize, target: &TargetHost) -> HostReport {
    let begin = Instant::now();
    let mut node = None;
    let outcome = adding.host(number, target, &mut node).await.unwrap_or_else(HostOutcome::Failed);
    HostReport { host: target.name.clone(), node, outcome, faults: Vec::new(), duration: begin.elapsed() }
}

impl<'a> Adding<'a> {
    async fn prepare(
        app: &'a App,
        new: Option<&'a NewSwarm>,
        matches: &'a Matches,
        targets: &[TargetHost],
    ) -> Result<Self, Failure> {
        let is_witness = matches.text("role") == Some("witness");
        let role = if is_witness { Some("manager") } else { matches.text("role") };
        if is_witness && new.is_some() {
            return Err(Failure::new(
                "a witness runs no tasks: start the swarm on the servers with --role manager, then add it",
            ));
        }
        if role.is_some_and(|role| !matches!(role, "worker" | "manager")) {
            return Err(Failure::new("invalid --role: expected worker, manager or witness"));
        }
        let advertise = matches.text_or_empty("advertise-addr");
        if targets.len() > 1 && advertise.parse::<std::net::IpAddr>().is_ok() {
            return Err(Failure::new("--advertise-addr is an address of one host: for several hosts, name their interface"));
        }
        if new.is_some() && targets.len() == 1 && role == Some("worker") {
            return Err(Failure::new("the first host of a new swarm is a manager: omit --role"));
        }
        Ok(Self {
            app,
            new,
            clock_offset: 0,
            managers: Vec::new(),
            nodes: Vec::new(),
            role,
            is_witness,
            advertise,
            dry_run: matches.on("dry-run"),
            from_docker: matches.on("from-docker"),
            leave_other: matches.on("leave-other"),
            program: ServerBinary::chosen(matches).await?,
            sockets: SocketDir::create()?,
            manager_joins: Semaphore::new(1),
            is_watched: std::io::stderr().is_terminal(),
            stop: Cell::new(false),
        })
    }

    /// Reads the nodes and the clock of the swarm.
    async fn read_swarm(&mut self) -> Result<(), Failure> {
        let client = self.app.client().await?;
        self.nodes = array(client.call("GET", "/nodes", None).await?);
        let info = client.call("GET", "/info", None).await?;
        let now = i64::try_from(time::now() / 1_000_000_000).unwrap_or(0);
        let manager_now = time::parse(text(&info["SystemTime"])).and_then(|at| i64::try_from(at / 1_000_000_000).ok());
        self.clock_offset = manager_now.map_or(0, |manager| manager - now);
        let reachable = self.nodes.iter().map(|n| &n["ManagerStatus"]).filter(|m| m["Reachability"] == "reachable");
        self.managers = reachable.map(|m| text(&m["Addr"]).to_owned()).collect();
        Ok(())
    }

    /// False until the first host has created a new swarm.
    fn has_swarm(&self) -> bool {
        !self.nodes.is_empty()
    }

    /// Returns the role that the host at this position gets when it joins.
    fn role(&self, number: usize) -> &str {
        self.role.or_else(|| self.new.map(|new| new.role(number))).unwrap_or("worker")
    }

    fn swarm(&self) -> probe::SwarmRequirements {
        let now = i64::try_from(time::now() / 1_000_000_000).unwrap_or(0);
        let nodes = self.nodes.iter().map(|n| text(&n["ID"]).to_owned()).collect();
        probe::SwarmRequirements {
            clock: now + self.clock_offset,
            machine: self.program.as_ref().map(|program| program.machine),
            nodes,
            leave_other: self.leave_other,
        }
    }

    fn has_public_managers(&self) -> bool {
        self.managers.iter().any(|addr| public(skep_types::hostport::split(addr).0).is_some())
    }

    /// Ports that a host must be able to connect to: those of the managers, and the port for task states.
    fn manager_ports(&self) -> Vec<String> {
        let states = self.managers.iter().filter_map(|manager| Some(format!("{}:7946", manager.rsplit_once(':')?.0)));
        self.managers.iter().cloned().chain(states).collect()
    }

    /// Makes a host a member of the swarm. `node` is set to its ID.
    async fn host(&self, number: usize, target: &TargetHost, node: &mut Option<String>) -> Result<HostOutcome, Vec<String>> {
        let one = |e: String| vec![e];
        let mut session = SshSession::open(&target.login, &self.sockets, number).await.map_err(one)?;
        let report = session.run(&probe::script(&self.manager_ports())).await.map_err(one)?;
        let facts = probe::parse(&report);
        let mut swarm = self.swarm();
        let founding = if number == 0 { self.new } else { None };
        if let (Some(NewSwarm { is_begun: true, .. }), probe::Membership::Node(id)) = (founding, &facts.membership) {
            // An earlier run has created this swarm. A locked manager has no ID.
            swarm.nodes.extend((!id.is_empty()).then(|| id.clone()));
        }
        let mut problems = facts.problems(&swarm);
        if !facts.blocked.is_empty() && public(&target.name).is_some() && !self.has_public_managers() {
            let command = "skep swarm renew --advertise-addr PUBLIC-ADDRESS";
            problems.push(format!(
                "the managers advertise private addresses. If this host is in another network, run on each: {command}"
            ));
        }
        if !problems.is_empty() {
            return Err(problems);
        }
        if facts.rights == probe::Rights::Sudo {
            session.use_sudo();
        }
        let last = if founding.is_some() { JoinStep::Create } else { JoinStep::Join };
        let steps = remaining(&facts, &swarm, self.from_docker, last);
        if self.dry_run {
            if founding.is_some() {
                // The other hosts are checked against this swarm, if it exists.
                *node = facts.member(&swarm).map(str::to_owned);
            }
            return Ok(HostOutcome::Planned(steps.into_iter().map(JoinStep::name).collect()));
        }
        if founding.is_none() && !self.has_swarm() {
            return Err(vec!["not changed, because the first host has not created the swarm".to_owned()]);
        }
        for step in &steps {
            if self.stop.get() {
                return Err(vec![format!("stopped before this step: {}", step.name())]);
            }
            if self.is_watched {
                warn(&format!("{}: {} ...", target.name, step.name()));
            }
            self.run(*step, number, target, &session, facts.installed.is_some())
                .await
                .map_err(|e| vec![format!("{}: {e}", step.name())])?;
        }
        let mut summary = facts.summary();
        // After the loss of a manager, the context needs another one.
        let serves_context =
            founding.is_some() || (self.role(number) == "manager" && self.app.unversioned().host().starts_with("ssh://"));
        if serves_context && facts.rights == probe::Rights::Sudo {
            let user = &facts.user;
            session
                .run(JOIN_GROUP)
                .await
                .map_err(|e| vec![format!("add user {user} to the group of the daemon's socket: {e}")])?;
            // A login that the user's configuration keeps open lacks the group. Its sessions continue, and usually there is none.
            let _ = target.login.command().args(["-O", "stop", "--", target.login.host()]).output().await;
            summary += &format!("; user {user} may use its daemon");
        }
        let id = match facts.member(&swarm) {
            Some(id) => id.to_owned(),
            None => node_id(&session.client()).await.map_err(one)?,
        };
        let (found, labeled) = self.finish(&id, target).await.map_err(one)?;
        *node = Some(id);
        if !steps.contains(&last) {
            if steps.contains(&JoinStep::Migrate) {
                return Ok(HostOutcome::Changed("migrated from Docker".to_owned()));
            }
            if self.is_witness && found["Spec"]["Role"] == "manager" && found["Spec"]["Availability"] != "drain" {
                let name = text(&found["Description"]["Hostname"]);
                return Err(vec![format!(
                    "is already a manager with tasks: run 'skep node update --availability drain {name}'"
                )]);
            }
            let desired = if founding.is_some() { Some("manager") } else { self.role };
            return member_outcome(&found, desired, labeled).map_err(one);
        }
        let action = if founding.is_some() { "created the swarm" } else { "joined" };
        let role = if self.is_witness { "witness" } else { text(&found["Spec"]["Role"]) };
        Ok(HostOutcome::Changed(format!("{action} as {role} ({summary})")))
    }

    async fn run(
        &self,
        step: JoinStep,
        number: usize,
        target: &TargetHost,
        session: &SshSession,
        is_installed: bool,
    ) -> Result<(), String> {
        match step {
            JoinStep::Install if is_installed => session.run(&format!("skep install < /dev/null && {ANSWERS}")).await.map(drop),
            JoinStep::Install => self.program.as_ref().ok_or(NO_PACKAGE)?.install(session, "").await,
            JoinStep::Leave => {
                let left = session.client().call("POST", "/swarm/leave?force=1", None).await;
                left.map(drop).map_err(|e| e.to_string())
            }
            JoinStep::Migrate => session.run("skep import docker --yes --replace < /dev/null").await.map(drop),
            JoinStep::Create => {
                let host = session.client();
                self.new.ok_or("the swarm exists")?.create(&host, target, self.advertise).await?;
                await_ready(&host, &node_id(&host).await?).await
            }
            JoinStep::Join => {
                let role = self.role(number);
                let _turn = if role == "manager" { self.manager_joins.acquire().await.ok() } else { None };
                let host = session.client();
                // Behind the one-to-one NAT of a cloud, the host does not know its public address.
                let is_direct = target.login.port().is_none() && public(&target.name).is_some();
                let is_public = self.advertise.is_empty() && self.has_public_managers() && is_direct;
                let advertise = if is_public { &target.name } else { self.advertise };
                with_leader(READY_LIMIT, async || {
                    // A failed attempt can use up the token.
                    let token = join_token(self.app, role, TOKEN_LIFETIME, 1).await?;
                    let body = json!({
                        "ListenAddr": "0.0.0.0:2377", "AdvertiseAddr": advertise, "RemoteAddrs": self.managers, "JoinToken": token,
                        "Availability": if self.is_witness { "drain" } else { "active" },
                    });
                    host.call("POST", "/swarm/join", Some(&body)).await.map_err(|e| e.to_string())
                })
                .await?;
                await_ready(self.app.client().await.map_err(|e| e.message)?, &node_id(&host).await?).await
            }
        }
    }

    /// Sets the labels and records the login. Returns the node, and whether its labels have changed.
    async fn finish(&self, id: &str, target: &TargetHost) -> Result<(Value, bool), String> {
        let desired = options::map(&target.labels);
        let add = |spec: &mut Value| {
            let before = spec["Labels"].clone();
            if !before.is_object() {
                spec["Labels"] = json!({});
            }
            for (key, value) in desired.as_object().into_iter().flatten() {
                spec["Labels"][key] = value.clone();
            }
            Ok(desired.as_object().is_some_and(|labels| labels.iter().any(|(key, value)| before.get(key) != Some(value))))
        };
        let client = self.app.client().await.map_err(|e| e.message)?;
        let found = with_leader(READY_LIMIT, async || update_spec(client, id, &add).await.map_err(|e| e.message)).await?;
        Logins::load(self.app).set(id, Some(target.text()))?;
        Ok(found)
    }
}

/// Waits until a manager reports a node as ready.
async fn await_ready(manager: &Client, id: &str) -> Result<(), String> {
    let path = format!("/nodes/{}", escape(id));
    let is_ready = async || {
        let node = manager.call("GET", &path, None).await.map_err(|e| e.to_string())?;
        let state = text(&node["Status"]["State"]).to_owned();
        if state == "ready" {
            Ok(())
        } else {
            Err(format!("the node joined, but it is {state}; see its log: journalctl -u skep"))
        }
    };
    wait_until(READY_LIMIT, is_ready).await
}

/// Returns the node ID of a daemon.
async fn node_id(daemon: &Client) -> Result<String, String> {
    let info = daemon.call("GET", "/info", None).await.map_err(|e| e.to_string())?;
    Ok(text(&info["Swarm"]["NodeID"]).to_owned())
}

/// Creates a join token that expires.
pub(super) async fn join_token(app: &App, role: &str, lifetime: i64, uses: u64) -> Result<String, String> {
    let body = json!(TokenBody { role: role.to_owned(), lifetime, uses: i64::try_from(uses).unwrap_or(i64::MAX) });
    let created = app.unversioned().call("POST", "/skep/v1/join-tokens", Some(&body)).await;
    let created: CreatedToken = typed("the join token", created.map_err(|e| e.to_string())?).map_err(|e| e.message)?;
    Ok(created.join_token)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_missing_steps_remain() {
        let swarm =
            probe::SwarmRequirements { clock: 0, machine: Some("x86_64"), nodes: vec!["a".to_owned()], leave_other: true };
        let steps = |report: &str| remaining(&probe::parse(report), &swarm, false, JoinStep::Join);
        assert_eq!(steps("rights root"), [JoinStep::Install, JoinStep::Join]);
        assert_eq!(steps("installed skep\nswarm "), [JoinStep::Install, JoinStep::Join]);
        assert_eq!(steps("installed skep\nswarm inactive "), [JoinStep::Join]);
        assert_eq!(steps("installed skep\nswarm active a\ndocker running"), []);
        assert_eq!(steps("installed skep\nswarm active b"), [JoinStep::Leave, JoinStep::Join]);
        assert_eq!(
            remaining(&probe::parse("docker running"), &swarm, true, JoinStep::Join),
            [JoinStep::Install, JoinStep::Migrate, JoinStep::Join]
        );
    }

    #[test]
    fn role_of_member_is_compared_also_if_its_labels_change() {
        let node = json!({"Spec": {"Role": "worker"}, "Description": {"Hostname": "a"}});
        let outcome = |desired, labeled| member_outcome(&node, desired, labeled);
        assert_eq!(outcome(Some("worker"), true), Ok(HostOutcome::Changed("updated the labels".to_owned())));
        assert_eq!(outcome(None, false), Ok(HostOutcome::Unchanged("is already a worker".to_owned())));
        for labeled in [true, false] {
            assert!(outcome(Some("manager"), labeled).unwrap_err().contains("skep node promote a"));
        }
    }

    #[test]
    fn even_number_of_managers_and_large_swarms_give_advice() {
        let nodes = |managers: usize, workers: usize| {
            let node = |role: &str| json!({"Spec": {"Role": role}});
            [vec![node("manager"); managers], vec![node("worker"); workers]].concat()
        };
        assert!(advice(&nodes(3, 100)).is_empty());
        assert!(advice(&nodes(2, 0))[0].contains("2 managers, which survive no more failures than 1 would"));
        assert!(advice(&nodes(1, 199))[0].contains("200 nodes"));
    }
}
