//! Decides for which platforms the image of a service is built, and on which manager.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use skep_compose::ServiceBuild;
use skep_dockerfile::Platform;
use skep_units::architecture;

use super::text;
use crate::app::{App, Failure};
use crate::objects::permitted_nodes;
use crate::output::warn;

/// A platform for which an image is built.
#[derive(Debug)]
pub(super) struct BuildTarget {
    /// Value of `--platform`.
    pub(super) platform: String,
    pub(super) architecture: String,
    /// Names of the nodes that need it.
    pub(super) nodes: BTreeSet<String>,
    /// True if the manager of the command builds for it without `--platform`.
    pub(super) is_default: bool,
    /// False if the service can be deployed without it: no file names it, and the service does not have it yet.
    pub(super) is_required: bool,
}

impl BuildTarget {
    /// Returns the next steps after a failed build.
    pub(super) fn advice(&self, service: &str) -> String {
        let start = if self.is_required { "" } else { "WARNING: " };
        format!(
            "{start}{service} has no image for {}. A manager of that platform would build it, or one with the package qemu-user-static. \
             To do without it, list the others in build.platforms",
            self.platform
        )
    }
}

/// Another manager that builds an image.
pub(super) struct BuildManager {
    pub(super) id: String,
    pub(super) hostname: String,
    pub(super) app: App,
}

/// The nodes of a swarm.
pub(super) struct SwarmPlatforms {
    /// Platform of the manager that answers the command.
    own: Platform,
    nodes: Vec<Value>,
}

fn architecture_of(node: &Value) -> &str {
    architecture(text(&node["Description"]["Platform"]["Architecture"]))
}

fn is_manager(node: &&Value) -> bool {
    node["Spec"]["Role"] != "worker"
}

/// Returns the architectures to which a spec limits its tasks.
fn placed_on(spec: &Value) -> Vec<&str> {
    let platforms = spec["TaskTemplate"]["Placement"]["Platforms"].as_array().into_iter().flatten();
    platforms.map(|platform| architecture(text(&platform["Architecture"]))).collect()
}

/// Keeps global services off the nodes that cannot run their image. A task would wait on each of them, and every deploy would fail.
pub(super) async fn confine_global(app: &App, specs: impl Iterator<Item = &mut Value>) -> Result<(), Failure> {
    let is_global = |spec: &Value| ["Global", "GlobalJob"].iter().any(|mode| spec["Mode"][mode].is_object());
    let specs = Vec::from_iter(specs.filter(|spec| is_global(spec) && !placed_on(spec).is_empty()));
    if specs.is_empty() {
        return Ok(());
    }
    let swarm = SwarmPlatforms::read(app).await?;
    for spec in specs {
        for name in swarm.unsupported(spec) {
            warn(&format!("WARNING: {} does not run on nodes with {name}: it has no image for them", text(&spec["Name"])));
            let constraints = &mut spec["TaskTemplate"]["Placement"]["Constraints"];
            let before = constraints.as_array().into_iter().flatten().cloned();
            *constraints = before.chain([format!("node.platform.arch!={name}").into()]).collect();
        }
    }
    Ok(())
}

impl SwarmPlatforms {
    /// Returns the architectures of a service's nodes that its image lacks. Empty if it lacks all, because that is an error.
    fn unsupported(&self, spec: &Value) -> BTreeSet<String> {
        let supported = placed_on(spec);
        let names = permitted_nodes(spec, &self.nodes).into_iter().map(architecture_of).filter(|name| !name.is_empty());
        let (fitting, others): (Vec<_>, Vec<_>) = names.partition(|name| supported.contains(name) || supported.contains(&""));
        if fitting.is_empty() { BTreeSet::new() } else { others.into_iter().map(str::to_owned).collect() }
    }

    pub(super) async fn read(app: &App) -> Result<Self, Failure> {
        let client = app.client().await?;
        let (info, nodes) = tokio::try_join!(client.call("GET", "/info", None), client.call("GET", "/nodes", None))?;
        Ok(Self::new(text(&info["Architecture"]), crate::response::typed("the nodes", nodes)?))
    }

    fn new(own: &str, nodes: Vec<Value>) -> Self {
        Self {
            own: Platform { os: "linux".to_owned(), architecture: architecture(own).to_owned(), variant: String::new() },
            nodes,
        }
    }

    /// Returns the platforms of a build, that of this manager first. `services` are the specs that use its image: as in the file, and as deployed.
    pub(super) fn targets<'a>(
        &self,
        build: &ServiceBuild,
        services: impl Iterator<Item = (&'a Value, Option<&'a Value>)>,
    ) -> Result<Vec<BuildTarget>, Failure> {
        let invalid =
            |cause: String| Failure::new(format!("{}: service {}: build.platforms: {cause}", build.position, build.service));
        let mut targets: Vec<BuildTarget> = Vec::new();
        for listed in &build.platforms {
            let platform = Platform::parse(listed, &self.own).map_err(|error| invalid(error.to_string()))?;
            if targets.iter().any(|other| other.architecture == platform.architecture) {
                return Err(invalid(format!(
                    "{listed} has the architecture of another entry: nodes do not report their variant"
                )));
            }
            targets.push(BuildTarget {
                platform: listed.clone(),
                is_default: false,
                ..self.target(&platform.architecture, true)
            });
        }
        if targets.is_empty() {
            targets = self.of_services(services);
        }
        if targets.is_empty() {
            targets.push(self.target(&self.own.architecture, true));
        }
        targets.sort_by_key(|target| target.architecture != self.own.architecture);
        targets[0].is_required = true;
        Ok(targets)
    }

    /// Returns the platforms that services name, or else those of the nodes on which they may run.
    fn of_services<'a>(&self, services: impl Iterator<Item = (&'a Value, Option<&'a Value>)>) -> Vec<BuildTarget> {
        let mut targets = BTreeMap::new();
        for (spec, deployed) in services {
            let named = placed_on(spec);
            let running = deployed.map(placed_on).unwrap_or_default();
            let nodes = if named.is_empty() { permitted_nodes(spec, &self.nodes) } else { Vec::new() };
            let of_nodes = nodes.into_iter().map(|node| (architecture_of(node), Some(text(&node["Description"]["Hostname"]))));
            for (name, node) in of_nodes.chain(named.iter().map(|name| (*name, None))).filter(|(name, _)| !name.is_empty()) {
                let target = targets.entry(name.to_owned()).or_insert_with(|| self.target(name, false));
                target.is_required |= node.is_none() || running.contains(&name);
                target.nodes.extend(node.map(str::to_owned));
            }
        }
        targets.into_values().collect()
    }

    fn target(&self, architecture: &str, is_required: bool) -> BuildTarget {
        BuildTarget {
            platform: format!("linux/{architecture}"),
            architecture: architecture.to_owned(),
            nodes: BTreeSet::new(),
            is_default: architecture == self.own.architecture,
            is_required,
        }
    }

    /// Returns a manager with the platform of a target, unless this one has it. Workers never build: they could deliver any program.
    pub(super) async fn builder(&self, app: &App, target: &BuildTarget) -> Option<BuildManager> {
        let is_foreign = target.architecture != self.own.architecture;
        let fits =
            |node: &&Value| is_foreign && architecture_of(node) == target.architecture && node["Status"]["State"] == "ready";
        for node in self.nodes.iter().filter(is_manager).filter(fits) {
            let (id, hostname) = (text(&node["ID"]).to_owned(), text(&node["Description"]["Hostname"]).to_owned());
            let app = app.at_node(&id);
            // The key of a stack is refused.
            if app.unversioned().call("GET", "/version", None).await.is_ok() {
                return Some(BuildManager { id, hostname, app });
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Returns the targets for a service. Required ones end with `!`.
    fn targets(listed: &[&str], placement: &Value, running: &[&str]) -> Result<String, String> {
        let node = |name: &str, role: &str, machine: &str| {
            let description = json!({"Hostname": name, "Platform": {"Architecture": machine}});
            json!({"Spec": {"Role": role}, "Description": description})
        };
        let nodes = vec![node("a", "worker", "aarch64"), node("m", "manager", "x86_64"), node("joining", "worker", "")];
        let build = ServiceBuild {
            service: "web".to_owned(),
            image: "web".to_owned(),
            position: super::super::tests::stack("services: {web: {image: web}}").services.remove(0).position,
            context: String::new(),
            options: Vec::new(),
            cache_to: Vec::new(),
            tags: Vec::new(),
            platforms: listed.iter().map(|&text| text.to_owned()).collect(),
            dockerfile: None,
        };
        let spec = |placement: &Value| json!({"TaskTemplate": {"Placement": placement}});
        let deployed = spec(&json!({"Platforms": Vec::from_iter(running.iter().map(|name| json!({"Architecture": name})))}));
        let found = SwarmPlatforms::new("x86_64", nodes).targets(&build, [(&spec(placement), Some(&deployed))].into_iter());
        let show = |one: &BuildTarget| {
            format!("{}{}{}", one.platform, if one.is_required { "!" } else { "" }, String::from_iter(one.nodes.clone()))
        };
        Ok(Vec::from_iter(found.map_err(|failure| failure.message)?.iter().map(show)).join(" "))
    }

    #[test]
    fn image_is_built_for_the_file_or_else_for_the_permitted_nodes() {
        let any = json!({});
        for (listed, placement, running, expected) in [
            (&[][..], &any, &["amd64"][..], "linux/amd64!m linux/arm64a"),
            (&[], &any, &["amd64", "arm64"], "linux/amd64!m linux/arm64!a"),
            (&[], &json!({"Constraints": ["node.role==manager"]}), &["amd64", "arm64"], "linux/amd64!m"),
            (&[], &json!({"Constraints": ["node.role==worker"]}), &[], "linux/arm64!a"),
            (&[], &json!({"Constraints": ["node.hostname==none"]}), &[], "linux/amd64!"),
            (&[], &json!({"Platforms": [{"Architecture": "aarch64"}]}), &[], "linux/arm64!"),
            (&["linux/arm/v7", "linux/amd64"], &any, &["arm64"], "linux/amd64! linux/arm/v7!"),
        ] {
            assert_eq!(targets(listed, placement, running).as_deref(), Ok(expected), "{listed:?} {placement}");
        }
        assert!(targets(&["linux/arm/v6", "linux/arm/v7"], &any, &[]).unwrap_err().contains("another entry"));
    }
}
