//! Provenance: how an image was built, in the format of SLSA with BuildKit's fields.
//!
//! The values of secrets are in no plan, so they cannot get here. Passwords in addresses are removed from all texts.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use skep_dockerfile::{BuildStep, CopySource, FileSource, Graph, RunStep, StepMountKind, StepNetwork, StepWork};
use skep_image::{Attestation, host_platform, package_url};
use skep_types::Time;
use skep_types::mask::without_credentials;
use skep_types::reference::Reference;
use skep_types::sync::lock;

use crate::address::truth;
use crate::builder::BuildPlan;
use crate::order::BuildFailure;
use crate::workshop::LocalImage;

/// The formats of the predicate.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum SlsaVersion {
    V02,
    #[default]
    V1,
}

/// The provenance that a client requests.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ProvenanceOptions {
    /// Leaves out the build arguments, the labels, the steps and the Dockerfile.
    is_minimal: bool,
    version: SlsaVersion,
    builder_id: String,
    is_reproducible: bool,
    /// The client expects none for outputs that are files.
    pub(crate) is_inline_only: bool,
    /// The options of the build, under BuildKit's names.
    arguments: BTreeMap<String, String>,
}

impl ProvenanceOptions {
    /// Reads the value of `--attest type=provenance`. Returns `None` if it turns the attestation off.
    ///
    /// # Errors
    /// A key or a value is unknown.
    pub fn parse(text: &str, arguments: &BTreeMap<String, String>) -> Result<Option<Self>, BuildFailure> {
        let mut options = Self { arguments: arguments.clone(), ..Self::default() };
        let mut is_disabled = false;
        for part in text.split(',').filter(|part| !part.is_empty()) {
            let invalid = || {
                let known = "mode=min|max, version=v0.2|v1, builder-id, reproducible or inline-only";
                BuildFailure::invalid(format!("invalid option {part:?} of the provenance: use {known}"))
            };
            match part.split_once('=').ok_or_else(invalid)? {
                ("type", "provenance") => {}
                ("mode", mode @ ("min" | "max" | "full")) => options.is_minimal = mode == "min",
                ("version", "v0.2") => options.version = SlsaVersion::V02,
                ("version", "v1") => options.version = SlsaVersion::V1,
                ("builder-id", id) => id.clone_into(&mut options.builder_id),
                ("reproducible", value) => options.is_reproducible = truth(value).ok_or_else(invalid)?,
                ("inline-only", value) => options.is_inline_only = truth(value).ok_or_else(invalid)?,
                ("disabled", value) => is_disabled = truth(value).ok_or_else(invalid)?,
                _ => return Err(invalid()),
            }
        }
        Ok((!is_disabled).then_some(options))
    }

    /// True for the options that describe the image. Others belong to the host or the session, or may contain the credentials of a cache.
    fn shows(&self, key: &str) -> bool {
        match key.split_once(':') {
            Some(("build-arg" | "label", _)) => !self.is_minimal,
            Some((prefix, _)) => prefix == "context",
            None => ["add-hosts", "force-network-mode", "no-cache", "shm-size", "source", "target", "ulimit"].contains(&key),
        }
    }
}

fn remove_credentials(value: &mut Value) {
    match value {
        Value::String(text) => *text = without_credentials(text),
        Value::Array(items) => items.iter_mut().for_each(remove_credentials),
        Value::Object(fields) => fields.values_mut().for_each(remove_credentials),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// The facts that a build records for its provenance.
#[derive(Debug, Default)]
pub(crate) struct Provenance {
    pub(crate) options: Option<ProvenanceOptions>,
    /// Path and text of the Dockerfile.
    dockerfile: (String, Vec<u8>),
    started: Time,
    /// Digests of images and downloads, and IDs of commits, by their address.
    materials: Mutex<BTreeMap<String, String>>,
}

impl Provenance {
    pub(crate) fn new(options: Option<ProvenanceOptions>, dockerfile: (String, Vec<u8>), started: Time) -> Self {
        Self { options, dockerfile, started, materials: Mutex::default() }
    }

    /// Notes a download or a commit. Builds without provenance also do, because one with it may use their result.
    pub(crate) fn record(&self, address: &str, digest: &str) {
        lock(&self.materials).insert(address.to_owned(), digest.to_owned());
    }

    pub(crate) fn record_image(&self, reference: &str, image: &LocalImage) {
        let address = Reference::parse(reference).map(|name| package_url(&name, &image.base.platform));
        self.record(address.as_deref().unwrap_or(reference), &image.digest);
    }
}

/// Returns a digest or the ID of a commit as SLSA lists it.
fn digest_set(digest: &str) -> Value {
    let (algorithm, hex) = digest.split_once(':').unwrap_or((if digest.len() == 64 { "sha256" } else { "sha1" }, digest));
    json!({algorithm: hex})
}

/// Returns the materials of a build, and of the builds whose results it uses.
fn materials(plan: &BuildPlan) -> BTreeMap<String, String> {
    let mut all = lock(&plan.provenance.materials).clone();
    all.extend(plan.contexts.remote_digest());
    all.extend(plan.builds.values().flat_map(|other| materials(other)));
    all
}

fn programs(graph: &Graph) -> impl Iterator<Item = &RunStep> {
    graph.steps.iter().filter_map(|step| if let StepWork::Run(run) = &step.work { Some(&**run) } else { None })
}

/// Returns the names of the contexts whose files the steps read.
fn contexts(graph: &Graph) -> BTreeSet<&str> {
    let copied =
        graph.steps.iter().flat_map(|step| if let StepWork::Copy(copy) = &step.work { &copy.sources[..] } else { &[] });
    let copied = copied.filter_map(|source| if let CopySource::Files { from, .. } = source { Some(from) } else { None });
    let mounted = programs(graph).flat_map(crate::program::sources).map(|(from, ..)| from);
    copied
        .chain(mounted)
        .filter_map(|from| if let FileSource::Context(name) = from { Some(name.as_str()) } else { None })
        .collect()
}

/// Returns the request of the client.
fn request(plan: &BuildPlan, options: &ProvenanceOptions) -> Value {
    let arguments = BTreeMap::from_iter(options.arguments.iter().filter(|(key, _)| options.shows(key)));
    let local = contexts(&plan.graph).into_iter().filter(|name| !plan.contexts.is_remote(name));
    let mut locals = BTreeSet::from_iter(local.map(|name| if name.is_empty() { "context" } else { name }));
    locals.extend((!plan.contexts.is_remote("")).then_some("dockerfile"));
    let locals = Value::from_iter(locals.iter().map(|name| json!({"name": name})));
    let mut request = json!({"frontend": "dockerfile.v0", "args": arguments, "locals": locals});
    if !options.is_minimal {
        let mounts = programs(&plan.graph).flat_map(|run| &run.mounts).filter_map(|mount| match &mount.kind {
            StepMountKind::Secret(secret) => Some(("secrets", &secret.id, secret.required)),
            StepMountKind::Ssh(ssh) => Some(("ssh", &ssh.id, ssh.required)),
            _ => None,
        });
        let mut lists: BTreeMap<&str, Vec<Value>> = BTreeMap::new();
        for (kind, id, required) in BTreeSet::from_iter(mounts) {
            lists.entry(kind).or_default().push(json!({"id": id, "optional": !required}));
        }
        lists.into_iter().for_each(|(kind, list)| request[kind] = list.into());
    }
    request
}

/// Returns a step as an operation of BuildKit. The lines of the Dockerfile have the details of copies.
fn operation((number, step): (usize, &BuildStep)) -> Value {
    let operation = match &step.work {
        StepWork::Image(base) => json!({"source": {"identifier": format!("docker-image://{}", base.reference)}}),
        StepWork::Run(run) => {
            json!({"exec": {"meta": {"args": run.args, "env": run.env, "cwd": run.directory, "user": run.user}}})
        }
        StepWork::Copy(copy) => json!({"file": {"actions": [{"Action": {"copy": {"dest": copy.target}}}]}}),
        StepWork::Directory { path, .. } => json!({"file": {"actions": [{"Action": {"mkdir": {"path": path}}}]}}),
        StepWork::Build(_) | StepWork::Scratch => json!({}),
    };
    let inputs = Value::from_iter(step.inputs.iter().map(|input| format!("step{input}:0")));
    json!({"id": format!("step{number}"), "op": {"Op": operation}, "inputs": inputs})
}

/// Returns BuildKit's additions to the format.
fn metadata(plan: &BuildPlan, options: &ProvenanceOptions) -> Value {
    let mut metadata = json!({});
    for (key, value) in &options.arguments {
        if let Some(key) = key.strip_prefix("vcs:") {
            metadata["vcs"][key] = value.as_str().into();
        }
    }
    if !options.is_minimal {
        let (path, text) = &plan.provenance.dockerfile;
        let data = STANDARD.encode(without_credentials(&String::from_utf8_lossy(text)));
        metadata["source"]["infos"] = json!([{"filename": path, "language": "Dockerfile", "data": data}]);
        for (number, step) in plan.graph.steps.iter().enumerate() {
            let Some((first, last)) = step.lines else { continue };
            let ranges = json!([{"start": {"line": first}, "end": {"line": last}}]);
            metadata["source"]["locations"][format!("step{number}")] = json!({"locations": [{"ranges": ranges}]});
        }
    }
    metadata
}

/// Returns the provenance of a build whose steps have run, if its client wants it. `names` are those of the image in all outputs.
pub(crate) fn attestation(
    plan: &BuildPlan,
    names: &BTreeSet<&String>,
    invocation: &str,
    finished: Time,
) -> Option<Attestation> {
    let options = plan.provenance.options.as_ref()?;
    let request = request(plan, options);
    let materials =
        Value::from_iter(materials(plan).iter().map(|(uri, digest)| json!({"uri": uri, "digest": digest_set(digest)})));
    let remote = plan.contexts.remote_digest();
    // The files of clients have no address.
    let has_all_materials =
        remote.is_some() && plan.builds.is_empty() && contexts(&plan.graph).iter().all(|name| name.is_empty());
    let is_hermetic = has_all_materials && programs(&plan.graph).all(|run| run.network == StepNetwork::None);
    let mut source = remote.map_or_else(|| json!({}), |(uri, digest)| json!({"uri": uri, "digest": digest_set(&digest)}));
    source[if options.version == SlsaVersion::V1 { "path" } else { "entryPoint" }] =
        plan.provenance.dockerfile.0.as_str().into();
    let steps = || json!({"llbDefinition": Value::from_iter(plan.graph.steps.iter().enumerate().map(operation))});
    let started = plan.provenance.started.rfc3339();
    let finished = finished.rfc3339();
    let (predicate_type, mut predicate) = match options.version {
        SlsaVersion::V1 => {
            let mut internal = json!({"builderPlatform": host_platform().to_string()});
            if !options.is_minimal {
                internal["buildConfig"] = steps();
            }
            let definition = json!({
                "buildType": "https://github.com/moby/buildkit/blob/master/docs/attestations/slsa-definitions.md",
                "externalParameters": {"configSource": source, "request": request},
                "internalParameters": internal,
                "resolvedDependencies": materials,
            });
            let metadata = json!({
                "invocationId": invocation, "startedOn": started, "finishedOn": finished,
                "buildkit_metadata": metadata(plan, options),
                "buildkit_completeness": {"request": !options.is_minimal, "resolvedDependencies": has_all_materials},
                "buildkit_hermetic": is_hermetic,
                "buildkit_reproducible": options.is_reproducible,
            });
            let details = json!({"builder": {"id": options.builder_id}, "metadata": metadata});
            ("https://slsa.dev/provenance/v1", json!({"buildDefinition": definition, "runDetails": details}))
        }
        SlsaVersion::V02 => {
            let metadata = json!({
                "buildInvocationID": invocation, "buildStartedOn": started, "buildFinishedOn": finished,
                "completeness": {"parameters": !options.is_minimal, "environment": true, "materials": has_all_materials},
                "reproducible": options.is_reproducible,
                "https://mobyproject.org/buildkit@v1#metadata": metadata(plan, options),
                "https://mobyproject.org/buildkit@v1#hermetic": is_hermetic,
            });
            let environment = json!({"platform": host_platform().to_string()});
            let mut predicate = json!({
                "builder": {"id": options.builder_id},
                "buildType": "https://mobyproject.org/buildkit@v1",
                "invocation": {"configSource": source, "parameters": request, "environment": environment},
                "materials": materials,
                "metadata": metadata,
            });
            if !options.is_minimal {
                predicate["buildConfig"] = steps();
            }
            ("https://slsa.dev/provenance/v0.2", predicate)
        }
    };
    remove_credentials(&mut predicate);
    let subjects = names.iter().filter_map(|name| Some(package_url(&Reference::parse(name).ok()?, &plan.graph.platform)));
    Some(Attestation { subjects: subjects.collect(), predicate_type, predicate })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_options_are_rejected_by_name() {
        let parse = |text: &str| ProvenanceOptions::parse(text, &BTreeMap::new()).map_err(|failure| failure.message);
        assert_eq!(parse("type=provenance,disabled=true"), Ok(None));
        assert!(!parse("").unwrap().unwrap().is_minimal);
        for text in ["mode=all", "version=v2", "reproducible=maybe", "filename=x", "max"] {
            assert!(parse(text).unwrap_err().contains(text), "{text}");
        }
    }
}
