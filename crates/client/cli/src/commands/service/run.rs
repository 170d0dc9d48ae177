//! `service run`: one command in a new container with the image, secrets, networks and volumes of a service. It runs as a job, which is
//! removed afterwards.

mod follow;

use std::hash::{BuildHasher, RandomState};
use std::io::IsTerminal;

use serde_json::{Value, json};
use skep_compose::{BRACES_LABEL, escape_braces};
use skep_options::{EXPIRES, GROUP, USERNS, VOLUME_WAIT};
use skep_types::container::ATTACHED_LABEL;
use skep_types::spec::{NetworkAttachmentSpec, Placement};
use skep_types::stack::RUN_STACK_LABEL;

use self::follow::{Streams, follow};
use super::find;
use crate::app::{App, Failure};
use crate::client::{Client, ClientError, query};
use crate::commands::stack::plan::NAMESPACE;
use crate::config::auth;
use crate::grammar::Matches;
use crate::options;
use crate::output::warn;
use crate::platform::{self, Signal};

pub(super) const FLAGS: &str = "
    --entrypoint string Overwrite the entrypoint of the service
    -e --env list* Set environment variables
    -i --interactive bool Send standard input to the command
    -t --tty bool Allocate a pseudo-TTY
    -u --user string Username or UID
    --with-registry-auth bool Send registry authentication details to swarm agents
    -w --workdir string Working directory inside the container";
/// Labels of the service that decide where the job runs and how it is confined.
const LABELS: [&str; 4] = [EXPIRES, GROUP, USERNS, VOLUME_WAIT];

/// Returns the filter for the jobs that run for the services of a stack.
pub(crate) fn jobs_of_stack(stack: &str) -> String {
    options::filter("label", &[&format!("{RUN_STACK_LABEL}={stack}")])
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn items<'a>(object: &'a mut Value, pointer: &str) -> impl Iterator<Item = &'a mut Value> + use<'a> {
    object.pointer_mut(pointer).and_then(Value::as_array_mut).into_iter().flatten()
}

/// Replaces the placeholders in the name of a volume, which would have other values for the job.
fn volume_name(template: &str, service: &Value, slot: u64) -> Result<String, Failure> {
    let name = template.replace(' ', "").replace("{{.Task.Slot}}", &slot.to_string());
    let name =
        name.replace("{{.Service.Name}}", text(&service["Spec"]["Name"])).replace("{{.Service.ID}}", text(&service["ID"]));
    if name.matches("{{").count() > name.matches("{{.Node.").count() {
        return Err(Failure::new(format!("the volume {template} would be another one in a new container: use service exec")));
    }
    Ok(name)
}

/// Returns the spec of the job. `node` has a task of the slot, and therefore its files.
fn job(service: &Value, slot: u64, node: Option<&str>) -> Result<Value, Failure> {
    let spec = &service["Spec"];
    let mut task = spec["TaskTemplate"].clone();
    task["RestartPolicy"] = json!({"Condition": "none"});
    // For nodes to which the client cannot attach. Other drivers may not return the output, and a limit would drop a part of it.
    task["LogDriver"] = json!({"Name": "json-file", "Options": {"max-size": "-1"}});
    // Requests for the service must not reach the job.
    for network in items(&mut task, "/Networks") {
        network["Aliases"] = json!([]);
        network
            .get_mut("DriverOpts")
            .and_then(Value::as_object_mut)
            .and_then(|options| options.remove(NetworkAttachmentSpec::ADDRESS));
    }
    for mount in items(&mut task, "/ContainerSpec/Mounts").filter(|mount| mount["Type"] == "volume") {
        mount["Source"] = json!(volume_name(text(&mount["Source"]), service, slot)?);
    }
    let has_files = items(&mut task, "/ContainerSpec/Mounts").any(|mount| matches!(text(&mount["Type"]), "volume" | "bind"));
    if let Some(node) = node.filter(|_| has_files) {
        task["Placement"]["Constraints"] = json!([Placement::tie_to(node)]);
    }
    let container = &mut task["ContainerSpec"];
    container["Healthcheck"] = json!({"Test": ["NONE"]});
    // Proxies find containers by the labels of the service.
    container["Labels"] = json!({ATTACHED_LABEL: ""});
    if let Some(settings) = container.get_mut("HostConfig").and_then(Value::as_object_mut) {
        settings.retain(|key, _| !["PostStart", "PreStop"].contains(&key.as_str()));
    }
    let copied = LABELS.into_iter().map(|key| (key, key)).chain([(NAMESPACE, RUN_STACK_LABEL)]);
    let mut labels: Value = copied.filter_map(|(from, to)| Some((to, spec["Labels"].get(from)?.clone()))).collect();
    if !crate::objects::has_own_volume(spec) && !crate::objects::local_volumes(&task).is_empty() {
        // Each node has its own files under these names, so the job must neither wait for those of an earlier one, nor fetch them.
        labels[VOLUME_WAIT] = json!("0");
    }
    // A name has at most 63 characters.
    let name = format!("{:.50}-run-{:08x}", text(&spec["Name"]), RandomState::new().hash_one(slot) >> 32);
    let mode = json!({"ReplicatedJob": {"MaxConcurrent": 1, "TotalCompletions": 1}});
    Ok(json!({"Name": name, "Labels": labels, "Mode": mode, "TaskTemplate": task, "EndpointSpec": {"Mode": "dnsrr"}}))
}

fn apply_options(container: &mut Value, matches: &Matches) {
    let mut words = matches.args()[1..].to_vec();
    match matches.text("entrypoint") {
        Some("") => container["Command"] = json!([words.remove(0)]),
        Some(program) => container["Command"] = json!([program]),
        None => {}
    }
    container["Args"] = json!(words);
    container["OpenStdin"] = json!(matches.on("interactive"));
    container["TTY"] = json!(matches.on("tty"));
    for (flag, field) in [("user", "User"), ("workdir", "Dir")] {
        matches.text(flag).into_iter().for_each(|value| container[field] = json!(value));
    }
    for given in matches.list("env") {
        let name = given.split('=').next();
        let inherited = std::env::var(given).map(|value| format!("{given}={value}"));
        let others = container["Env"].as_array().into_iter().flatten().filter(|old| text(old).split('=').next() != name);
        container["Env"] = others.cloned().chain([json!(escape_braces(inherited.as_ref().unwrap_or(given)))]).collect();
    }
}

async fn tasks(client: &Client, service: &str) -> Result<Vec<Value>, ClientError> {
    let mut all =
        client.call("GET", &query("/tasks", &[("filters", &json!({"service": [service]}).to_string())]), None).await?;
    Ok(all.as_array_mut().map(std::mem::take).unwrap_or_default())
}

/// Returns the job for `SERVICE[.SLOT]`.
async fn job_for(client: &Client, argument: &str) -> Result<Value, Failure> {
    let numbered = argument.rsplit_once('.').and_then(|(name, slot)| Some((name, Some(slot.parse::<u64>().ok()?))));
    let (name, chosen) = numbered.unwrap_or((argument, None));
    let service = find(client, name).await?;
    let mut all = tasks(client, text(&service["ID"])).await?;
    all.retain(|task| matches!(text(&task["DesiredState"]), "ready" | "running"));
    all.sort_by_key(|task| task["Slot"].as_u64());
    let position = all.iter().position(|task| chosen.is_none() || task["Slot"].as_u64() == chosen);
    if chosen.is_some() && position.is_none() && !all.is_empty() {
        return Err(Failure::new(format!("no such task: {argument}: see `service ps {name}`")));
    }
    if position > Some(0) && service["Spec"]["Labels"][GROUP].is_string() {
        return Err(Failure::new(format!(
            "{name} is in a group, whose commands run beside the first slot: use service exec {argument}"
        )));
    }
    let task = position.map_or(&Value::Null, |position| &all[position]);
    let first = u64::from(service["Spec"]["Mode"].get("Replicated").is_some());
    job(&service, chosen.or(task["Slot"].as_u64()).unwrap_or(first), task["NodeID"].as_str())
}

/// Runs `service run`.
pub(super) async fn run(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let streams = Streams { has_input: matches.on("interactive"), has_terminal: matches.on("tty") };
    if streams.has_input && streams.has_terminal && !std::io::stdin().is_terminal() {
        return Err(Failure::new("the input device is not a TTY: omit -t"));
    }
    let client = app.client().await?;
    let mut spec = job_for(client, matches.arg(0)).await?;
    // Not an error, because ssh and CI jobs provide a pipe even without input.
    if !streams.has_input && platform::has_redirected_input() {
        warn("WARNING: the command gets no input. To send some, use -i");
    }
    spec["Labels"][BRACES_LABEL] = json!("{{");
    apply_options(&mut spec["TaskTemplate"]["ContainerSpec"], matches);
    let name = text(&spec["Name"]);
    let image = text(&spec["TaskTemplate"]["ContainerSpec"]["Image"]);
    let header = matches.on("with-registry-auth").then(|| auth::header(&app.config, image));
    let headers: Vec<(&str, &str)> = header.iter().map(|value| ("X-Registry-Auth", value.as_str())).collect();
    // From here on, a signal must not prevent the removal.
    let listen = |kind| platform::listen(kind).map_err(|e| Failure::new(format!("listen for signals: {e}")));
    let mut interrupt = listen(Signal::Interrupt)?;
    let mut terminate = listen(Signal::Terminate)?;
    let mut hangup = listen(Signal::Hangup)?;
    client.call_with("POST", "/services/create", &headers, Some(&spec)).await?;
    let result = tokio::select! {
        result = follow(app, client, name, streams) => result,
        _ = hangup.recv() => Err(Failure::quiet(129)),
        _ = interrupt.recv() => Err(Failure::quiet(130)),
        _ = terminate.recv() => Err(Failure::quiet(143)),
    };
    match client.call("DELETE", &format!("/services/{name}"), None).await {
        Ok(_) | Err(ClientError::Refused { status: 404, .. }) => {}
        Err(error) => {
            let cause = Failure::from(error).message;
            warn(&format!("WARNING: remove the job {name}: {cause}: run `{} service rm {name}`", app.program));
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn job_keeps_the_confinement_but_not_the_host_names() {
        let labels = json!({"skep.userns": "auto", "skep.expires": "2030-01-01T00:00:00Z", "skep.host": "a.test"});
        let made = job(&json!({"Spec": {"Name": "web", "Labels": labels}}), 1, None).map_err(|e| e.message).unwrap();
        assert_eq!(made["Labels"], json!({"skep.userns": "auto", "skep.expires": "2030-01-01T00:00:00Z"}));
    }

    #[test]
    fn job_waits_for_no_files_if_each_replica_has_its_own() {
        for (replicas, wait) in [(1, Value::Null), (2, json!("0"))] {
            let task = json!({"ContainerSpec": {"Mounts": [{"Type": "volume", "Source": "cache"}]}});
            let spec = json!({"Name": "web", "Mode": {"Replicated": {"Replicas": replicas}}, "TaskTemplate": task});
            assert_eq!(job(&json!({"Spec": spec}), 1, None).map_err(|e| e.message).unwrap()["Labels"][VOLUME_WAIT], wait);
        }
    }
}
