//! `up --preview`: a second stack from the same files, with an end. `skep-compose` changes the project, and this module adds the labels
//! by which the managers and the nodes remove everything in time.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use futures_util::stream::{StreamExt, iter};
use serde_json::{Value, json};
use skep_compose::{PREVIEW_FILE, Project, ServiceBuild, Stack};
use skep_options::{SCHEDULE_PAUSE, TRIGGERS, USERNS};
use skep_own_api::volumes::{NodeVolume, RemainingVolumes};
use skep_types::host_access::{CONFINED_LABEL, DATA_LABEL, ISOLATED_LABEL};
use skep_types::stack_key::is_preview;
use skep_types::volume::PREVIEW_LABEL;
use skep_units::date::{Moment, parse, span, split};

use super::branch::Branch;
use super::{data, text};
use crate::app::{App, Failure};
use crate::client::query;
use crate::commands::stack::plan::{EXPIRES, NAMESPACE};
use crate::commands::stack::source;
use crate::commands::volume::restore::until;
use crate::grammar::Matches;
use crate::options::filter;
use crate::output::warn;
use crate::response::typed;

/// Variable of the Compose files with the name of the preview.
pub(super) const VARIABLE: &str = "SKEP_PREVIEW";
/// Lifetime without `--for`.
const DEFAULT_LIFETIME: Duration = Duration::from_secs(3 * 24 * 3600);
/// Max lifetime, which the managers check, too.
const MAX_DAYS: u64 = 30;
/// Max length of a name. The names of services contain it, and have at most 63 characters.
const MAX_NAME: usize = 30;
/// Max nodes that are asked at the same time to remove volumes. Each takes one of the ten sessions of an SSH login.
const PARALLEL: usize = 4;
/// Time for the containers of removed services to disappear. Their volumes are in use until then.
const REMOVAL_LIMIT: Duration = Duration::from_secs(30);
/// Interval at which the nodes are asked again.
const POLL: Duration = Duration::from_millis(500);

/// A requested preview.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct PreviewRequest {
    /// Name of the preview, and start of its host names.
    pub(super) name: String,
    lifetime: Duration,
    pub(super) with_external: bool,
    pub(super) with_data: bool,
    /// The time of the data in seconds since 1970, unless they are the present ones.
    at: Option<u64>,
}

/// Reads a duration that may be in days, such as `3d`.
fn lifetime(text: &str) -> Result<Duration, Failure> {
    let read = skep_units::duration::parse_with_days(text).ok();
    let max = Duration::from_secs(MAX_DAYS * 24 * 3600);
    read.filter(|read| !read.is_zero() && *read <= max)
        .ok_or_else(|| Failure::new(format!("invalid --for {text:?}: use a duration up to {MAX_DAYS} days, such as 12h or 3d")))
}

/// Returns the time of a manager.
pub(super) async fn now(app: &App) -> Result<Moment, Failure> {
    let info = app.client().await?.call("GET", "/info", None).await?;
    parse(text(&info["SystemTime"])).ok_or_else(|| Failure::new("the manager does not report its time"))
}

/// Checks the name of a preview, which becomes a part of host names.
fn check_name(name: &str) -> Result<(), Failure> {
    let is_inner = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    if (1..=MAX_NAME).contains(&name.len()) && name.chars().all(is_inner) && !name.starts_with('-') && !name.ends_with('-') {
        return Ok(());
    }
    let similar: String = name.to_lowercase().chars().map(|c| if is_inner(c) { c } else { '-' }).take(MAX_NAME).collect();
    let similar = Some(similar.trim_matches('-')).filter(|similar| !similar.is_empty()).unwrap_or("pr-42");
    let rule = format!("use up to {MAX_NAME} lower-case letters, digits and hyphens");
    Err(Failure::new(format!("invalid name of a preview {name:?}: {rule}, such as {similar}")))
}

impl PreviewRequest {
    /// Reads the options. `None` without `--preview`.
    pub(super) fn read(matches: &Matches) -> Result<Option<Self>, Failure> {
        let Some(name) = matches.text("preview") else {
            return match ["for", "with-external", "with-data", "at"]
                .into_iter()
                .find(|flag| matches.has(flag) && matches.given(flag))
            {
                Some(flag) => Err(Failure::new(format!("--{flag} needs --preview NAME"))),
                None => Ok(None),
            };
        };
        check_name(name)?;
        // `down` does not have these options.
        let is_given = |flag| matches.has(flag) && matches.given(flag);
        let lifetime = if is_given("for") { lifetime(matches.text_or_empty("for"))? } else { DEFAULT_LIFETIME };
        let [with_external, with_data] = ["with-external", "with-data"].map(|flag| is_given(flag) && matches.on(flag));
        let at = is_given("at").then(|| until("at", matches.text_or_empty("at"))).transpose()?;
        if at.is_some() && !with_data {
            return Err(Failure::new("--at needs --with-data"));
        }
        if with_data && is_preview(name) {
            let cause = "the keys of pipelines can deploy a preview with such a name, and would get the data";
            return Err(Failure::new(format!("{name} cannot have data: {cause}. Choose another name, such as try")));
        }
        Ok(Some(Self { name: name.to_owned(), lifetime, with_external, with_data, at }))
    }

    /// Fails if the options do not fit the services that the preview has. Only some of them might get or lose their isolation.
    pub(super) fn check_data(&self, stack: &str, services: &[Value]) -> Result<(), Failure> {
        let has_data = services.iter().any(|service| service["Spec"]["Labels"][DATA_LABEL].is_string());
        let cause = match (has_data, self.with_data) {
            (true, false) => "has data: add --with-data, or",
            (false, true) if !services.is_empty() => "has no data: choose another name, or",
            (true, true) if self.at.is_some() => "has its data already: leave out --at, or",
            _ => return Ok(()),
        };
        Err(Failure::new(format!("the preview {stack} {cause} first remove it with skep preview rm {stack}")))
    }

    /// Returns the copies of volumes that the `services` of the preview do not have yet.
    pub(super) fn copies(&self, stack: &str, volumes: &BTreeSet<String>, services: &[Value]) -> data::Copies {
        data::Copies { volumes: volumes - &data::copied(stack, services), at: self.at, is_new: services.is_empty() }
    }

    /// Returns the name of the preview's stack.
    pub(super) fn stack(&self, main: &str) -> String {
        format!("{main}-{}", self.name)
    }

    /// Separates the project from the main stack. Returns the objects that both use.
    pub(super) fn change(&self, project: &mut Project, main: &str) -> Result<Vec<String>, Failure> {
        Ok(project.make_preview(main, &self.stack(main), &self.name, self.with_external)?)
    }

    /// Returns the objects that the preview shares with the main stack. Fails with their remedies unless the user permits that.
    pub(super) fn permit(&self, shared: Vec<(String, String)>) -> Result<Vec<String>, Failure> {
        // A copy of a database has the passwords of the original.
        if self.with_external || self.with_data || shared.is_empty() {
            return Ok(shared.into_iter().map(|(object, _)| object).collect());
        }
        let line = |(object, remedy)| format!("a preview must not use {object}: {remedy}, or use --with-external");
        Err(Failure::new(shared.into_iter().map(line).collect::<Vec<_>>().join("\n")))
    }

    /// Lets the managers refuse each setting that reaches a node, and keeps copies of real data from other systems.
    pub(super) fn confine(&self, stack: &mut Stack) {
        for service in &mut stack.services {
            if !self.with_external || self.with_data {
                service.body["Labels"][CONFINED_LABEL] = json!("true");
            }
            if self.with_data {
                service.body["Labels"][DATA_LABEL] = json!("true");
            }
            if self.with_data && !self.with_external {
                service.body["TaskTemplate"]["ContainerSpec"]["Labels"][ISOLATED_LABEL] = json!("true");
                if TRIGGERS.iter().any(|label| service.body["Labels"][label].is_string()) {
                    service.body["Labels"][SCHEDULE_PAUSE] = json!("true");
                }
            }
        }
    }

    /// Returns the end of a preview that is deployed now, according to a manager's clock.
    pub(super) async fn end(&self, app: &App) -> Result<Moment, Failure> {
        Ok(now(app).await? + Moment::try_from(self.lifetime.as_nanos()).unwrap_or(Moment::MAX / 2))
    }

    /// Describes the end. `program` is the command with its context.
    pub(super) fn summary(&self, stack: &str, end: Moment, program: &str) -> String {
        let (date, time, _) = split(end);
        let left = span(i128::try_from(self.lifetime.as_nanos()).unwrap_or(0)).to_lowercase();
        let closed = if self.with_data && !self.with_external {
            "It opens no connections to other systems, and starts no scheduled jobs.\n"
        } else {
            ""
        };
        format!(
            "{closed}Preview {stack} ends in {left}, at {date} {time} UTC. To end it now: {program} down --preview {}\n",
            self.name
        )
    }
}

/// Returns the stack of a preview, and gives its builds caches of their own. Fails if either would get other files than those of its branch.
pub(super) fn convert(project: &Project, name: &str, directory: &Path, builds: &mut [ServiceBuild]) -> Result<Stack, Failure> {
    let branch = Branch::at(directory);
    let stack = source::convert("skep", project, name, &branch)?;
    branch.check_sources(&stack, builds)?;
    for build in builds {
        // Production reads these caches.
        build.cache_to.clear();
        build.options.extend(["--build-arg".to_owned(), format!("BUILDKIT_CACHE_MOUNT_NS={name}")]);
    }
    Ok(stack)
}

/// Adds the file with the changes for previews, if there is one beside the first file.
pub(super) fn add_file(files: &mut Vec<String>, exists: impl Fn(&Path) -> bool) {
    let Some(first) = files.first().filter(|first| *first != "-") else { return };
    let path = Path::new(first).with_file_name(PREVIEW_FILE);
    let is_new = !files.iter().any(|file| Path::new(file) == path);
    if is_new && exists(&path) {
        files.push(path.display().to_string());
    }
}

/// Labels all objects of a preview with its end, and its volumes with its name.
pub(super) fn add_labels(stack: &mut Stack, end: Moment) {
    let (date, time, _) = split(end);
    let end = json!(format!("{date}T{time}Z"));
    let networks = stack.networks.iter_mut().map(|network| &mut network.body);
    let files = stack.secrets.iter_mut().chain(&mut stack.configs).map(|file| &mut file.body);
    let services = stack.services.iter_mut().map(|service| &mut service.body);
    for body in networks.chain(files).chain(services) {
        body["Labels"][EXPIRES] = end.clone();
        if body.get("TaskTemplate").is_none() {
            continue;
        }
        for mount in body["TaskTemplate"]["ContainerSpec"]["Mounts"].as_array_mut().into_iter().flatten() {
            // Only the stack's own volumes have its label.
            if let Some(labels) = mount.pointer_mut("/VolumeOptions/Labels").filter(|labels| labels[NAMESPACE].is_string()) {
                labels[PREVIEW_LABEL] = json!(stack.name);
            }
        }
    }
}

/// Names the services that run without a user namespace. The nodes decide that, so this inspects the containers.
pub(super) async fn warn_without_userns(app: &App, stack: &str) {
    match without_userns(app, stack).await {
        Ok(names) if names.is_empty() => {}
        Ok(names) => warn(&format!(
            "WARNING: These services run without a user namespace: {}. To require one, add the label {USERNS}=auto.",
            Vec::from_iter(names).join(", ")
        )),
        Err(error) => warn(&format!("WARNING: cannot check the user namespaces of {stack}: {}", error.message)),
    }
}

async fn without_userns(app: &App, stack: &str) -> Result<BTreeSet<String>, Failure> {
    let client = app.client().await?;
    let mut names = BTreeSet::new();
    for service in super::address::services(client, stack).await? {
        let tasks =
            client.call("GET", &query("/tasks", &[("filters", &filter("service", &[text(&service["ID"])]))]), None).await?;
        for task in tasks.as_array().into_iter().flatten().filter(|task| task["Status"]["State"] == "running") {
            let container = app.at_task(text(&task["ID"])).client().await?.call("GET", "/containers/task/json", None).await?;
            if matches!(text(&container["HostConfig"]["UsernsMode"]), "" | "host") {
                names.insert(text(&service["Spec"]["Name"]).to_owned());
                break;
            }
        }
    }
    Ok(names)
}

/// Fails if the name of a preview is that of an ordinary stack, which the preview would replace and later remove.
pub(super) fn check_stack(stack: &str, services: &[Value]) -> Result<(), Failure> {
    if services.is_empty() || services.iter().any(|service| service["Spec"]["Labels"][EXPIRES].is_string()) {
        return Ok(());
    }
    Err(Failure::new(format!("the stack {stack} exists and is not a preview: choose another name for the preview")))
}

/// Fails if the name of an ordinary stack is that of a preview. The stack would take over its volumes, which are removed with the preview.
pub(super) fn check_ordinary(stack: &str, services: &[Value]) -> Result<(), Failure> {
    if !services.iter().any(|service| service["Spec"]["Labels"][EXPIRES].is_string()) {
        return Ok(());
    }
    Err(Failure::new(format!(
        "the stack {stack} is a preview, whose volumes end with it: update it with --preview, or choose another name"
    )))
}

/// Lists the volumes that [`remove_volumes`] would remove, each as `volume NAME on NODE`.
pub(super) async fn volumes(app: &App, stack: &str) -> Result<Vec<String>, Failure> {
    let nodes = app.client().await?.call("GET", "/nodes", None).await?;
    let path = query("/skep/v1/volumes", &[("filters", &filter("label", &[&format!("{PREVIEW_LABEL}={stack}")]))]);
    let list = async |node: &Value| {
        let name = text(&node["Description"]["Hostname"]);
        let remote = app.at_node(text(&node["ID"]));
        let found = match text(&node["Status"]["State"]) {
            "ready" => remote.unversioned().get_as::<Vec<NodeVolume>>(&path).await.map_err(|e| Failure::from(e).message),
            state => Err(format!("the node is {state}")),
        };
        let found = found.unwrap_or_else(|reason| {
            warn(&format!("Volumes of {stack} on {name} are not listed: {reason}"));
            Vec::new()
        });
        found.iter().map(|volume| format!("volume {} on {name}", volume.name)).collect()
    };
    let lists: Vec<Vec<String>> = iter(nodes.as_array().into_iter().flatten()).map(list).buffered(PARALLEL).collect().await;
    Ok(lists.concat())
}

/// Removes the volumes of a preview on all nodes, as soon as no container uses them.
pub(super) async fn remove_volumes(app: &App, stack: &str) -> Result<(), Failure> {
    let nodes = app.client().await?.call("GET", "/nodes", None).await?;
    let path = query("/skep/v1/preview-volumes", &[("stack", stack)]);
    let remove = async |node: &Value| {
        let name = text(&node["Description"]["Hostname"]);
        let result = match text(&node["Status"]["State"]) {
            "ready" => remove_at(&app.at_node(text(&node["ID"])), &path).await,
            state => Err(format!("the node is {state}")),
        };
        if let Err(reason) = result {
            warn(&format!("Volumes of {stack} on {name} may stay for a day: {reason}"));
        }
    };
    iter(nodes.as_array().into_iter().flatten()).map(remove).buffer_unordered(PARALLEL).collect::<()>().await;
    Ok(())
}

async fn remove_at(node: &App, path: &str) -> Result<(), String> {
    let begin = std::time::Instant::now();
    loop {
        let left = match node.unversioned().call("DELETE", path, None).await {
            Ok(response) => typed::<RemainingVolumes>("the remaining volumes", response).map_err(|e| e.message)?.in_use,
            Err(e) => return Err(Failure::from(e).message),
        };
        let Some(volume) = left.first() else { return Ok(()) };
        if begin.elapsed() > REMOVAL_LIMIT {
            return Err(format!("a container still uses {volume}"));
        }
        tokio::time::sleep(POLL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(line: &str) -> Result<Option<PreviewRequest>, String> {
        PreviewRequest::read(&crate::commands::tests::read(&format!("up {line}"))).map_err(|failure| failure.message)
    }

    #[test]
    fn options_describe_a_preview() {
        let hours = |line: &str| request(line).unwrap().map(|preview| preview.lifetime.as_secs() / 3600);
        assert_eq!(hours(""), None);
        assert_eq!(
            [hours("--preview a"), hours("--preview a --for 12h"), hours("--preview a --for 30d")],
            [72, 12, 720].map(Some)
        );
        for bad in ["31d", "0s", "3", "d", "-1h", "99999999999999999999d"] {
            assert!(request(&format!("--preview a --for={bad}")).unwrap_err().contains("such as 12h or 3d"), "{bad}");
        }
        assert_eq!(request("--preview a --at 2027-01-01T00:00:00Z").unwrap_err(), "--at needs --with-data");
        assert!(request("--preview pr-7 --with-data").unwrap_err().contains("keys of pipelines"));
        assert_eq!(request("--for 1h").unwrap_err(), "--for needs --preview NAME");
        assert!(request("--preview Feature/Login").unwrap_err().ends_with("such as feature-login"));
        assert!(request("--preview=-").unwrap_err().ends_with("such as pr-42"));
    }

    #[test]
    fn preview_never_takes_the_name_of_an_ordinary_stack() {
        let service = |labels: Value| json!({"Spec": {"Labels": labels}});
        assert!(check_stack("shop-test", &[]).is_ok());
        assert!(check_stack("shop-test", &[service(json!({(EXPIRES): "2030-01-01T00:00:00Z"}))]).is_ok());
        assert!(check_stack("shop-test", &[service(json!({}))]).unwrap_err().message.contains("is not a preview"));
        assert!(check_ordinary("shop-test", &[]).is_ok() && check_ordinary("shop-test", &[service(json!({}))]).is_ok());
        let taken = check_ordinary("shop-test", &[service(json!({(EXPIRES): "2030-01-01T00:00:00Z"}))]);
        assert!(taken.unwrap_err().message.contains("is a preview"));
    }

    #[test]
    fn file_for_previews_is_beside_the_first_file() {
        let with = |files: &[&str], existing: &str| {
            let mut files: Vec<String> = files.iter().map(|file| (*file).to_owned()).collect();
            add_file(&mut files, |path| path == Path::new(existing));
            files
        };
        assert_eq!(with(&["/a/x.yaml", "b.yaml"], "/a/compose.preview.yaml").len(), 3);
        assert_eq!(with(&["compose.yaml"], "compose.preview.yaml"), ["compose.yaml", "compose.preview.yaml"]);
        assert_eq!(with(&["compose.yaml", "compose.preview.yaml"], "compose.preview.yaml").len(), 2);
        assert_eq!(with(&["-"], "compose.preview.yaml"), ["-"]);
    }

    #[test]
    fn all_objects_have_an_end_and_volumes_the_name_of_the_preview() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("compose.yaml");
        let text = "services: {web: {image: i, volumes: ['data:/a', 'other:/b'], configs: [c]}}\n\
                    volumes: {data: {}, other: {external: true}}\nconfigs: {c: {content: x}}\n";
        std::fs::write(&file, text).unwrap();
        let matches = crate::commands::tests::read(&format!("up -f {} shop", file.display()));
        let project = super::super::files::load(&matches, Some("shop"), &[]).unwrap().project;
        let mut stack = source::convert("skep", &project, "shop-pr-1", &source::Disk).unwrap();
        add_labels(&mut stack, 1_000_000_000);
        let service = &stack.services[0].body;
        for body in [&stack.networks[0].body, &stack.configs[0].body, service] {
            assert_eq!(body["Labels"][EXPIRES], "1970-01-01T00:00:01Z");
        }
        let mounts = &service["TaskTemplate"]["ContainerSpec"]["Mounts"];
        assert_eq!(mounts[0]["VolumeOptions"]["Labels"][PREVIEW_LABEL], "shop-pr-1");
        assert!(mounts[1].get("VolumeOptions").is_none(), "{mounts}");
    }
}
