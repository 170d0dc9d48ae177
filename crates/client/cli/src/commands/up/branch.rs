//! The files of a preview come from an unreviewed branch. They must not bring other files or the variables of this computer, which
//! usually has the key of the swarm, into the preview. Only the Compose files are trusted.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use skep_compose::{FileInfo, FileReader, ServiceBuild, Stack};

use super::mounts::mounts;
use super::text;
use crate::app::Failure;
use crate::commands::stack::source::Disk;

/// Git's own directory. Pipelines keep their token in it.
const GIT: &str = ".git";

/// The files of a project, for a preview.
#[derive(Debug)]
pub(super) struct Branch {
    /// The top of the repository, or else the directory of the project.
    root: PathBuf,
    /// Names of further variables that do not come from the branch.
    pub(super) private_variables: BTreeSet<String>,
}

fn is_repository(directory: &Path) -> bool {
    directory.join(GIT).exists()
}

/// Returns the top of the checkout that contains a path.
pub(super) fn repository(path: &Path) -> Option<&Path> {
    path.ancestors().find(|directory| is_repository(directory))
}

impl Branch {
    pub(super) fn at(project: &Path) -> Self {
        let root = repository(project).unwrap_or(project);
        Self { root: root.to_owned(), private_variables: BTreeSet::new() }
    }

    /// Checks that the symlinks in a path stay in its checkout. The branch can also be in another one than the Compose file. A path outside of
    /// both must have no links, below the directory that it shares with the project.
    fn check_links(&self, written: &Path) -> Result<(), String> {
        let path = &PathBuf::from(skep_types::path::clean(&written.to_string_lossy()));
        let common = self.root.ancestors().find(|common| path.starts_with(common)).unwrap_or(&self.root);
        let other_checkout =
            || path.ancestors().take_while(|above| *above != common).filter(|above| is_repository(above)).last();
        let checkout = if common == self.root { Some(common) } else { other_checkout() };
        let base = checkout.unwrap_or(common);
        // A missing path cannot expose a file.
        let (Ok(target), Ok(real_base)) = (written.canonicalize(), base.canonicalize()) else { return Ok(()) };
        let inner = target.strip_prefix(real_base).ok();
        let has_no_link = inner.is_some() && inner == path.strip_prefix(base).ok();
        let is_apart_from_git = |inner: &Path| inner.iter().all(|part| part != GIT) && !is_repository(&target);
        if has_no_link || checkout.is_some() && inner.is_some_and(is_apart_from_git) {
            return Ok(());
        }
        Err(format!(
            "a preview must not use a symlink out of the project, here to {}: name that path in compose.preview.yaml",
            target.display()
        ))
    }

    pub(super) fn check(&self, path: &Path) -> Result<(), Failure> {
        self.check_links(path).map_err(|why| Failure::new(format!("{}: {why}", path.display())))
    }

    /// Checks the paths that a deploy sends, and those that its builds read.
    pub(super) fn check_sources(&self, stack: &Stack, builds: &[ServiceBuild]) -> Result<(), Failure> {
        let binds = stack.services.iter().flat_map(|service| {
            let sources = mounts(&service.body).filter(|mount| mount["Type"] == "bind").map(|mount| text(&mount["Source"]));
            // The others are paths of a node.
            sources.filter(|source| service.relative_paths.contains(*source) || Path::new(source).starts_with(&self.root))
        });
        let mut paths = binds.map(PathBuf::from).chain(builds.iter().flat_map(build_paths));
        paths.try_for_each(|path| self.check(&path))
    }
}

fn build_paths(build: &ServiceBuild) -> Vec<PathBuf> {
    let context = Path::new(&build.context);
    let mut contexts = vec![context.to_owned()];
    let mut dockerfiles = vec![context.join("Dockerfile"), context.join("dockerfile")];
    let mut paths = Vec::new();
    for pair in build.options.windows(2) {
        match pair[0].as_str() {
            "--file" => dockerfiles = vec![context.join(&pair[1])],
            "--build-context" => contexts.extend(pair[1].split_once('=').map(|(_, place)| context.join(place))),
            "--secret" => paths.extend(pair[1].split_once(",src=").map(|(_, file)| context.join(file))),
            _ => {}
        }
    }
    paths.extend(contexts.into_iter().flat_map(|context| [context.join(".dockerignore"), context]));
    paths.extend(dockerfiles.into_iter().flat_map(|file| [file.with_added_extension("dockerignore"), file]));
    paths
}

impl FileReader for Branch {
    fn read(&self, path: &Path, limit: usize) -> Result<Option<Vec<u8>>, String> {
        self.check_links(path)?;
        Disk.read(path, limit)
    }

    fn info(&self, path: &Path) -> Option<FileInfo> {
        Disk.info(path)
    }

    fn hides_variable(&self, name: &str) -> bool {
        std::env::var_os(name).is_some() || self.private_variables.contains(name)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn links_stay_in_the_repository_and_out_of_git() {
        let home = tempfile::tempdir().unwrap();
        let at = |path: &str| home.path().join(path);
        for directory in ["keys", "repo/.git", "repo/deploy", "repo/shared", "second/.git", "second/conf", "plain"] {
            fs::create_dir_all(at(directory)).unwrap();
        }
        fs::write(at("keys/id"), "").unwrap();
        for (link, target) in
            [("near", "../shared"), ("out", "../../keys"), ("git", "../.git"), ("top", ".."), ("gone", "/none")]
        {
            symlink(target, at("repo/deploy").join(link)).unwrap();
        }
        for (link, target) in [("second/near", "conf"), ("second/out", "../keys"), ("plain/out", "../keys")] {
            symlink(target, at(link)).unwrap();
        }
        let branch = Branch::at(&at("repo/deploy"));
        for path in ["repo/deploy/near", "repo/deploy/gone", "repo/.git", "repo", "repo/../keys/id", "second/near"] {
            assert_eq!(branch.check_links(&at(path)), Ok(()), "{path}");
        }
        for path in ["repo/deploy/out", "repo/deploy/out/id", "repo/deploy/git", "repo/deploy/top", "second/out", "plain/out"] {
            assert!(branch.check_links(&at(path)).is_err(), "{path}");
        }
    }
}
