//! Decides what the bind mounts of a Compose file become in a swarm, whose nodes do not share the files of the user's computer.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use skep_archive::local::with_slashes;
use skep_compose::{Stack, StackService};
use skep_types::path::{is_runtime, is_socket, is_system};
use skep_types::stack::SHARED_PATHS_LABEL;
use skep_types::volume::path_name;

use super::pack::LocalPath;
use super::text;
use crate::commands::stack::plan::NAMESPACE;

/// Facts that the decisions depend on.
pub(super) struct Surroundings<'a> {
    /// Directory of the project.
    pub(super) directory: &'a Path,
    /// The manager has the files of this computer.
    pub(super) is_on_node: bool,
    /// Sources of bind mounts with which a service of the stack has run. They have its files, so they stay.
    /// The value is true if the nodes create the path.
    pub(super) in_use: &'a BTreeMap<String, bool>,
    /// The services and paths in containers that have run with a read-only copy.
    pub(super) copies: &'a BTreeSet<(String, String)>,
    /// Describes a path of this computer.
    pub(super) examine: &'a dyn Fn(&Path) -> LocalPath,
}

/// Files and nodes that the deploy must provide for the changed mounts.
#[derive(Debug, Default, PartialEq)]
pub(super) struct MountNeeds {
    /// Paths of this computer to send, by service. The mount of path *n* has the subpath *n*, and no source yet.
    pub(super) sent: BTreeMap<String, Vec<PathBuf>>,
    /// Each of these paths as a Compose file names it: `./nginx/default.conf`.
    pub(super) names: BTreeMap<PathBuf, String>,
    /// Volumes that stand for a directory of this computer, by name.
    pub(super) volumes: BTreeMap<String, ProjectVolume>,
    /// Paths of a node that tie their users to it, by service. A path within another one counts as the outer one.
    pub(super) paths: BTreeMap<String, BTreeSet<String>>,
    /// The writable ones of them, each with the name of the volume that the managers may make of it.
    pub(super) directories: BTreeMap<String, String>,
    /// The ones among these that are the content of a named volume.
    pub(super) bound: BTreeSet<String>,
    /// New system paths that no node creates, each with a service that mounts it.
    pub(super) required: BTreeMap<String, String>,
    /// A line of the plan for each decision, by service.
    pub(super) notes: BTreeMap<String, Vec<String>>,
    /// Losses that the user must accept, each with the name of its service.
    pub(super) questions: Vec<(String, String)>,
}

/// A volume in the place of a directory.
#[derive(Debug, Default, PartialEq)]
pub(super) struct ProjectVolume {
    pub(super) directory: PathBuf,
    /// The directory as the plan shows it.
    pub(super) shown: String,
    /// Paths within it that are mounted on their own.
    pub(super) parts: BTreeSet<PathBuf>,
}

pub(super) fn mounts(spec: &Value) -> impl Iterator<Item = &Value> {
    spec["TaskTemplate"]["ContainerSpec"]["Mounts"].as_array().into_iter().flatten()
}

pub(super) fn mounts_mut(spec: &mut Value) -> impl Iterator<Item = &mut Value> {
    spec.pointer_mut("/TaskTemplate/ContainerSpec/Mounts").and_then(Value::as_array_mut).into_iter().flatten()
}

pub(super) fn is_global(spec: &Value) -> bool {
    ["Global", "GlobalJob"].iter().any(|global| spec["Mode"].get(global).is_some())
}

/// Returns the path of a node that the options of a volume make its content.
pub(super) fn bound_path(mount: &Value) -> Option<&str> {
    skep_types::volume::bound_path(|key| mount["VolumeOptions"]["DriverConfig"]["Options"][key].as_str())
}

/// Returns the directories that volumes bind without further options, and that no other mount of the stack overlaps.
fn plainly_bound(stack: &Stack) -> BTreeSet<String> {
    let all = || stack.services.iter().flat_map(|service| mounts(&service.body));
    let is_plain = |mount: &&Value| {
        let mut flags = text(&mount["VolumeOptions"]["DriverConfig"]["Options"]["o"]).split(',');
        mount["ReadOnly"] != true && flags.all(|flag| matches!(flag.trim(), "bind" | "rw"))
    };
    let is_alone = |mount: &Value, path: &Path| {
        let others = all().filter(|other| other["Source"] != mount["Source"]);
        let paths =
            others.filter_map(|other| if other["Type"] == "bind" { other["Source"].as_str() } else { bound_path(other) });
        !paths.map(Path::new).any(|other| !is_system(other) && (path.starts_with(other) || other.starts_with(path)))
    };
    let paths = all().filter(is_plain).filter_map(|mount| bound_path(mount).filter(|path| is_alone(mount, Path::new(path))));
    paths.map(str::to_owned).collect()
}

impl Surroundings<'_> {
    /// True if a source names files of the user's computer.
    fn is_local(&self, service: &StackService, source: &str) -> bool {
        let is_inside = Path::new(source).starts_with(self.directory) && self.directory.parent().is_some();
        (service.relative_paths.contains(source) || is_inside) && !self.in_use.contains_key(source)
    }

    fn has_copy(&self, service: &str, mount: &Value) -> bool {
        self.copies.contains(&(service.to_owned(), text(&mount["Target"]).to_owned()))
    }

    /// True if a single file of the project can stay on the manager, where tasks write to it. A service that runs with a copy does not
    /// write, and keeps that copy unless the mount has `rw`.
    fn is_written_in_place(&self, stack: &Stack, service: &StackService, mount: &Value) -> bool {
        let has_it = |other: &StackService| mounts(&other.body).any(|other| other["Source"] == mount["Source"]);
        self.is_on_node
            && (!self.has_copy(&service.name, mount) || service.written_paths.contains(text(&mount["Source"])))
            && !stack.services.iter().any(|other| is_global(&other.body) && has_it(other))
    }

    /// Returns the paths that tasks can change.
    fn writable(&self, stack: &Stack) -> BTreeSet<PathBuf> {
        let mut paths = BTreeSet::new();
        for service in &stack.services {
            for mount in mounts(&service.body).filter(|mount| mount["Type"] == "bind" && mount["ReadOnly"] != true) {
                let source = text(&mount["Source"]);
                let path = Path::new(source);
                let is_writable = match self.is_local(service, source) {
                    true => (self.examine)(path) != LocalPath::File || self.is_written_in_place(stack, service, mount),
                    false => !is_system(path),
                };
                if is_writable {
                    paths.insert(path.to_owned());
                }
            }
        }
        paths
    }
}

/// Rewrites the bind mounts of a stack.
pub(super) fn decide(stack: &mut Stack, surroundings: &Surroundings<'_>) -> MountNeeds {
    let writable = surroundings.writable(stack);
    let plainly_bound = plainly_bound(stack);
    let mut needs = MountNeeds::default();
    let shown = |path: &Path| match path.strip_prefix(surroundings.directory) {
        Ok(inner) => Path::new(".").join(inner).display().to_string(),
        Err(_) => path.display().to_string(),
    };
    let local: BTreeSet<PathBuf> = (stack.services.iter())
        .flat_map(|service| {
            mounts(&service.body).map(|mount| text(&mount["Source"])).filter(|source| surroundings.is_local(service, source))
        })
        .map(PathBuf::from)
        .collect();
    let sources = stack.services.iter().flat_map(|service| &service.relative_paths);
    let of_project: BTreeSet<PathBuf> = sources.map(PathBuf::from).chain(local.iter().cloned()).collect();
    let volume_name = |path: &Path| {
        let name = if of_project.contains(path) { relative(path, surroundings.directory) } else { path.display().to_string() };
        format!("{}_{}", stack.name, path_name(&name))
    };
    for service in &mut stack.services {
        let shared =
            text(&service.body["Labels"][SHARED_PATHS_LABEL]).split(',').map(str::trim).filter(|path| !path.is_empty());
        let shared: Vec<PathBuf> = shared.map(PathBuf::from).collect();
        let (name, is_global) = (service.name.clone(), is_global(&service.body));
        let is_on_one_node = |path: &&str| {
            !is_global && !is_system(Path::new(path)) && !shared.iter().any(|all| Path::new(path).starts_with(all))
        };
        for path in mounts(&service.body).filter_map(bound_path).filter(is_on_one_node) {
            needs.paths.entry(name.clone()).or_default().insert(path.to_owned());
            if plainly_bound.contains(path) {
                needs.directories.insert(path.to_owned(), volume_name(Path::new(path)));
                needs.bound.insert(path.to_owned());
            }
        }
        for mount in mounts_mut(&mut service.body).filter(|mount| mount["Type"] == "bind") {
            let path = PathBuf::from(text(&mount["Source"]));
            let is_local = local.contains(&path);
            // The last ancestor is the outermost one. A directory of the project is not a part of a node's directory.
            let is_related =
                |outer: &&Path| writable.contains(*outer) && (surroundings.is_on_node || local.contains(*outer) == is_local);
            let outer = path.ancestors().filter(is_related).last();
            let mut note = |line: String| needs.notes.entry(name.clone()).or_default().push(line);
            let kind = (outer.is_none() && is_local).then(|| (surroundings.examine)(&path));
            let may_be_empty = kind == Some(LocalPath::Missing) && mount["BindOptions"]["CreateMountpoint"] != false;
            let stays = surroundings.is_on_node && matches!(kind, Some(LocalPath::Missing | LocalPath::Immovable));
            if kind == Some(LocalPath::Missing) {
                note(format!("{} does not exist, so the tasks get an empty directory", shown(&path)));
            }
            match outer {
                _ if shared.iter().any(|shared| path.starts_with(shared)) => {}
                None if may_be_empty => {
                    *mount = json!({"Type": "tmpfs", "Target": mount["Target"], "ReadOnly": true});
                }
                None if is_local && !stays => {
                    if mount["ReadOnly"] != true && !surroundings.has_copy(&name, mount) {
                        needs.questions.push((name.clone(), read_only_question(&name, &shown(&path))));
                    }
                    note(format!(
                        "{} is sent with the deploy, and is read-only. Changes arrive with the next deploy",
                        shown(&path)
                    ));
                    let sent = needs.sent.entry(name.clone()).or_default();
                    let options = json!({"Subpath": sent.len().to_string()});
                    *mount = json!({"Type": "image", "Target": mount["Target"], "ReadOnly": true, "ImageOptions": options});
                    let name = relative(&path, surroundings.directory);
                    let start = if path.starts_with(surroundings.directory) { "./" } else { "" };
                    needs.names.insert(path.clone(), format!("{start}{name}"));
                    sent.push(path);
                }
                Some(outer) if is_local && !surroundings.is_on_node => {
                    let volume = volume_name(outer);
                    note(format!("{} is kept in the volume {volume}, which starts with its files", shown(&path)));
                    let needed = needs.volumes.entry(volume.clone()).or_default();
                    outer.clone_into(&mut needed.directory);
                    needed.shown = shown(outer);
                    let mut options = json!({"NoCopy": true, "Labels": {NAMESPACE: stack.name}});
                    if let Some(part) = path.strip_prefix(outer).ok().filter(|_| path != outer) {
                        options["Subpath"] = json!(with_slashes(part).to_string_lossy());
                        needed.parts.insert(part.to_owned());
                    }
                    let target = mount["Target"].take();
                    let is_read_only = mount["ReadOnly"] == true;
                    *mount = json!({"Type": "volume", "Source": volume, "Target": target, "ReadOnly": is_read_only, "VolumeOptions": options});
                }
                // A directory in the place of a device, a socket or a file of the system would harm the host.
                _ if !is_local && is_system(&path) && !is_created_if_missing(&path) => {
                    let is_new = !surroundings.in_use.contains_key(text(&mount["Source"]));
                    if is_new && !is_socket(&path) && mount["BindOptions"]["CreateMountpoint"] != true {
                        needs.required.insert(path.display().to_string(), name.clone());
                    }
                }
                _ => {
                    // A change of this option alone must not replace tasks.
                    let is_created = surroundings.in_use.get(text(&mount["Source"])) != Some(&false);
                    if is_created && mount["BindOptions"]["CreateMountpoint"].is_null() {
                        mount["BindOptions"]["CreateMountpoint"] = json!(true);
                    }
                    if !is_global && (is_local || !is_system(&path)) {
                        needs.paths.entry(name.clone()).or_default().insert(outer.unwrap_or(&path).display().to_string());
                        needs.directories.extend(outer.map(|outer| (outer.display().to_string(), volume_name(outer))));
                    }
                }
            }
        }
    }
    needs
}

/// True for the system paths that are plain directories.
fn is_created_if_missing(path: &Path) -> bool {
    !is_socket(path) && (is_runtime(path) || path.starts_with("/lib/modules") || path.starts_with("/usr/src"))
}

fn read_only_question(service: &str, file: &str) -> String {
    format!(
        "{service} cannot write to {file}, because its nodes only get a copy of a single file. If it only reads the file, give the mount \
         :ro. Otherwise, mount a directory with the file"
    )
}

/// Returns a path as seen from the project, so that each checkout finds the same volume.
pub(super) fn relative(path: &Path, directory: &Path) -> String {
    let steps = directory.ancestors().enumerate().find_map(|(up, base)| Some((up, path.strip_prefix(base).ok()?)));
    steps
        .map(|(up, rest)| format!("{}{}", "../".repeat(up), with_slashes(rest).display()))
        // The path is on another drive.
        .unwrap_or_else(|| with_slashes(path).display().to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::up::tests::stack;

    const FILE: &str = "services:
  db: {image: i, volumes: ['./data:/data', './data/logs:/logs:ro', './a.conf:/a:ro', './conf:/conf:ro']}
  web: {image: i, volumes: ['/srv/media/new:/new', '/var/run/docker.sock:/s', '/mnt/nfs/a:/n'], deploy: {labels: {com.skep.shared-paths: /mnt/nfs}}}
  worker: {image: i, volumes: ['/srv/media:/m']}
";

    /// Returns the needs, and type and source of each mount of `db`.
    fn decided(is_on_node: bool, in_use: &[&str]) -> (MountNeeds, Vec<String>) {
        let (mut stack, in_use) = (stack(FILE), in_use.iter().map(|path| ((*path).to_owned(), false)).collect());
        let examine = |path: &Path| if path.ends_with("a.conf") { LocalPath::File } else { LocalPath::Directory };
        let (directory, copies) = (Path::new("/x"), &BTreeSet::new());
        let needs = decide(&mut stack, &Surroundings { directory, is_on_node, in_use: &in_use, copies, examine: &examine });
        let shown = |mount: &Value| {
            format!("{} {}{}", text(&mount["Type"]), text(&mount["Source"]), text(&mount["VolumeOptions"]["Subpath"]))
        };
        (needs, mounts(&stack.services[0].body).map(shown).collect())
    }

    #[test]
    fn files_are_sent_and_directories_of_another_computer_become_volumes() {
        let (needs, mounts) = decided(false, &[]);
        let volume = format!("volume app_{}", path_name("data"));
        assert_eq!(mounts, ["image ", "image ", &volume, &format!("{volume}logs")]);
        assert_eq!(needs.sent["app_db"], [Path::new("/x/a.conf"), Path::new("/x/conf")]);
        assert_eq!(Vec::from_iter(needs.names.values()), ["./a.conf", "./conf"]);
        let media = BTreeSet::from(["/srv/media".to_owned()]);
        assert_eq!(needs.paths, [("app_web".to_owned(), media.clone()), ("app_worker".to_owned(), media)].into());
    }

    #[test]
    fn directories_of_a_node_and_mounts_in_use_stay() {
        let (needs, mounts) = decided(true, &[]);
        assert_eq!(mounts, ["image ", "image ", "bind /x/data", "bind /x/data/logs"]);
        assert_eq!(needs.paths["app_db"], ["/x/data".to_owned()].into());
        assert_eq!(needs.directories["/x/data"], format!("app_{}", path_name("data")));
        assert_eq!(decided(true, &["/x/data"]).0.directories, needs.directories);
        let (needs, mounts) = decided(false, &["/x/a.conf", "/x/conf", "/x/data", "/x/data/logs"]);
        assert_eq!(mounts, ["bind /x/a.conf", "bind /x/conf", "bind /x/data", "bind /x/data/logs"]);
        assert!(needs.sent.is_empty() && needs.volumes.is_empty());
    }

    #[test]
    fn single_file_is_writable_or_a_question_and_a_bound_volume_is_a_directory() {
        let file =
            "services: {db: {image: i, volumes: ['./a.json:/a', 'data:/d']}, reader: {image: i, volumes: ['./a.json:/a:ro']}}
volumes: {data: {driver_opts: {type: none, o: bind, device: ./data}}}";
        let explicit: &str = file.replace(":/a'", ":/a:rw'").leak();
        let global: &str = file.replace("reader: {", "reader: {deploy: {mode: global}, ").leak();
        // The file, whether the manager has it, whether the service runs with a copy, and the results.
        for (file, is_on_node, has_copy, is_bound, questions) in [
            (file, true, false, true, 0),
            (file, false, false, false, 1),
            (global, true, false, false, 1),
            (file, true, true, false, 0),
            (file, false, true, false, 0),
            (explicit, true, true, true, 0),
        ] {
            let (directory, in_use, mut stack) = (Path::new("/x"), &BTreeMap::new(), stack(file));
            let copies = &BTreeSet::from_iter(has_copy.then(|| ("app_db".to_owned(), "/a".to_owned())));
            let needs =
                decide(&mut stack, &Surroundings { directory, is_on_node, in_use, copies, examine: &|_| LocalPath::File });
            let paths = if is_bound { vec!["/x/a.json", "/x/data"] } else { vec!["/x/data"] };
            assert_eq!(Vec::from_iter(&needs.paths["app_db"]), paths);
            assert_eq!(needs.sent.contains_key("app_reader"), !is_bound, "a reader sees what is written");
            assert_eq!(needs.questions.len(), questions);
            assert!(needs.directories.contains_key("/x/data") && needs.bound.contains("/x/data"));
        }
    }

    #[test]
    fn missing_read_only_directory_ties_no_service() {
        let (directory, in_use, copies) = (Path::new("/x"), &BTreeMap::new(), &BTreeSet::new());
        let mut stack = stack("services: {app: {image: i, volumes: ['./plugins:/plugins:ro']}}");
        let needs =
            decide(&mut stack, &Surroundings { directory, is_on_node: true, in_use, copies, examine: &|_| LocalPath::Missing });
        assert!(needs.paths.is_empty() && mounts(&stack.services[0].body).all(|mount| mount["Type"] == "tmpfs"));
    }

    #[test]
    fn system_paths_are_created_or_required() {
        let (directory, in_use, copies) = (Path::new("/x"), &BTreeMap::new(), &BTreeSet::new());
        let mut stack = stack("services: {app: {image: i, volumes: ['/dev/dri:/d', '/lib/modules:/m:ro', '/run/a.sock:/s']}}");
        let needs =
            decide(&mut stack, &Surroundings { directory, is_on_node: true, in_use, copies, examine: &|_| LocalPath::Missing });
        let created = mounts(&stack.services[0].body).filter(|mount| mount["BindOptions"]["CreateMountpoint"] == true);
        assert_eq!(Vec::from_iter(created.map(|mount| &mount["Source"])), ["/lib/modules"]);
        assert_eq!((needs.required, needs.paths.len()), ([("/dev/dri".to_owned(), "app_app".to_owned())].into(), 0));
    }

    #[test]
    fn bound_volume_with_other_options_or_inner_mounts_stays() {
        for (flags, other) in [("bind,noexec", "/other"), ("bind", "/srv/pg/logs"), ("bind", "/srv")] {
            let (directory, in_use, copies) = (Path::new("/x"), &BTreeMap::new(), &BTreeSet::new());
            let file = format!(
                "services: {{db: {{image: i, volumes: ['data:/d', '{other}:/o']}}}}
volumes: {{data: {{driver_opts: {{type: none, o: '{flags}', device: /srv/pg}}}}}}"
            );
            let surroundings = Surroundings { directory, is_on_node: true, in_use, copies, examine: &|_| LocalPath::Directory };
            assert_eq!(decide(&mut stack(file.leak()), &surroundings).bound, BTreeSet::new(), "{flags} {other}");
        }
    }

    #[test]
    fn names_of_volumes_do_not_depend_on_the_checkout() {
        for base in ["/home/a/shop", "/ci/shop"] {
            let base = Path::new(base);
            assert_eq!(relative(&base.join("data/pg"), base), "data/pg");
            assert_eq!(relative(&base.with_file_name("media"), base), "../media");
        }
    }
}
