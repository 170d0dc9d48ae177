//! Finds files that tasks have written outside of their mounts, at a path that now gets one. The mount would start without them.

use std::collections::BTreeSet;

use futures_util::stream::{StreamExt, iter};
use serde_json::{Value, json};
use skep_compose::Stack;
use skep_types::path::{clean, is_system};

use super::image_volumes::is_mounted;
use super::mounts::mounts;
use super::start::DeployedServices;
use super::{program, text};
use crate::app::{App, Failure};
use crate::client::query;
use crate::commands::container::copy::is_directory;
use crate::commands::stack::plan::{IMAGE, NAMESPACE};
use crate::objects::is_job;

/// Max tasks that are read at the same time. Each takes one of the ten sessions of an SSH login.
const PARALLEL: usize = 4;
/// Kind of a deleted file in the changes of a container.
const DELETED: u64 = 2;

/// The files that a task has written at a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Written {
    Nothing,
    /// The path itself: a file, or an empty directory.
    Path,
    /// Files below the path.
    Content,
}

/// Returns a question for each new mount that hides files, with the name of its service. Without a new mount, it sends no request.
pub(super) async fn questions(
    app: &App,
    stack: &Stack,
    selected: &BTreeSet<String>,
    deployed: &DeployedServices,
) -> Result<Vec<(String, String)>, Failure> {
    let mut all = Vec::new();
    for service in stack.services.iter().filter(|service| selected.contains(&service.name)) {
        let Some(old) = deployed.spec(&service.name) else { continue };
        for mount in new_mounts(old, &service.body) {
            let question = ask_tasks(app, &stack.name, old, mount).await?;
            all.extend(question.map(|question| (service.name.clone(), question)));
        }
    }
    Ok(all)
}

/// Returns the writable volumes and bind mounts at paths that had no mount.
fn new_mounts<'a>(old: &Value, new: &'a Value) -> Vec<&'a Value> {
    let keeps_files = |mount: &&Value| match text(&mount["Type"]) {
        "volume" => true,
        "bind" => !is_system(text(&mount["Source"]).as_ref()),
        _ => false,
    };
    // Each run of a job begins with empty files.
    let is_new = |mount: &&Value| !is_job(old) && mount["ReadOnly"] != true && !is_mounted(old, text(&mount["Target"]));
    mounts(new).filter(keeps_files).filter(is_new).collect()
}

/// Returns a question if a running task has files at the path of a mount, or cannot be read.
async fn ask_tasks(app: &App, stack: &str, old: &Value, mount: &Value) -> Result<Option<String>, Failure> {
    let (name, target) = (text(&old["Name"]), &clean(text(&mount["Target"])));
    let filters = json!({"service": [name], "desired-state": ["running"]}).to_string();
    let mut tasks: Vec<Value> = app.client().await?.get_as(&query("/tasks", &[("filters", &filters)])).await?;
    tasks.retain(|task| task["Status"]["State"] == "running");
    tasks.sort_by_key(|task| task["Slot"].as_u64());
    let read = async |task: &Value| read_task(&app.at_task(text(&task["ID"])), old, target).await;
    let results: Vec<_> = iter(&tasks).map(read).buffered(PARALLEL).collect().await;
    let mut affected = tasks.iter().zip(results).filter(|(_, result)| !matches!(result, Ok(Written::Nothing)));
    let Some((task, result)) = affected.next() else { return Ok(None) };
    let slot = task["Slot"].as_u64();
    let task = slot.map_or_else(|| text(&task["ID"]).to_owned(), |slot| format!("{name}.{slot}"));
    let others = match affected.count() {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    let finding = match &result {
        Ok(_) => format!("the files that the task {task}{others} has written there are lost"),
        Err(error) => format!("any files that the task {task}{others} has written there are lost ({})", error.message),
    };
    let copy = FileCopy { program: &program(app), stack, image: text(&old["Labels"][IMAGE]), task: &task, slot };
    let commands = copy.commands(mount, result.unwrap_or(Written::Content));
    Ok(Some(format!(
        "{name}: {target} gets a new mount, so {finding}. To keep them, stop the writes, and run this before you agree:\n{commands}"
    )))
}

async fn read_task(task: &App, spec: &Value, target: &str) -> Result<Written, Failure> {
    let client = task.client().await?;
    let container = client.call("GET", "/containers/task/json", None).await?;
    let changes = client.call("GET", "/containers/task/changes", None).await?;
    Ok(match written(spec, &container, &changes, target) {
        Written::Path if is_directory(client, "task", target).await? => Written::Nothing,
        found => found,
    })
}

/// True if a path of a container is another one, or below it.
fn is_within(path: &str, outer: &str) -> bool {
    std::path::Path::new(path).starts_with(outer)
}

/// Judges the changes of a task's container at a path.
fn written(spec: &Value, container: &Value, changes: &Value, target: &str) -> Written {
    let mounted = || container["Mounts"].as_array().into_iter().flatten();
    // A volume of the image has no name in the specs of other clients. Its files are not among the changes.
    let mut volumes = mounted().filter(|mount| mount["Type"] == "volume").map(|mount| text(&mount["Destination"]));
    if volumes.any(|path| is_within(path, target) && !is_mounted(spec, path)) {
        return Written::Content;
    }
    // The engine creates mount points and their parents.
    let is_of_engine = |path: &str| mounted().any(|mount| is_within(text(&mount["Destination"]), path));
    let present = changes.as_array().into_iter().flatten().filter(|change| change["Kind"] != DELETED);
    let own: Vec<&str> =
        present.map(|change| text(&change["Path"])).filter(|path| is_within(path, target) && !is_of_engine(path)).collect();
    match own[..] {
        [] => Written::Nothing,
        [path] if path == target => Written::Path,
        _ => Written::Content,
    }
}

/// The names in the commands that copy the files of a task.
struct FileCopy<'a> {
    program: &'a str,
    stack: &'a str,
    image: &'a str,
    task: &'a str,
    slot: Option<u64>,
}

impl FileCopy<'_> {
    /// Returns the commands that give the source of a mount the files before a new task starts with it.
    fn commands(&self, mount: &Value, written: Written) -> String {
        let Self { program, stack, image, task, slot } = self;
        let target = clean(text(&mount["Target"]));
        let mut source = text(&mount["Source"]).to_owned();
        let content = if written == Written::Content { "/." } else { "" };
        let save = |to: &str| format!("  {program} service cp -a {task}:{target}{content} {to}");
        if mount["Type"] == "bind" {
            return format!("{}   # on the computer that has this path", save(&source));
        }
        if let Some(slot) = slot {
            source = source.replace("{{.Task.Slot}}", &slot.to_string());
        }
        let options = &mount["VolumeOptions"];
        let driver = &options["DriverConfig"];
        let is_local =
            matches!(text(&driver["Name"]), "" | "local") && driver["Options"].as_object().is_none_or(|all| all.is_empty());
        if !is_local || source.is_empty() || source.contains("{{") || !options["Subpath"].is_null() {
            return format!("{}   # then put them into the storage of the volume", save("./saved"));
        }
        // Only a container can receive files. It never starts.
        let parent = target.rsplit_once('/').map_or("", |(parent, _)| parent);
        format!(
            "  {program} create --name {source} --mount src={source},dst={target},volume-nocopy,volume-label={NAMESPACE}={stack} {image} none\n  \
             {program} service cp {task}:{target} - | {program} cp - {source}:{parent}/\n  \
             {program} rm {source}\n  \
             {program} volume ls --swarm   # until it lists {source}"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::up::tests::stack;

    fn spec(mounts: &[Value]) -> Value {
        json!({"TaskTemplate": {"ContainerSpec": {"Mounts": mounts}}})
    }

    #[test]
    fn only_writable_mounts_at_new_paths_are_checked() {
        let file = "services: {db: {image: i, volumes: ['d:/old', 'd:/new', 'd:/read:ro', '/run/a.sock:/s', '/srv/a:/bound']}}
volumes: {d: {}}";
        let (old, new) = (spec(&[json!({"Target": "/old/"})]), stack(file).services.remove(0).body);
        let targets: BTreeSet<&str> = new_mounts(&old, &new).into_iter().map(|mount| text(&mount["Target"])).collect();
        assert_eq!(targets, ["/bound", "/new"].into());
        assert!(new_mounts(&new, &new).is_empty());
    }

    #[test]
    fn files_of_the_task_count_and_those_of_the_engine_do_not() {
        let container = json!({"Mounts": [
            {"Type": "volume", "Destination": "/data/old/logs"},
            {"Type": "volume", "Destination": "/image/db"},
        ]});
        let found = |changes: &[(&str, u64)], target: &str| {
            let changes = changes.iter().map(|(path, kind)| json!({"Path": path, "Kind": kind})).collect();
            written(&spec(&[json!({"Target": "/data/old/logs"})]), &container, &changes, target)
        };
        assert_eq!(found(&[("/data", 0), ("/data/rows", 1)], "/data"), Written::Content);
        assert_eq!(found(&[("/data", 0), ("/data/rows", 1)], "/data/rows"), Written::Path);
        assert_eq!(found(&[("/data", 1), ("/data/old", 1), ("/data/old/logs", 1)], "/data"), Written::Nothing);
        assert_eq!(found(&[("/database/rows", 1), ("/data/gone", DELETED)], "/data"), Written::Nothing);
        assert_eq!(found(&[], "/image"), Written::Content);
    }
}
