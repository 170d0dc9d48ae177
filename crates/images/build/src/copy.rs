//! Collects the sources of `COPY` and `ADD`.

use std::collections::BTreeMap;

use skep_dockerfile::{CopySource, CopyStep, FileSource};
use skep_host_api::reach::FileSelection;

use crate::address::GitAddress;
use crate::contexts::files;
use crate::git::Repository;
use crate::order::BuildFailure;
use crate::program::SourceName;
use crate::remote::{Download, download};
use crate::report::StepReport;
use crate::run::{Runner, SourceDigests, write_inline};
use crate::scratch::Scratch;
use crate::workshop::{ReadTree, exact};

/// Returns the files that an instruction selects, by their origin.
pub(crate) fn selected(copy: &CopyStep) -> Vec<(&FileSource, Vec<FileSelection>)> {
    let mut groups: BTreeMap<SourceName, (&FileSource, Vec<FileSelection>)> = BTreeMap::new();
    for source in &copy.sources {
        if let CopySource::Files { from, pattern } = source {
            groups.entry(from.into()).or_insert_with(|| (from, Vec::new())).1.push(selection(copy, pattern));
        }
    }
    groups.into_values().collect()
}

fn selection(copy: &CopyStep, pattern: &str) -> FileSelection {
    let excluded = copy.excluded.clone();
    FileSelection {
        pattern: pattern.to_owned(),
        excluded,
        parents: copy.parents,
        unpack: copy.unpack,
        ..FileSelection::default()
    }
}

/// Sources of an instruction. Files that may not be needed because of the cache have not been downloaded yet.
pub(crate) struct CopySources(Vec<One>);

enum One {
    Ready(ReadTree, FileSelection),
    /// Files that were downloaded or written for this instruction.
    Own(Scratch, FileSelection),
    File {
        url: String,
        checksum: String,
        unpack: bool,
    },
    Repository {
        repository: Repository,
        commit: String,
        keep_git: bool,
    },
}

/// Sources that are all on this host.
pub(crate) struct Collected {
    pub(crate) trees: Vec<(ReadTree, FileSelection)>,
    /// Directories that must exist until the files have been copied.
    _scratches: Vec<Scratch>,
}

impl CopySources {
    /// Finds the sources and their digests.
    pub(crate) async fn collect(
        runner: &Runner<'_>,
        copy: &CopyStep,
        digests: &mut SourceDigests,
    ) -> Result<Self, BuildFailure> {
        let mut out = Vec::new();
        for source in &copy.sources {
            match source {
                CopySource::Files { from, pattern } => {
                    out.push(One::Ready(runner.tree(from).await?, selection(copy, pattern)));
                }
                CopySource::Inline { name, data } => {
                    // The instruction itself contains the file, so it is a part of the recipe.
                    let scratch = runner.shared.scratches.make()?;
                    let selection = write_inline(&scratch, name, data)?;
                    out.push(One::Own(scratch, selection));
                }
                CopySource::Url { url, checksum, keep_git_dir, unpack } => {
                    out.push(Self::remote(runner, digests, url, checksum, *keep_git_dir, *unpack).await?);
                }
            }
        }
        for (from, selections) in selected(copy) {
            digests.push(runner.digest(from, selections).await?.into_bytes());
        }
        Ok(Self(out))
    }

    /// Determines the current content of a remote source. Downloads it only if there is no other way.
    async fn remote(
        runner: &Runner<'_>,
        digests: &mut SourceDigests,
        url: &str,
        checksum: &str,
        keep_git: bool,
        unpack: bool,
    ) -> Result<One, BuildFailure> {
        let Some(address) = GitAddress::parse(url)? else {
            if !checksum.is_empty() {
                digests.push(checksum.as_bytes().to_vec());
                runner.plan.provenance.record(url, checksum);
                return Ok(One::File { url: url.to_owned(), checksum: checksum.to_owned(), unpack });
            }
            let report = StepReport::internal(runner.reporter, &runner.shared.numbers, url).await;
            let found = download(runner.shared, runner.client, &report, url).await;
            let found = report.end(false, found).await?;
            digests.push(found.digest.as_bytes().to_vec());
            runner.plan.provenance.record(url, &found.digest);
            return Ok(of_download(found, unpack));
        };
        let repository = Repository::open(address, runner.shared, runner.client).await?;
        let commit = repository.commit().await?;
        if !checksum.is_empty() && !commit.starts_with(checksum) {
            return Err(BuildFailure::new(format!("expected checksum to match {checksum}, got {commit}")));
        }
        digests.push(commit.as_bytes().to_vec());
        runner.plan.provenance.record(url, &commit);
        Ok(One::Repository { repository, commit, keep_git })
    }

    /// Downloads what is still missing.
    pub(crate) async fn download(self, runner: &Runner<'_>, report: &StepReport) -> Result<Collected, BuildFailure> {
        let (mut trees, mut scratches) = (Vec::new(), Vec::new());
        for one in self.0 {
            let one = match one {
                One::File { url, checksum, unpack } => {
                    let found = download(runner.shared, runner.client, report, &url).await?;
                    if found.digest != checksum {
                        let text = format!("digest mismatch sha256 for {url}: {} (expected: {checksum})", found.digest);
                        return Err(BuildFailure::new(text));
                    }
                    of_download(found, unpack)
                }
                One::Repository { repository, commit, keep_git } => {
                    let checkout = repository.fetch(runner.shared, &commit, keep_git).await?;
                    One::Own(checkout.scratch, FileSelection::default())
                }
                other => other,
            };
            match one {
                One::Own(scratch, selection) => {
                    trees.push((ReadTree::Directory(files(&scratch)), selection));
                    scratches.push(scratch);
                }
                One::Ready(tree, selection) => trees.push((tree, selection)),
                // Replaced above.
                One::File { .. } | One::Repository { .. } => {}
            }
        }
        Ok(Collected { trees, _scratches: scratches })
    }
}

fn of_download(found: Download, unpack: bool) -> One {
    One::Own(found.scratch, FileSelection { unpack, ..exact(&found.name) })
}
