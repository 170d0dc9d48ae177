//! Keeps the data and passwords of a stack out of its previews, also if one checkout deploys both.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use serde_json::Value;
use skep_archive::Choice;
use skep_compose::{Object, PREVIEW_FILE, Project, ServiceBuild, Stack, version_name};
use skep_own_api::volumes::SwarmVolume;
use skep_types::mask::{is_sensitive, url_passwords};
use skep_types::stack::{DIGEST_LABEL, KEY_LABEL};

use super::branch::repository;
use super::commit::TrackedFiles;
use super::mounts::mounts;
use super::preview::PreviewRequest;
use super::{address, build, send, text, variables};
use crate::app::{App, Failure};
use crate::client::query;
use crate::commands::build::private::{self, is_private};
use crate::commands::protect::key::is_key_file;
use crate::commands::stack::plan::NAMESPACE;
use crate::commands::stack::source;
use crate::options::filter;

/// Values of switches such as `AUTH_ENABLED`, which are no passwords.
const SWITCHES: [&str; 9] = ["", "0", "1", "true", "false", "yes", "no", "on", "off"];
/// Shorter values are a part of others by chance.
const MIN_PART: usize = 4;

/// The name and the value of a variable, a command or a label.
type Setting = (String, String);

/// The files of a manager that tasks may have written. The default has none.
#[derive(Debug, Default)]
pub(super) struct LiveFiles {
    /// Files and directories to which stacks write, without symlinks.
    written: Vec<PathBuf>,
    tracked: TrackedFiles,
}

impl LiveFiles {
    /// Finds those that a preview does not get.
    pub(super) async fn find(app: &App, preview: &PreviewRequest, stack: &Stack, directory: &Path) -> Result<Self, Failure> {
        let mut written = Vec::new();
        if (!preview.with_external || preview.with_data) && send::is_on_node(app, directory).await? {
            let volumes: Vec<SwarmVolume> = app.unversioned().get_as("/skep/v1/swarm-volumes").await?;
            let own = binds(stack).filter(|mount| mount["ReadOnly"] != true).map(|mount| text(&mount["Source"]));
            let all = own.chain(volumes.iter().filter_map(|volume| volume.directory.as_deref()));
            written.extend(all.filter_map(|path| std::fs::canonicalize(path).ok()));
        }
        Ok(Self { written, tracked: TrackedFiles::at(directory) })
    }

    /// Fails if a preview needs a file that cannot be left out: for the mount of a single file, or for a build.
    pub(super) fn check(&self, app: &App, stack: &Stack, builds: &[ServiceBuild]) -> Result<(), Failure> {
        let is_of_stack = |path: &Path| {
            path.canonicalize().is_ok_and(|real| self.contains(&real) || is_private(path) && !self.tracked.contains(&real))
        };
        if let Some(file) = builds.iter().find_map(|one| build::private_files(app, one, &is_of_stack).pop()) {
            return Err(Failure::new(format!(
                "the build of a preview must not use {}, which is no part of its branch: add it to .dockerignore, or use --with-external",
                file.display()
            )));
        }
        let mut sources = binds(stack).filter_map(|mount| std::fs::canonicalize(text(&mount["Source"])).ok());
        match sources.find(|path| path.is_file() && self.contains(path)) {
            Some(file) => Err(Failure::new(format!(
                "a preview must not use {}, to which tasks can write: give its mounts :ro, replace it in {PREVIEW_FILE}, or use \
                 --with-external",
                file.display()
            ))),
            None => Ok(()),
        }
    }

    /// The path has no symlinks.
    pub(super) fn contains(&self, path: &Path) -> bool {
        self.written.iter().any(|written| path.starts_with(written)) && !self.tracked.contains(path)
    }

    /// Returns a file at or below a path that would reach a preview although it is no part of the branch.
    fn private_file(&self, path: &Path) -> Option<PathBuf> {
        let real = path.canonicalize().ok()?;
        // The branch can be in another checkout than the Compose file.
        let other = (repository(&real) != self.tracked.root.as_deref()).then(|| TrackedFiles::at(&real));
        let tracked = other.as_ref().unwrap_or(&self.tracked);
        let has_git = tracked.root.is_some() || self.tracked.root.is_some();
        let is_foreign = |file: &Path| {
            let is_left_out = self.contains(file) || is_key_file(file);
            !is_left_out && if has_git { !tracked.has_file(file) } else { is_private(file) }
        };
        if real.is_file() {
            return is_foreign(&real).then(|| path.to_owned());
        }
        let choose = |inner: &Path, _| if self.contains(&real.join(inner)) { Choice::Skip } else { Choice::Take };
        private::find(&real, choose, &is_foreign).into_iter().min().map(|inner| path.join(inner))
    }
}

fn binds(stack: &Stack) -> impl Iterator<Item = &Value> {
    stack.services.iter().flat_map(|one| mounts(&one.body)).filter(|mount| mount["Type"] == "bind")
}

/// Returns the variables, files and secrets that a preview would share with the stack `main`, each with its remedy. `dotenv` are the files
/// that Compose reads without being told to.
pub(super) async fn shared(
    app: &App,
    main: &str,
    preview: &Stack,
    project: &Project,
    directory: &Path,
    dotenv: &[(PathBuf, BTreeMap<String, String>)],
    live: &LiveFiles,
) -> Result<Vec<(String, String)>, Failure> {
    let client = app.client().await?;
    let services = address::services(client, main).await?;
    if services.is_empty() {
        return Ok(Vec::new());
    }
    let values = common_values(preview, &services);
    let replace = format!("replace it in {PREVIEW_FILE}");
    let named = project.variable_files().iter().filter(|file| !file.position.file.ends_with(PREVIEW_FILE));
    let named = named.map(|file| (&file.path, &file.variables, replace.as_str()));
    let mut shared = Vec::new();
    for (path, variables, remedy) in
        named.chain(dotenv.iter().map(|(path, all)| (path, all, "name another file with --env-file")))
    {
        let names = names_in(variables, &values);
        if !names.is_empty() && !path.canonicalize().is_ok_and(|path| live.tracked.contains(&path)) {
            let file = path.strip_prefix(directory).unwrap_or(path).display();
            shared.push((format!("the file {file} of {main} ({})", names.join(", ")), remedy.to_owned()));
        }
    }
    for name in exported_secrets(project, &source::environment(), preview, &services) {
        shared.push((format!("the variable {name} of {main}"), format!("export another value, {replace}")));
    }
    for path in project.common_paths().iter().filter_map(|path| live.private_file(path)) {
        let file = path.strip_prefix(directory).unwrap_or(&path).display();
        let remedy = format!("add it to Git if it is not secret, name a file or directory for previews in {PREVIEW_FILE}");
        shared.push((format!("the private file {file} of {main}"), remedy));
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

/// Returns the settings of the preview's services, and those of its stack.
fn settings_of_both(preview: &Stack, services: &[Value]) -> [BTreeSet<Setting>; 2] {
    let of = |spec: &Value| variables::settings(spec).into_iter().filter_map(|(name, value)| Some((name, value?)));
    // Labels name the stack and its images, and do not reach the tasks.
    let own =
        preview.services.iter().flat_map(|service| of(&serde_json::json!({"TaskTemplate": service.body["TaskTemplate"]})));
    [own.collect(), services.iter().flat_map(|service| of(&service["Spec"])).collect()]
}

/// Returns the values that a setting has in a service of the preview and in one of its stack.
fn common_values(preview: &Stack, services: &[Value]) -> BTreeSet<String> {
    let [own, known] = settings_of_both(preview, services);
    own.intersection(&known).map(|(_, value)| value.clone()).collect()
}

/// Returns the values with sensitive names, and the passwords of URLs.
fn passwords(settings: &BTreeSet<Setting>) -> BTreeSet<&str> {
    settings.iter().flat_map(|(name, value)| url_passwords(value).chain(is_sensitive(name).then_some(value.as_str()))).collect()
}

/// Returns the names of the exported variables that give the preview a password of its stack. Unlike `.env`, the environment has many
/// values that are not secret, and neither is one that the Compose files contain.
fn exported_secrets(
    project: &Project,
    exported: &BTreeMap<String, String>,
    preview: &Stack,
    services: &[Value],
) -> Vec<String> {
    let [own, known] = settings_of_both(preview, services);
    let common = &passwords(&own) & &passwords(&known);
    let is_secret = |value: &str| !SWITCHES.iter().any(|switch| switch.eq_ignore_ascii_case(value)) && !project.mentions(value);
    let is_shared = |name: &str, value: &str| {
        // For example in a command.
        let is_part = |(setting, whole): &Setting| {
            (is_sensitive(name) || is_sensitive(setting)) && value.len() >= MIN_PART && whole.contains(value)
        };
        url_passwords(value).chain([value]).any(|password| common.contains(password) && is_secret(password))
            || own.intersection(&known).any(is_part) && is_secret(value)
    };
    exported
        .iter()
        .filter(|(name, value)| project.mentions(name) && is_shared(name, value))
        .map(|(name, _)| name.clone())
        .collect()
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
    fn mounted_file_is_private_unless_git_tracks_it() {
        let temporary = tempfile::tempdir().expect("a directory");
        let top = temporary.path().canonicalize().expect("a path");
        let root = top.join("shop");
        for name in
            "../outside .git/HEAD conf/a conf/edited conf/module/b secrets/.keep secrets/stripe data/rows env/.env".split(' ')
        {
            let path = root.join(name);
            std::fs::create_dir_all(path.parent().expect("a parent")).and_then(|()| std::fs::write(path, "")).expect("written");
        }
        let tracked = TrackedFiles::read(&root, "H conf/a\0H conf/edited\0C conf/edited\0H conf/module\0H secrets/.keep\0");
        let live = LiveFiles { written: vec![root.join("data")], tracked };
        for (path, private) in [
            ("conf", None),
            ("conf/edited", None),
            ("data", None),
            ("missing", None),
            ("secrets", Some("secrets/stripe")),
            ("secrets/stripe", Some("secrets/stripe")),
            ("../outside", Some("../outside")),
        ] {
            assert_eq!(live.private_file(&root.join(path)), private.map(|name| root.join(name)), "{path}");
        }
        std::fs::remove_dir_all(root.join(".git")).expect("removed");
        let without_git = ["conf", "env"].map(|path| LiveFiles::default().private_file(&root.join(path)));
        assert_eq!(without_git, [None, Some(root.join("env/.env"))]);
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
    fn exported_variable_is_shared_if_it_gives_both_stacks_a_password() {
        let directory = tempfile::tempdir().expect("a directory");
        let file = directory.path().join("compose.yaml");
        let shared = |settings: &str, name: &str, values: [&str; 2]| {
            std::fs::write(&file, format!("services: {{web: {{image: i, {settings}}}}}")).expect("written");
            let [main, preview] = values.map(|value| {
                let variables = BTreeMap::from([(name.to_owned(), value.to_owned())]);
                let mut options =
                    source::load_options(vec![file.display().to_string()], BTreeMap::new(), true).expect("options");
                options.environment.clone_from(&variables);
                let project = skep_compose::load_as_compose(&options, &source::Disk).expect("loaded");
                (source::convert("skep", &project, "app", &source::Disk).expect("converted"), project, variables)
            });
            exported_secrets(&preview.1, &preview.2, &preview.0, &[json!({"Spec": main.0.services[0].body})]) == [name]
        };
        for (settings, name, values, expected) in [
            ("environment: {DB_PASSWORD: '${V}'}", "V", ["real"; 2], true),
            ("environment: [DB_PASSWORD]", "DB_PASSWORD", ["real"; 2], true),
            ("environment: {URL: 'db://a:${V}@db'}", "V", ["real"; 2], true),
            ("environment: [URL]", "URL", ["db://a:real@one", "db://a:real@two"], true),
            ("command: 'db -a ${DB_PW}'", "DB_PW", ["real"; 2], true),
            ("environment: [DB_PASSWORD]", "DB_PASSWORD", ["real", "test"], false),
            ("environment: {DB_PASSWORD: real}", "DB_PASSWORD", ["real"; 2], false),
            ("environment: {DB_PASSWORD: '${V:-test}'}", "V", ["test"; 2], false),
            ("environment: {URL: 'db://${V}:written@${V}'}", "V", ["shop"; 2], false),
            ("environment: [MODE]", "MODE", ["live"; 2], false),
            ("environment: [AUTH_ENABLED]", "AUTH_ENABLED", ["true"; 2], false),
        ] {
            assert_eq!(shared(settings, name, values), expected, "{settings} with {values:?}");
        }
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
