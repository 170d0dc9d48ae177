//! `--dry-run`: finds images that a build would replace, without building them.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use sha2::{Digest as _, Sha256};
use skep_compose::{ServiceBuild, Stack};
use skep_units::date::parse;

use super::start::DeployedServices;
use crate::app::{App, Failure};
use crate::client::ClientError;
use crate::commands::image::pull;
use crate::commands::stack::request::Lookups;
use crate::platform;

/// Max files to look at. Beyond it, the image counts as outdated, which costs one needless build.
const MAX_FILES: usize = 50_000;

/// Label of a service with a digest of the arguments and the target of its build.
pub(super) const ARGUMENTS: &str = "com.skep.up.build";
/// Bytes of that digest.
const DIGEST_BYTES: usize = 6;

/// Notes the arguments of builds in their services, so that a dry run finds changed ones. Without a build, the services keep their note.
pub(super) fn add_labels(
    stack: &mut Stack,
    builds: &[ServiceBuild],
    deployed: &DeployedServices,
    lookups: &Lookups,
    is_building: bool,
) {
    for service in &mut stack.services {
        let Some(build) = builds.iter().find(|build| build.service == service.key) else { continue };
        let old = deployed.spec(&service.name);
        let noted = old.and_then(|spec| spec["Labels"][ARGUMENTS].as_str());
        // A service without the label stays up to date. It gets the label with its next image.
        let is_same =
            old.is_some_and(|spec| spec["TaskTemplate"]["ContainerSpec"]["Image"] == lookups.image_of(service).as_str());
        if is_building && (noted.is_some() || !is_same) {
            service.body["Labels"][ARGUMENTS] = arguments(build).into();
        } else if let Some(noted) = noted {
            service.body["Labels"][ARGUMENTS] = noted.into();
        }
    }
}

/// Other options have paths, which differ between checkouts.
fn arguments(build: &ServiceBuild) -> String {
    let mut digest = Sha256::new();
    for pair in build.options.windows(2).filter(|pair| matches!(pair[0].as_str(), "--build-arg" | "--target")) {
        digest.update(format!("{}\0{}\0", pair[0], pair[1]));
    }
    hex::encode(&digest.finalize()[..DIGEST_BYTES])
}

/// Returns the ID of an image. `None` if the daemon does not have it.
pub(super) async fn image_id(app: &App, image: &str) -> Result<Option<String>, Failure> {
    Ok(inspect(app, image).await?.map(|(id, _)| id))
}

/// Returns the ID of an image, and when it was created or last tagged.
pub(super) async fn inspect(app: &App, image: &str) -> Result<Option<(String, Option<SystemTime>)>, Failure> {
    match app.client().await?.call("GET", &format!("/images/{}/json", pull::path(image)), None).await {
        Ok(found) => {
            let tagged = [&found["Metadata"]["LastTagTime"], &found["Created"]];
            let moment = tagged.into_iter().filter_map(|time| parse(time.as_str()?)).max();
            let time = moment.and_then(|at| SystemTime::UNIX_EPOCH.checked_add(Duration::from_nanos(u64::try_from(at).ok()?)));
            Ok(Some((super::text(&found["Id"]).to_owned(), time)))
        }
        Err(ClientError::Refused { status: 404, .. }) => Ok(None),
        Err(e) => Err(e.into()),
    }
}

/// Returns the images that do not exist or are older than a file of their context.
pub(super) async fn outdated(app: &App, builds: &[ServiceBuild]) -> Result<Vec<String>, Failure> {
    let mut outdated = Vec::new();
    for build in builds {
        let existing = inspect(app, &build.image).await?.and_then(|(_, time)| time);
        if existing.is_none_or(|time| has_newer_file(Path::new(&build.context), time)) {
            outdated.push(build.image.clone());
        }
    }
    Ok(outdated)
}

/// True if a file was written, renamed, removed or given another mode after this time, or if a directory cannot be read.
fn has_newer_file(directory: &Path, time: SystemTime) -> bool {
    let is_newer = |meta: &std::fs::Metadata| platform::changed(meta) > time;
    if std::fs::metadata(directory).map_or(true, |meta| is_newer(&meta)) {
        return true;
    }
    let mut directories: Vec<PathBuf> = vec![directory.to_owned()];
    let mut count = 0_usize;
    while let Some(directory) = directories.pop() {
        let Ok(entries) = std::fs::read_dir(&directory) else { return true };
        // The history of a repository changes without the files.
        for entry in entries.flatten().filter(|entry| entry.file_name() != ".git") {
            count += 1;
            let Ok(meta) = entry.metadata() else { return true };
            if count > MAX_FILES || is_newer(&meta) {
                return true;
            }
            directories.extend(meta.is_dir().then(|| entry.path()));
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_change_of_the_sources_counts_and_none_of_the_repository() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join(name);
        ["src", ".git"].into_iter().for_each(|name| std::fs::create_dir(path(name)).unwrap());
        let counts = |change: &dyn Fn() -> std::io::Result<()>| {
            let built = SystemTime::now();
            // The clock of the file system is coarse.
            while std::fs::write(path(".git/clock"), "x").and_then(|()| path(".git/clock").metadata()?.modified()).unwrap()
                <= built
            {}
            change().unwrap();
            has_newer_file(dir.path(), built)
        };
        assert!(!counts(&|| std::fs::write(path(".git/index"), "")));
        assert!(counts(&|| std::fs::write(path("src/a"), "")));
        assert!(counts(&|| std::fs::set_permissions(path("src/a"), std::os::unix::fs::PermissionsExt::from_mode(0o755))));
        assert!(counts(&|| std::fs::rename(path("src/a"), path("b"))));
        assert!(counts(&|| std::fs::remove_file(path("b"))));
        assert!(has_newer_file(&path("missing"), SystemTime::now()));
    }
}
