//! Actions of users on the service, its nodes and its volumes.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::json;

use super::settle::advice;
use super::swarm::{HOSTS, LIMIT, until};
use super::{Action, Finding, Outcome, SERVICE, STACK, Sequence};
use crate::rows::{COMMAND, VARIABLES, VOLUMES};
use crate::that;

/// A second service that uses the volumes.
pub(super) const READER: &str = "reader";
/// A job that uses the volumes.
pub(super) const JOB: &str = "report";
pub(super) const WAIT: &str = "skep.volume.wait";
const COPIES: &str = "skep.volume.copies";
/// The labels of a standby. The freeze may take long on a busy machine.
const STANDBY: [(&str, &str); 3] = [(COPIES, "2"), ("skep.volume.interval", "2s"), ("skep.volume.freeze", "20s")];
/// Time after which the user interrupts a command that waits for tasks on a failed host.
const INTERRUPT: Duration = Duration::from_secs(8);

/// Returns the labels with which a sequence begins. Without any, only `skep up` protects the volumes.
pub(super) fn first_labels(seed: u64) -> BTreeMap<&'static str, String> {
    let standby = if seed & 1 == 1 { &STANDBY[..] } else { &[] };
    let wait = if seed & 2 == 2 { &[(WAIT, "forever")][..] } else { &[] };
    standby.iter().chain(wait).map(|(name, value)| (*name, (*value).to_owned())).collect()
}

fn outcome(is_done: bool) -> Outcome {
    if is_done { Outcome::Done } else { Outcome::Skipped }
}

impl Sequence {
    /// Returns the host on which the database runs.
    pub(super) fn holder(&self) -> &'static str {
        HOSTS.into_iter().find(|host| *host == self.journal.node()).unwrap_or(HOSTS[0])
    }

    /// Returns a working host on which the database does not run.
    pub(super) fn other_host(&self, choice: usize) -> &'static str {
        let others: Vec<&str> = self.swarm.present().into_iter().filter(|host| *host != self.holder()).collect();
        others[choice % others.len()]
    }

    /// Writes the Compose file, and deploys it.
    pub(super) fn deploy(&mut self) -> Result<(), Finding> {
        let mut mounts = VOLUMES.map(|volume| format!("{volume}:/{volume}")).to_vec();
        if self.has_directory {
            mounts[0].insert_str(0, "./");
        }
        mounts.push(format!("{}:/journal", self.journal.dir().display()));
        let mut labels = self.labels.clone();
        // All hosts write to the same journal.
        labels.insert("com.skep.shared-paths", self.journal.dir().display().to_string());
        let database = json!({
            "image": "busybox:latest", "command": COMMAND, "environment": VARIABLES, "volumes": mounts, "stop_grace_period": "5s",
            "networks": ["host"],
            "deploy": {
                "labels": labels, "placement": {"constraints": ["node.labels.db==1"]},
                "restart_policy": {"delay": "0s"}, "update_config": {"monitor": "1ms", "failure_action": "continue"},
            },
        });
        let file = json!({
            "name": STACK, "services": {"db": database}, "volumes": {"a": {}, "b": {}}, "networks": {"host": {"external": true}},
        });
        std::fs::write(self.swarm.dir().join("compose.yaml"), file.to_string())
            .map_err(|e| format!("write compose.yaml: {e}"))?;
        // The command waits for the task. If that needs help, the user interrupts it.
        until("the deploy", || {
            let run = self.swarm.run_within(self.swarm.present()[0], "up --yes", INTERRUPT);
            self.swarm.service().map(drop).map_err(|e| format!("{e}: {}", run.err))
        })
    }

    /// Runs a command that replaces the task.
    fn replace_task(&mut self, line: &str) -> Result<Outcome, Finding> {
        let task = self.journal.task().to_owned();
        self.swarm.must(line)?;
        self.settle_without(Some(&task)).map(|()| Outcome::Done)
    }

    pub(super) fn update(&mut self, action: Action) -> Result<Outcome, Finding> {
        let change = if action.choice(2) == 0 { "--force".to_owned() } else { format!("--env-add AT={}", crate::rows::now()) };
        self.replace_task(&format!("service update -d {change} {SERVICE}"))
    }

    /// Takes an update back, at once or after its end.
    pub(super) fn roll_back(&mut self, action: Action) -> Result<Outcome, Finding> {
        let update = format!("service update -d --env-add AT={} {SERVICE}", crate::rows::now());
        let rollback = format!("service rollback -d {SERVICE}");
        if action.choice(2) == 0 {
            self.swarm.must(&update)?;
            return self.swarm.must(&rollback).map(|_| Outcome::Done);
        }
        self.replace_task(&update)?;
        self.replace_task(&rollback)
    }

    /// Deploys another version of the stack, and returns to the present one.
    pub(super) fn roll_back_stack(&mut self) -> Result<Outcome, Finding> {
        self.deploy()?;
        self.settle()?;
        self.labels.insert("version", crate::rows::now().to_string());
        self.deploy()?;
        self.labels.remove("version");
        self.settle()?;
        Ok(outcome(self.swarm.run(&format!("stack rollback --yes {STACK}")).code == 0))
    }

    /// Waits until no container runs with the volumes on their host.
    pub(super) fn await_unused(&self) -> Result<(), Finding> {
        until("the end of the task", || {
            let running = self.swarm.query_on(self.holder(), &format!("ps -q --filter name={SERVICE}"))?;
            that(running.is_empty(), running)
        })
    }

    pub(super) fn scale_to_zero(&mut self, action: Action) -> Result<Outcome, Finding> {
        self.swarm.must(&format!("service scale -d {SERVICE}=0"))?;
        self.await_unused()?;
        if action.choice(2) == 1 {
            // The containers of ended tasks would keep the volumes.
            until("the removal of the containers", || {
                let left = self.swarm.query_on(self.holder(), &format!("ps -aq --filter name={SERVICE}"))?;
                that(left.is_empty(), left)
            })?;
            for line in ["system prune --force", "volume prune --all --force"] {
                let _ = self.swarm.run_on(self.holder(), line);
            }
        }
        self.replace_task(&format!("service scale -d {SERVICE}=1"))
    }

    /// Removes the service with the command `removal`, and deploys it again. Meanwhile, its node may become the busiest one.
    pub(super) fn recreate(&mut self, action: Action, removal: &str) -> Result<Outcome, Finding> {
        let task = self.journal.task().to_owned();
        until("the removal of the service", || {
            let run = self.swarm.run_within(self.swarm.present()[0], removal, INTERRUPT);
            let left = self.swarm.query("service ls --format {{.Name}}")?;
            that(!left.contains(SERVICE), run.err)
        })?;
        let is_busy = action.choice(3) > 0;
        if is_busy {
            let options = format!("--network host --stop-grace-period 0s --constraint node.hostname=={}", self.holder());
            let _ = self.swarm.run(&format!("service create -d --no-resolve-image --name busy {options} busybox sleep 1000"));
        }
        self.deploy()?;
        self.settle_without(Some(&task))?;
        if is_busy {
            let _ = self.swarm.run("service rm busy");
        }
        Ok(Outcome::Done)
    }

    /// Runs a command that excludes the node of the task, and takes it back when the database runs again.
    fn exclude_holder(&mut self, line: &str, undo: &str) -> Result<Outcome, Finding> {
        let task = self.journal.task().to_owned();
        let is_done = self.swarm.run(line).code == 0;
        if is_done {
            self.settle_without(Some(&task))?;
        }
        // The advice may have taken it back already.
        until(&format!("`skep {undo}`"), || {
            let run = self.swarm.run(undo);
            that(run.code == 0 || run.err.contains("doesn't exist"), run.err)
        })?;
        Ok(outcome(is_done))
    }

    pub(super) fn constrain(&mut self, action: Action) -> Result<Outcome, Finding> {
        let constraint = match action.choice(3) {
            0 => format!("node.hostname!={}", self.holder()),
            choice => format!("node.hostname=={}", self.other_host(choice)),
        };
        let update = |option: &str| format!("service update -d {option} '{constraint}' {SERVICE}");
        self.exclude_holder(&update("--constraint-add"), &update("--constraint-rm"))
    }

    pub(super) fn remove_node_label(&mut self) -> Result<Outcome, Finding> {
        // Earlier advice may have removed the constraint.
        if until("the service", || self.swarm.service())?["Spec"]["TaskTemplate"]["Placement"]["Constraints"][0].is_null() {
            return Ok(Outcome::Skipped);
        }
        let host = self.holder();
        self.exclude_holder(&format!("node update --label-rm db {host}"), &format!("node update --label-add db=1 {host}"))
    }

    pub(super) fn drain(&mut self, action: Action) -> Result<Outcome, Finding> {
        let (host, volumes) = (self.holder(), ["ask", "move"][action.choice(2)]);
        let drain = format!("node update --availability drain --volumes {volumes} {host}");
        self.exclude_holder(&drain, &format!("node update --availability active {host}"))
    }

    pub(super) fn move_volumes(&mut self, action: Action) -> Result<Outcome, Finding> {
        let target = self.other_host(action.choice(2));
        let volume = &self.volumes[action.choice(4) / 2];
        let mut run = self.swarm.run(&format!("volume move {volume} {target}"));
        if run.code != 0 && run.err.contains("--replace") {
            run = self.swarm.run(&format!("volume move --replace {volume} {target}"));
        }
        self.settle()?;
        let is_done = run.code == 0;
        that(
            !is_done || self.holder() == target,
            format!("the move to {target} succeeded, but the task is on {}", self.holder()),
        )?;
        Ok(outcome(is_done))
    }

    /// Returns to files that an earlier task has left, if `skep why` offers them.
    pub(super) fn use_other_files(&mut self) -> Result<Outcome, Finding> {
        let why = self.swarm.run(&format!("why {SERVICE}")).out;
        let is_present = |command: &&str| self.swarm.present().iter().any(|host| command.contains(host));
        let Some(command) = advice(&why).into_iter().filter(is_present).find(|command| command.starts_with("volume use"))
        else {
            return Ok(Outcome::Skipped);
        };
        let task = self.journal.task().to_owned();
        if self.swarm.run(command).code != 0 {
            return Ok(Outcome::Skipped);
        }
        self.losses.is_accepted = true;
        self.settle_without(Some(&task)).map(|()| Outcome::Done)
    }

    pub(super) fn prune(&mut self) -> Result<Outcome, Finding> {
        for host in self.swarm.present() {
            for line in ["container prune --force", "volume prune --all --force"] {
                let _ = self.swarm.run_on(host, line);
            }
        }
        Ok(Outcome::Done)
    }

    /// Changes labels of the service and of its Compose file. Returns false if Skep refuses them.
    pub(super) fn add_labels(&mut self, labels: &[(&'static str, &str)]) -> bool {
        let options: Vec<String> = labels.iter().map(|(name, value)| format!("--label-add '{name}={value}'")).collect();
        let is_done = self.swarm.run(&format!("service update -d {} {SERVICE}", options.join(" "))).code == 0;
        if is_done {
            self.labels.extend(labels.iter().map(|(name, value)| (*name, (*value).to_owned())));
        }
        is_done
    }

    /// Protects the volumes again, after advice has changed the time for which the task waits.
    pub(super) fn restore_wait_label(&mut self) -> Result<(), Finding> {
        self.swarm.must(&format!("service update -d --label-add {WAIT}=forever {SERVICE}")).map(drop)
    }

    /// Adds a standby, or removes it. The next action may begin before its first copy.
    pub(super) fn toggle_standby(&mut self, action: Action) -> Result<Outcome, Finding> {
        if self.labels.contains_key(COPIES) {
            self.labels.retain(|name, _| STANDBY.iter().all(|(label, _)| label != name));
            let options = STANDBY.map(|(name, _)| format!("--label-rm {name}")).join(" ");
            return self.swarm.must(&format!("service update -d {options} {SERVICE}")).map(|_| Outcome::Done);
        }
        let is_done = self.add_labels(&STANDBY);
        if action.choice(3) > 0 {
            self.await_standby()?;
        }
        Ok(outcome(is_done))
    }

    /// Waits until the standby is up to date, if the service has one. It is not replaced soon if its host has failed.
    pub(super) fn await_standby(&self) -> Result<(), Finding> {
        if !self.labels.contains_key(COPIES) || self.fault.is_some() {
            return Ok(());
        }
        until("the standby", || {
            let standby = self.swarm.service()?["Standbys"][0].clone();
            that(standby["State"] == "current", standby)
        })
    }

    /// Adds a service that reads the volumes, or removes it.
    pub(super) fn toggle_reader(&mut self, name: &str, mode: &str, arguments: &str) -> Result<Outcome, Finding> {
        if self.swarm.must("service ls --format {{.Name}}")?.lines().any(|service| service == name) {
            return self.swarm.must(&format!("service rm {name}")).map(|_| Outcome::Done);
        }
        let options = self.journal.options_with(&self.volumes);
        let line = format!("service create -d --no-resolve-image --name {name} {mode} {options} busybox {COMMAND} {arguments}");
        if self.swarm.run_within(self.swarm.present()[0], &line, LIMIT).code != 0 {
            return Ok(Outcome::Skipped);
        }
        until(&format!("the start of {name}"), || {
            let states = self.swarm.query(&format!("service ps --format '{{{{.CurrentState}}}} {{{{.Error}}}}' {name}"))?;
            that(states.starts_with("Running") || states.starts_with("Complete"), states)
        })?;
        Ok(Outcome::Done)
    }
}
