//! Finds the volumes of directories. Their names end in a hash, which users do not remember.

use std::path::{Path, PathBuf};

use skep_own_api::volumes::SwarmVolume;

use super::backup::absolute;
use crate::app::{App, Failure};
use crate::grammar::Matches;

/// Returns the volumes that have a directory at this path, or this name before their hash.
async fn find(app: &App, given: &str) -> Result<Vec<String>, Failure> {
    let path =
        if given.starts_with(['.', '/']) { Some(Path::new(&absolute(given)?).components().collect::<PathBuf>()) } else { None };
    let is_meant = |record: &SwarmVolume| match (&record.directory, &path) {
        (None, _) => false,
        (Some(directory), Some(path)) => path == Path::new(directory),
        (Some(_), None) => record.name.rsplit_once('-').is_some_and(|(start, _hash)| start == given),
    };
    let records: Vec<SwarmVolume> = app.unversioned().get_as("/skep/v1/swarm-volumes").await?;
    Ok(records.into_iter().filter(is_meant).map(|record| record.name).collect())
}

/// Returns the name of the volume that a directory is.
pub(super) async fn volume_of(app: &App, path: &str) -> Result<String, Failure> {
    let cause = match &find(app, path).await?[..] {
        [one] => return Ok(one.clone()),
        [] => "no volume of the swarm has this directory",
        _ => "several nodes have a volume there",
    };
    Err(Failure::new(format!("copy {}: {cause}: use a name from skep volume ls --swarm", absolute(path)?)))
}

/// Runs a command. If it fails, adds the volumes that its first argument may stand for.
pub(super) async fn suggesting(
    app: &App,
    matches: &Matches,
    command: impl Future<Output = Result<u8, Failure>>,
) -> Result<u8, Failure> {
    let mut failure = match command.await {
        Ok(code) => return Ok(code),
        Err(failure) => failure.unless_interrupted()?,
    };
    // Without a swarm, there is nothing to suggest.
    let names = find(app, matches.arg(0)).await.unwrap_or_default();
    if !names.is_empty() {
        failure.message.push_str(&format!("\nIf you mean a directory, name its volume: {}", names.join(" or ")));
    }
    Err(failure)
}
