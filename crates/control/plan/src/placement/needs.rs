//! The requirements of a task, and what a node lacks for it. The scheduler, forecasts and `skep why` all use these checks and texts. Order and results are
//! Docker's.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;

use skep_types::object::Node;
use skep_types::spec::{GenericResource, Protocol, TaskSpec};
use skep_types::userns;

use super::filter::Filter;
use super::generic::Free;
use crate::constraint::Constraint;

/// The tasks that occupy a node.
pub trait Occupants {
    /// Reserved CPU in nano-CPUs, and reserved memory in bytes.
    fn reserved(&self) -> (u64, u64);
    /// Generic resources that belong to tasks.
    fn generic(&self) -> impl Iterator<Item = &GenericResource>;
    /// Whether a task publishes this port in host mode.
    fn uses_port(&self, protocol: Protocol, port: u16) -> bool;
    /// Name of the task that publishes this port.
    fn port_user(&self, protocol: Protocol, port: u16) -> String;
    /// Number of tasks of the same service.
    fn same_service(&self) -> u64;
}

/// The requirements of a service's tasks.
pub struct Needs {
    pub(super) spec: Arc<TaskSpec>,
    /// The constraints with their original texts. An invalid constraint is `None`, and no node satisfies it.
    constraints: Vec<(String, Option<Constraint>)>,
    platforms: Vec<(String, String)>,
    pub(super) host_ports: Vec<(Protocol, u16)>,
    volume_drivers: BTreeSet<String>,
}

/// Constraints, platforms and drivers.
pub(super) type NodeNeeds = (Vec<String>, Vec<(String, String)>, Vec<String>);

/// Receives a failed check and a function that returns the reason, and decides whether to continue.
type FailedCheck<'a> = &'a mut dyn FnMut(Filter, &dyn Fn() -> String) -> ControlFlow<()>;

impl Needs {
    /// Returns the needs of tasks with this spec that publish ports in host mode.
    #[must_use]
    pub fn new(spec: Arc<TaskSpec>, host_ports: Vec<(Protocol, u16)>) -> Self {
        let placement = &spec.placement;
        Self {
            constraints: placement.constraints.iter().map(|c| (c.clone(), Constraint::parse(c).ok())).collect(),
            platforms: placement.platforms.iter().map(|(os, a)| (os.clone(), architecture(a))).collect(),
            host_ports,
            volume_drivers: spec.container.mounts.iter().filter_map(|m| m.volume_driver.clone()).collect(),
            spec,
        }
    }

    /// Returns everything that prevents a node from running a task. The caller checks that the node accepts tasks.
    #[must_use]
    pub fn lacks(&self, node: &Node, here: &impl Occupants) -> Vec<String> {
        let mut reasons = Vec::new();
        let _ = self.check(node, here, &mut |_, reason| {
            reasons.push(reason());
            ControlFlow::Continue(())
        });
        reasons
    }

    /// Returns the generic resources that a task gets on a node. The caller has checked that they are free.
    pub(super) fn claim(&self, node: &Node, here: &impl Occupants) -> Vec<GenericResource> {
        let requested = &self.spec.resources.reserve_generic;
        if requested.is_empty() {
            return Vec::new();
        }
        let free = Free::of(node, here.generic());
        requested.iter().filter_map(|(kind, count)| free.claim(kind, *count)).flatten().collect()
    }

    /// Returns the first filter that rejects a node. The caller has checked that the node accepts tasks.
    pub(super) fn first_failing(&self, node: &Node, here: &impl Occupants) -> Option<Filter> {
        let mut first = None;
        let _ = self.check(node, here, &mut |filter, _| {
            first = Some(filter);
            ControlFlow::Break(())
        });
        first
    }

    /// Constraints, platforms and drivers: the requirements that do not depend on other tasks. `None` if there are none.
    pub(super) fn of_nodes(&self) -> Option<NodeNeeds> {
        let placement = &self.spec.placement;
        let runtime = self.runtime().map(|name| format!("runtime {name}"));
        let userns = self.has_userns().then(|| "user namespaces".to_owned());
        let program = self.spec.container.host_program().map(|program| format!("host program {program:?}"));
        let drivers: Vec<String> = self
            .spec
            .log_driver
            .iter()
            .chain(&self.volume_drivers)
            .cloned()
            .chain(runtime)
            .chain(userns)
            .chain(program)
            .collect();
        let any = placement.constraints.is_empty() && placement.platforms.is_empty() && drivers.is_empty();
        (!any).then(|| (placement.constraints.clone(), placement.platforms.clone(), drivers))
    }

    /// Returns the runtime of the containers, unless every node has it.
    fn runtime(&self) -> Option<&str> {
        self.spec.container.settings.as_ref()?.host.runtime.other_name()
    }

    fn has_userns(&self) -> bool {
        userns::size(self.spec.userns_mode()).is_some()
    }

    /// Whether the node could run a task if it had enough free resources and ports.
    pub(super) fn can_use(&self, node: &Node) -> bool {
        self.check_node(node, &mut |_, _| ControlFlow::Break(())).is_continue()
    }

    fn check(&self, node: &Node, here: &impl Occupants, found: FailedCheck<'_>) -> ControlFlow<()> {
        let (requested, node_has) = (&self.spec.resources, &node.description);
        if requested.reserve_nano_cpus > 0 || requested.reserve_memory > 0 {
            let (nano_cpus, memory) = here.reserved();
            for (what, requested, taken, all, show) in [
                (" CPUs", requested.reserve_nano_cpus, nano_cpus, node_has.nano_cpus, cpus as fn(u64) -> String),
                (" of memory", requested.reserve_memory, memory, node_has.memory, size),
            ] {
                let free = all.saturating_sub(taken);
                if requested > free {
                    found(Filter::Resource, &|| {
                        format!("needs {}{what}, {} of {} not reserved", show(requested), show(free), show(all))
                    })?;
                }
            }
        }
        if !requested.reserve_generic.is_empty() {
            let free = Free::of(node, here.generic());
            for (kind, requested) in
                requested.reserve_generic.iter().filter(|(kind, requested)| free.claim(kind, **requested).is_none())
            {
                found(Filter::Resource, &|| {
                    let all = Free::of(node, std::iter::empty()).count(kind);
                    format!("needs {requested} {kind}, {} of {all} free", free.count(kind))
                })?;
            }
        }
        self.check_node(node, found)?;
        if let (Some(settings), Some(devices)) = (&self.spec.container.settings, &node_has.devices)
            && let Some(device) = devices.lacks(&settings.host)
        {
            found(Filter::Device, &|| format!("has no {device}"))?;
        }
        for (protocol, port) in self.host_ports.iter().copied().filter(|(protocol, port)| here.uses_port(*protocol, *port)) {
            found(Filter::HostPort, &|| {
                format!("port {port}/{} is used by {}", protocol.as_str(), here.port_user(protocol, port))
            })?;
        }
        let (own, max) = (here.same_service(), self.spec.placement.max_replicas);
        if max > 0 && own >= max {
            found(Filter::MaxReplicas, &|| format!("already runs {own} of at most {max} tasks of the service"))?;
        }
        ControlFlow::Continue(())
    }

    /// Checks the requirements that do not depend on other tasks.
    fn check_node(&self, node: &Node, found: FailedCheck<'_>) -> ControlFlow<()> {
        let has = |kind: &str, name: &str| {
            let named = |other: &str| other == name || other.strip_suffix(":latest") == Some(name);
            node.description.plugins.iter().any(|(k, other)| k == kind && named(other))
        };
        // A node that reports no log drivers is accepted, as in Docker.
        let lists_logs = || node.description.plugins.iter().any(|(kind, _)| kind == "Log");
        if let Some(driver) = self.spec.log_driver.as_ref().filter(|driver| !has("Log", driver) && lists_logs()) {
            found(Filter::Plugin, &|| format!("has no log driver {driver}"))?;
        }
        for driver in self.volume_drivers.iter().filter(|driver| !has("Volume", driver)) {
            found(Filter::Plugin, &|| format!("has no volume driver {driver}"))?;
        }
        if let Some(runtime) = self.runtime().filter(|runtime| !has("Runtime", runtime)) {
            found(Filter::Plugin, &|| format!("has no runtime {runtime}"))?;
        }
        if self.has_userns() && !has(userns::DRIVER.0, userns::DRIVER.1) {
            found(Filter::Plugin, &|| "does not support user namespaces".to_owned())?;
        }
        if let Some(why) = node.description.program_refusal(&self.spec.container) {
            found(Filter::HostProgram, &|| why.clone())?;
        }
        for (text, constraint) in &self.constraints {
            if !constraint.as_ref().is_some_and(|constraint| constraint.fits(node)) {
                found(Filter::Constraint, &|| match constraint {
                    Some(constraint) => format!("does not meet {text}{}", constraint.difference(node)),
                    None => format!("{text} is not a valid constraint"),
                })?;
            }
        }
        if self.platforms.is_empty() {
            return ControlFlow::Continue(());
        }
        let (os, own) = (&node.description.os, architecture(&node.description.architecture));
        let fits = |(requested, arch): &(String, String)| {
            (requested.is_empty() || requested.eq_ignore_ascii_case(os)) && (arch.is_empty() || *arch == own)
        };
        match self.platforms.iter().any(fits) {
            true => ControlFlow::Continue(()),
            false => found(Filter::Platform, &|| format!("the image does not support {os}/{own}")),
        }
    }
}

fn architecture(name: &str) -> String {
    skep_units::architecture(&name.to_ascii_lowercase()).to_owned()
}

fn cpus(nano: u64) -> String {
    let text = format!("{:.2}", nano as f64 / 1e9);
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

/// Formats a size with one decimal place: `1.5 GiB`.
fn size(bytes: u64) -> String {
    let mut value = bytes as f64;
    let mut unit = "bytes";
    for larger in ["KiB", "MiB", "GiB", "TiB"] {
        if value < 1024.0 {
            break;
        }
        (value, unit) = (value / 1024.0, larger);
    }
    format!("{} {unit}", format!("{value:.1}").trim_end_matches(".0"))
}
