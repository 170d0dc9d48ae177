//! Keeps the data and passwords of a stack out of its previews, also if one checkout deploys both.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use serde_json::Value;
use skep_compose::{Object, PREVIEW_FILE, Project, ServiceBuild, Stack, version_name};
use skep_own_api::volumes::SwarmVolume;
use skep_types::stack::{DIGEST_LABEL, KEY_LABEL};

use super::commit::TrackedFiles;
use super::mounts::mounts;
use super::{address, build, send, text, variables};
use crate::app::{App, Failure};
use crate::client::query;
use crate::commands::build::private::is_private;
use crate::commands::stack::plan::NAMESPACE;
use crate::options::filter;

/// The files of a manager that tasks may have written. The default has none.
#[derive(Debug, Default)]
pub(super) struct LiveFiles {
    /// Files and directories to which stacks write, without symlinks.
    written: Vec<PathBuf>,
    tracked: TrackedFiles,
}

impl LiveFiles {
    /// Finds them for a preview. Fails if it needs one that cannot be left out: for the mount of a single file, or for a build.
    pub(super) async fn find(app: &App, stack: &Stack, builds: &[ServiceBuild], directory: &Path) -> Result<Self, Failure> {
        if !send::is_on_node(app, directory).await? {
            return Ok(Self::default());
        }
        let binds = || stack.services.iter().flat_map(|one| mounts(&one.body)).filter(|mount| mount["Type"] == "bind");
        let volumes: Vec<SwarmVolume> = app.unversioned().get_as("/skep/v1/swarm-volumes").await?;
        let own = binds().filter(|mount| mount["ReadOnly"] != true).map(|mount| text(&mount["Source"]));
        let all = own.chain(volumes.iter().filter_map(|volume| volume.directory.as_deref()));
        let written = all.filter_map(|path| std::fs::canonicalize(path).ok()).collect();
        let live = Self { written, tracked: TrackedFiles::at(directory) };
        let is_of_stack = |path: &Path| {
            path.canonicalize().is_ok_and(|real| live.contains(&real) || is_private(path) && !live.tracked.contains(&real))
        };
        if let Some(file) = builds.iter().find_map(|one| build::private_files(app, one, &is_of_stack).pop()) {
            return Err(Failure::new(format!(
                "the build of a preview must not use {}, which is no part of its branch: add it to .dockerignore, or use --with-external",
                file.display()
            )));
        }
        let mut sources = binds().filter_map(|mount| std::fs::canonicalize(text(&mount["Source"])).ok());
        match sources.find(|path| path.is_file() && live.contains(path)) {
            Some(file) => Err(Failure::new(format!(
                "a preview must not use {}, to which tasks can write: give its mounts :ro, replace it in {PREVIEW_FILE}, or use \
                 --with-external",
                file.display()
            ))),
            None => Ok(live),
        }
    }

    /// The path has no symlinks.
    pub(super) fn contains(&self, path: &Path) -> bool {
        self.written.iter().any(|written| path.starts_with(written)) && !self.tracked.contains(path)
    }
}

/// Returns the variables and secrets that a preview would share with the stack `main`, each with its remedy. `dotenv` are the files that
/// Compose reads without being told to.
pub(super) async fn shared(
    app: &App,
    main: &str,
    preview: &Stack,
    project: &Project,
    directory: &Path,
    dotenv: &[(PathBuf, BTreeMap<String, String>)],
) -> Result<Vec<(String, String)>, Failure> {
    let client = app.client().await?;
    let services = address::services(client, main).await?;
    if services.is_empty() {
        return Ok(Vec::new());
    }
    let (tracked, values) = (TrackedFiles::at(directory), common_values(preview, &services));
    let replace = format!("replace it in {PREVIEW_FILE}");
    let named = project.variable_files().iter().filter(|file| !file.position.file.ends_with(PREVIEW_FILE));
    let named = named.map(|file| (&file.path, &file.variables, replace.as_str()));
    let mut shared = Vec::new();
    for (path, variables, remedy) in
        named.chain(dotenv.iter().map(|(path, all)| (path, all, "name another file with --env-file")))
    {
        let names = names_in(variables, &values);
        if !names.is_empty() && !path.canonicalize().is_ok_and(|path| tracked.contains(&path)) {
            let file = path.strip_prefix(directory).unwrap_or(path).display();
            shared.push((format!("the file {file} of {main} ({})", names.join(", ")), remedy.to_owned()));
        }
    }
    let path = query("/secrets", &[("filters", &filter("label", &[&format!("{NAMESPACE}={main}")]))]);
    let existing = client.call("GET", &path, None).await?;
    for secret in preview.secrets.iter().filter(|secret| !is_for_proxy(preview, secret)) {
        if existing.as_array().into_iter().flatten().any(|other| has_content(&other["Spec"], secret)) {
            shared.push((format!("the secret {} of {main}", secret.key), replace.clone()));
        }
    }
    shared.sort();
    shared.dedup();
    Ok(shared)
}

/// Returns the values that a setting has in a service of the preview and in one of its stack.
fn common_values(preview: &Stack, services: &[Value]) -> BTreeSet<String> {
    let known: BTreeSet<_> = services.iter().flat_map(|service| variables::settings(&service["Spec"])).collect();
    let own = preview.services.iter().flat_map(|service| {
        // Labels name the stack and its images, and do not reach the tasks.
        variables::settings(&serde_json::json!({"TaskTemplate": service.body["TaskTemplate"]}))
    });
    own.filter(|setting| known.contains(setting)).filter_map(|(_, value)| value).collect()
}

/// Returns the names of the variables that are a part of these values.
fn names_in<'a>(variables: &'a BTreeMap<String, String>, values: &BTreeSet<String>) -> Vec<&'a str> {
    let is_used = |value: &str| !value.is_empty() && values.iter().any(|whole| whole.contains(value));
    let used = variables.iter().filter(|(name, value)| !name.starts_with("COMPOSE_") && is_used(value));
    used.map(|(name, _)| name.as_str()).collect()
}

/// True if only a label names a secret, so that its content stays with the reverse proxy.
fn is_for_proxy(stack: &Stack, secret: &Object) -> bool {
    let specs = || stack.services.iter().map(|service| &service.body);
    let mut mounted = specs().filter_map(|spec| spec["TaskTemplate"]["ContainerSpec"]["Secrets"].as_array()).flatten();
    let mut labels = specs().filter_map(|spec| spec["Labels"].as_object()).flat_map(|labels| labels.values());
    labels.any(|value| text(value) == secret.name) && !mounted.any(|one| text(&one["SecretName"]) == secret.name)
}

/// True if an existing secret has the key and the content of one in the files.
fn has_content(spec: &Value, secret: &Object) -> bool {
    let (name, digest) = (text(&spec["Name"]), text(&spec["Labels"][DIGEST_LABEL]));
    // The digest depends on the name without the suffix of a version.
    let first = name.rsplit_once('_').map(|(first, _)| first).filter(|first| version_name(first, digest) == name);
    spec["Labels"][KEY_LABEL] == secret.key.as_str() && secret.is_same_secret(first.unwrap_or(name), digest)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::commands::stack::plan::object_body;
    use crate::commands::up::tests::stack;

    #[test]
    fn written_directories_keep_only_their_tracked_files() {
        let list = "H data/seed\0H data/sub/a\0H data/app.db\0C data/app.db\0H data-old\0";
        let live = LiveFiles { written: vec!["/x/data".into()], tracked: TrackedFiles::read(Path::new("/x"), list) };
        for (path, is_live) in
            [("data/seed", false), ("data/sub", false), ("conf", false), ("data/app.db", true), ("data/s", true)]
        {
            assert_eq!(live.contains(&Path::new("/x").join(path)), is_live, "{path}");
        }
    }

    #[test]
    fn variable_is_shared_if_both_stacks_get_its_value() {
        let main = stack("services: {web: {image: i, environment: {URL: 'db://a:real@db', MODE: live, NAME: app}}}");
        let preview = stack("services: {web: {image: i, environment: {URL: 'db://a:real@db', MODE: test, NAME: app}}}");
        let values = common_values(&preview, &[json!({"Spec": main.services[0].body})]);
        let file = [("PASSWORD", "real"), ("MODE", "test"), ("EMPTY", ""), ("COMPOSE_PROJECT_NAME", "app")];
        assert_eq!(names_in(&file.map(|(name, value)| (name.to_owned(), value.to_owned())).into(), &values), ["PASSWORD"]);
    }

    #[test]
    fn secret_is_recognised_under_another_name_and_version() {
        let main = stack("services: {web: {image: i, secrets: [pw]}}\nsecrets: {pw: {file: pw}}").secrets.remove(0);
        let other = stack("services: {other: {image: i, secrets: [pw]}}\nsecrets: {pw: {file: pw}}").secrets.remove(0);
        let same = Object { name: "app-pr-1_pw".to_owned(), ..main.clone() };
        for name in [main.name.clone(), main.version()] {
            let spec = object_body(&main, &name);
            assert!(has_content(&spec, &same) && !has_content(&spec, &other), "{name}");
        }
    }
}
