//! Ties services to the node with their directories, of which the planner has no record, with a constraint. The planner itself ties
//! groups and the replicas that share a volume: for these, only their constraints are checked.

mod host;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use futures_util::stream::{StreamExt, iter};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use skep_compose::{Stack, StackService};
use skep_options::{GROUP, VOLUME_SHARED};
use skep_own_api::forecast::{ChangeBody, Forecast, ForecastBody};
use skep_own_api::volumes::HostPath;

use super::mounts::{MountNeeds, SHARED, is_global, mounts};
use super::start::DeployedServices;
use super::text;
use crate::app::{App, Failure};
use crate::client::{ClientError, escape, query};
use crate::commands::stack::split::{has_many_tasks, names_node};
use crate::output::warn;

/// Max nodes that are asked at the same time. Each takes one of the ten sessions of an SSH login.
const PARALLEL: usize = 4;
/// Start of the constraint for a tie.
const TIE: &str = "node.id==";

/// Files that exist on one node only.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Files {
    Path(String),
    Volume(String),
}

/// Services that must run on the same node, by their position in the stack, and the files that they use there.
#[derive(Debug, Default, PartialEq)]
struct Group {
    services: BTreeSet<usize>,
    files: BTreeSet<Files>,
}

impl Group {
    fn contains(&self, mount: &Value) -> bool {
        let source = text(&mount["Source"]);
        self.files.iter().any(|files| match files {
            Files::Path(path) => Path::new(source).starts_with(path),
            Files::Volume(name) => source == name,
        })
    }

    fn files_text(&self) -> String {
        let name = |files: &Files| match files {
            Files::Path(path) => path.clone(),
            Files::Volume(name) => format!("the volume {name}"),
        };
        self.files.iter().map(name).collect::<Vec<_>>().join(", ")
    }
}

/// Returns the named volumes of a service that are on the disk of one node.
fn local_volumes(spec: &Value) -> impl Iterator<Item = &str> {
    let is_local = |mount: &&Value| {
        mount["Type"] == "volume"
            && mount["VolumeOptions"]["DriverConfig"]
                .as_object()
                .is_none_or(|driver| driver.values().all(|value| value == "local"))
    };
    mounts(spec).filter(is_local).map(|mount| text(&mount["Source"])).filter(|name| !name.is_empty() && !name.contains("{{"))
}

/// True if several tasks of a service mount a volume under one name, and the file does not give each node its own.
fn shares_volume(spec: &Value) -> bool {
    let is_permitted = spec["Labels"][VOLUME_SHARED].as_str().is_none_or(skep_options::is_shared);
    has_many_tasks(spec) && is_permitted && local_volumes(spec).next().is_some()
}

/// Returns the position of the service that chooses the node for this one: the main service of its group, or itself.
fn main_of(stack: &Stack, position: usize) -> usize {
    let main = text(&stack.services[position].body["Labels"][GROUP]);
    stack.services.iter().position(|service| service.name == main).unwrap_or(position)
}

fn groups(stack: &Stack, paths: &BTreeMap<String, BTreeSet<String>>) -> Vec<Group> {
    let crowded: BTreeSet<&str> =
        stack.services.iter().map(|service| &service.body).filter(|spec| shares_volume(spec)).flat_map(local_volumes).collect();
    let mut groups: Vec<Group> = Vec::new();
    for (position, service) in stack.services.iter().enumerate().filter(|(_, service)| !is_global(&service.body)) {
        let volumes =
            local_volumes(&service.body).filter(|name| crowded.contains(name)).map(|name| Files::Volume(name.to_owned()));
        let files: BTreeSet<Files> =
            paths.get(&service.name).into_iter().flatten().cloned().map(Files::Path).chain(volumes).collect();
        if files.is_empty() {
            continue;
        }
        let mut group = Group { services: [position, main_of(stack, position)].into(), files };
        let related: Vec<Group> = groups
            .extract_if(.., |other| !other.files.is_disjoint(&group.files) || !other.services.is_disjoint(&group.services))
            .collect();
        for other in related {
            group.services.extend(other.services);
            group.files.extend(other.files);
        }
        groups.push(group);
    }
    groups
}

fn constraints(spec: &Value) -> impl Iterator<Item = &str> {
    spec["TaskTemplate"]["Placement"]["Constraints"].as_array().into_iter().flatten().map(text)
}

fn tie_of(spec: &Value) -> Option<&str> {
    constraints(spec).find_map(|one| one.strip_prefix(TIE))
}

/// Ties a service to a node, unless the file or its group chooses one. Returns whether it did.
fn add_tie(spec: &mut Value, node: &str) -> bool {
    let is_free = !constraints(spec).any(names_node) && spec["Labels"][GROUP].is_null();
    if is_free {
        spec["TaskTemplate"]["Placement"]["Constraints"] =
            constraints(spec).map(str::to_owned).chain([format!("{TIE}{node}")]).collect();
    }
    is_free
}

/// Passes ties on to the services with the same volumes. One that starts first would otherwise create them on another node.
pub(super) fn follow_volumes(stack: &mut Stack) {
    let mut specs: Vec<&mut Value> =
        stack.services.iter_mut().map(|one| &mut one.body).filter(|spec| skep_explain::has_own_volume(spec)).collect();
    let mut open: Vec<usize> = (0..specs.len()).collect();
    while let Some(position) = open.pop() {
        let Some(node) = tie_of(specs[position]).map(str::to_owned) else { continue };
        let volumes: BTreeSet<String> = local_volumes(specs[position]).map(str::to_owned).collect();
        for (other, spec) in specs.iter_mut().enumerate() {
            if local_volumes(spec).any(|volume| volumes.contains(volume)) && add_tie(spec, &node) {
                open.push(other);
            }
        }
    }
}

/// Finds the nodes for the groups of a stack.
pub(super) struct TieFinder<'a> {
    pub(super) app: &'a App,
    pub(super) deployed: &'a DeployedServices,
    /// ID of the manager that the client is connected to.
    pub(super) manager: &'a str,
    /// Directory of the project, if that manager has it.
    pub(super) project: Option<&'a Path>,
    /// Volumes that the deploy fills on that manager.
    pub(super) filled: BTreeSet<String>,
}

impl TieFinder<'_> {
    /// Adds the constraints, and a note for each.
    pub(super) async fn tie(&self, stack: &mut Stack, needs: &mut MountNeeds) -> Result<(), Failure> {
        self.check_members(stack, needs).await?;
        let groups = groups(stack, &needs.paths);
        if groups.is_empty() && self.filled.is_empty() {
            return Ok(());
        }
        let nodes = self.app.client().await?.call("GET", "/nodes", None).await?;
        let nodes = nodes.as_array().map(Vec::as_slice).unwrap_or_default();
        for service in &stack.services {
            if let Some(volume) = local_volumes(&service.body).find(|name| self.filled.contains(*name))
                && !is_global(&service.body)
                && self.place(&[service], Some(self.manager)).await?.is_none()
            {
                let host = hostname(nodes, self.manager);
                let remedy = "use another manager, or a named volume";
                return Err(refusal(
                    service,
                    &format!("its constraints exclude {host}, which would get the files of {volume}: {remedy}"),
                ));
            }
        }
        for group in groups {
            let members: Vec<&StackService> = group.services.iter().map(|position| &stack.services[*position]).collect();
            let has_paths = group.files.iter().any(|files| matches!(files, Files::Path(_)));
            // The files of such a volume follow new constraints.
            let is_recorded = self
                .deployed_users(&group, &members)
                .iter()
                .any(|spec| shares_volume(spec) && spec["Labels"][VOLUME_SHARED].is_string());
            let node = if is_recorded && !has_paths { None } else { self.node_of(&group, &members, nodes).await? };
            for position in &group.services {
                let service = &mut stack.services[*position];
                if shares_volume(&service.body) && (is_recorded || node.is_some()) {
                    service.body["Labels"][VOLUME_SHARED] = json!("true");
                    needs
                        .notes
                        .entry(service.name.clone())
                        .or_default()
                        .push("its replicas share a volume, so they run on one node".to_owned());
                }
                let Some(node) = node.as_ref().filter(|_| has_paths) else { continue };
                add_tie(&mut service.body, node);
                let note = format!("stays on {}, which has {}", hostname(nodes, node), group.files_text());
                needs.notes.entry(service.name.clone()).or_default().push(note);
            }
        }
        Ok(())
    }

    /// Fails if no node meets the constraints of a main service, which include those of its members.
    async fn check_members(&self, stack: &Stack, needs: &mut MountNeeds) -> Result<(), Failure> {
        for main in &stack.services {
            let members: Vec<_> = stack.services.iter().filter(|one| one.body["Labels"][GROUP] == main.name.as_str()).collect();
            let all: Vec<&str> = constraints(&main.body).collect();
            if !members.is_empty() && all.len() > 1 && self.place(&[main], None).await?.is_none() {
                let (keys, all) = (members.iter().map(|one| one.key.as_str()).collect::<Vec<_>>().join(", "), all.join(", "));
                return Err(refusal(
                    main,
                    &format!("it runs beside {keys}, and no node meets all of their constraints ({all}): change one of them"),
                ));
            }
            for member in members {
                needs.notes.entry(member.name.clone()).or_default().push(format!("runs beside {}", main.name));
            }
        }
        Ok(())
    }

    /// Returns the node of a group. `None` if its tasks use the files of several nodes already, or only read what all nodes have.
    async fn node_of(&self, group: &Group, members: &[&StackService], nodes: &[Value]) -> Result<Option<String>, Failure> {
        let (first, files) = (members[0], group.files_text());
        let is_chosen = members.iter().any(|service| constraints(&service.body).any(names_node));
        let is_written = members
            .iter()
            .flat_map(|service| mounts(&service.body))
            .any(|mount| group.contains(mount) && mount["ReadOnly"] != true);
        let names = |ids: &mut dyn Iterator<Item = &String>| ids.map(|id| hostname(nodes, id)).collect::<Vec<_>>().join(", ");
        let mut known = BTreeSet::new();
        if !is_chosen {
            let users = self.deployed_users(group, members);
            let ties = users.iter().flat_map(|spec| constraints(spec)).filter_map(|one| one.strip_prefix(TIE));
            known = ties.map(str::to_owned).collect();
            if known.is_empty() && !users.is_empty() && !is_written {
                return Ok(None);
            }
            if known.is_empty() {
                known = users.iter().flat_map(|spec| self.deployed.nodes(text(&spec["Name"]))).collect();
            }
            if known.len() > 1 {
                let remedy = format!(
                    "choose one with the constraint node.hostname==NAME, or name a shared directory in the label {SHARED}"
                );
                warn(&format!("WARNING: {} each have their own files of {files}: {remedy}", names(&mut known.iter())));
                return Ok(None);
            }
        }
        if known.is_empty() && !is_chosen {
            let (having, is_everywhere) =
                self.nodes_with_files(group, members, nodes).await.map_err(|e| refusal(first, &e.message))?;
            if is_everywhere && !is_written {
                return Ok(None);
            }
            known = having;
        }
        let mut fitting = Vec::new();
        for node in &known {
            fitting.extend(self.place(members, Some(node)).await?);
        }
        let shared = format!("If all nodes share a directory, name it in the label {SHARED}");
        match (known.is_empty(), fitting.as_slice()) {
            (false, [node]) => Ok(Some(node.clone())),
            // A node that is down or drained fits no task, but still has the files.
            (false, []) if known.len() == 1 && !is_usable(nodes, known.first()) => Ok(known.pop_first()),
            (false, []) => {
                let hosts = names(&mut known.iter());
                Err(refusal(
                    first,
                    &format!(
                        "the constraints exclude {hosts}, which has {files}: copy the files to another node, and name it with node.hostname=="
                    ),
                ))
            }
            (false, _) => {
                let hosts = names(&mut fitting.iter());
                Err(refusal(
                    first,
                    &format!("{hosts} each have {files}: choose one with the constraint node.hostname==NAME. {shared}"),
                ))
            }
            (true, _) => match self.place(members, None).await? {
                // The plan names the tasks that will wait.
                None if members.len() == 1 && is_chosen => Ok(None),
                None => {
                    let services = members.iter().map(|service| service.key.as_str()).collect::<Vec<_>>().join(", ");
                    Err(refusal(
                        first,
                        &format!("no node meets the constraints of all services that use {files} ({services}). {shared}"),
                    ))
                }
                node => Ok(node),
            },
        }
    }

    /// Returns the current specs of the members that use the group's files already.
    fn deployed_users(&self, group: &Group, members: &[&StackService]) -> Vec<&Value> {
        let specs = members.iter().filter_map(|service| self.deployed.spec(&service.name));
        specs.filter(|spec| mounts(spec).any(|mount| group.contains(mount))).collect()
    }

    /// Returns the nodes that have files of the group, and whether each node has all of them.
    async fn nodes_with_files(
        &self,
        group: &Group,
        members: &[&StackService],
        nodes: &[Value],
    ) -> Result<(BTreeSet<String>, bool), Failure> {
        let (mut having, mut is_everywhere) = (BTreeSet::new(), true);
        for files in &group.files {
            let found = match files {
                Files::Volume(name) if self.filled.contains(name) => vec![self.manager.to_owned()],
                Files::Volume(name) => volume_nodes(self.app, name).await?,
                Files::Path(path) if self.project.is_some_and(|project| Path::new(path).starts_with(project)) => {
                    vec![self.manager.to_owned()]
                }
                Files::Path(path) => {
                    let found = self.path_nodes(path, nodes).await?;
                    is_everywhere &= found.len() == nodes.len();
                    let writes =
                        |mount: &Value| mount["ReadOnly"] != true && Path::new(text(&mount["Source"])).starts_with(path);
                    let is_filled = |(_, described): &&(String, HostPath)| described.empty != Some(true);
                    if found.iter().filter(is_filled).count() == nodes.len()
                        && !members.iter().flat_map(|one| mounts(&one.body)).any(writes)
                    {
                        // Any node can provide it, so the other paths decide.
                        continue;
                    }
                    let filled = found.into_iter().filter(|(_, described)| described.empty != Some(true));
                    // Nodes with the same directory, for example of a file server, count as one: the first that can run the tasks.
                    let mut distinct = BTreeMap::new();
                    for (node, described) in filled {
                        let chosen = distinct.entry((described.inode, described.changed)).or_insert_with(|| node.clone());
                        if *chosen != node && self.place(members, Some(chosen.as_str())).await?.is_none() {
                            *chosen = node;
                        }
                    }
                    having.extend(distinct.into_values());
                    continue;
                }
            };
            is_everywhere = false;
            having.extend(found);
        }
        Ok((having, is_everywhere))
    }

    /// Returns the nodes that have a path, each with its description, the manager first.
    async fn path_nodes(&self, path: &str, nodes: &[Value]) -> Result<Vec<(String, HostPath)>, Failure> {
        let ask = async |node: &Value| {
            let id = text(&node["ID"]);
            let described = match text(&node["Status"]["State"]) {
                "ready" => describe_path(&self.app.at_node(id), path).await.map_err(|e| e.message),
                state => Err(format!("the node is {state}")),
            };
            described.map(|described| (id.to_owned(), described)).map_err(|cause| {
                let remedy = "choose a node with the constraint node.hostname==NAME";
                Failure::new(format!("look for {path} on {}: {cause}: {remedy}", hostname(nodes, id)))
            })
        };
        let answers: Vec<_> = iter(nodes).map(ask).buffered(PARALLEL).collect().await;
        let mut found = answers.into_iter().collect::<Result<Vec<_>, _>>()?;
        found.retain(|(_, described)| described.exists);
        found.sort_by_key(|(node, _)| node != self.manager);
        Ok(found)
    }

    /// Returns the node that the planner chooses under the constraints of all these services, and among them only `node`.
    async fn place(&self, members: &[&StackService], node: Option<&str>) -> Result<Option<String>, Failure> {
        let own = members.iter().flat_map(|service| constraints(&service.body)).map(str::to_owned);
        let all: BTreeSet<String> = own.chain(node.map(|node| format!("{TIE}{node}"))).collect();
        let task = json!({"ContainerSpec": {"Image": members[0].image}, "Placement": {"Constraints": all}});
        let spec = Some(json!({"TaskTemplate": task, "Name": "skep-up-forecast"}));
        let body = ForecastBody::services(vec![ChangeBody { spec, ..ChangeBody::default() }]);
        let forecast: Forecast = self.app.unversioned().post_as("/skep/v1/forecast", &body).await?;
        Ok(forecast.starts.into_iter().find(|start| start.name.is_some()).and_then(|start| start.to))
    }
}

fn refusal(service: &StackService, cause: &str) -> Failure {
    Failure::new(format!("{}: service {}: {cause}\nNothing was changed", service.position, service.key))
}

fn hostname<'a>(nodes: &'a [Value], id: &'a str) -> &'a str {
    nodes.iter().find(|node| node["ID"] == id).map_or(id, |node| text(&node["Description"]["Hostname"]))
}

fn is_usable(nodes: &[Value], id: Option<&String>) -> bool {
    let node = nodes.iter().find(|node| node["ID"].as_str() == id.map(String::as_str));
    node.is_some_and(|node| node["Status"]["State"] == "ready" && node["Spec"]["Availability"] == "active")
}

/// Requests a call that Docker lacks.
async fn get<T: DeserializeOwned>(app: &App, path: &str) -> Result<T, Failure> {
    match app.unversioned().get_as(path).await {
        Err(ClientError::Refused { status: 404, .. }) => {
            Err(Failure::new("this daemon cannot find the files of mounts: use skep stack deploy"))
        }
        result => Ok(result?),
    }
}

/// Returns the daemon's description of one of its paths.
pub(super) async fn describe_path(app: &App, path: &str) -> Result<HostPath, Failure> {
    get(app, &query("/skep/v1/paths", &[("path", path)])).await
}

/// Returns the IDs of the nodes with the files of a volume.
pub(super) async fn volume_nodes(app: &App, name: &str) -> Result<Vec<String>, Failure> {
    get(app, &format!("/skep/v1/swarm-volumes/{}/nodes", escape(name))).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::up::tests::stack;

    #[test]
    fn users_of_the_same_files_form_one_group() {
        let stack = stack(
            "services:
  a: {image: i, volumes: ['media:/m'], scale: 2}
  b: {image: i}
  c: {image: i, volumes: ['media:/m']}
  db: {image: i, volumes: ['pg:/pg']}
  each: {image: i, volumes: ['media:/m'], deploy: {mode: global}}
  far: {image: i, volumes: ['nfs:/n'], scale: 2}
volumes: {media: {}, pg: {}, nfs: {driver_opts: {type: nfs}}}",
        );
        let paths = ["app_b", "app_c"].map(|name| (name.to_owned(), ["/srv".to_owned()].into())).into();
        let files = [Files::Path("/srv".to_owned()), Files::Volume("app_media".to_owned())].into();
        assert_eq!(groups(&stack, &paths), [Group { services: [0, 1, 2].into(), files }]);
    }
}
