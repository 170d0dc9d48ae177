//! `volume copy`: gives the files of a volume, or of a directory that is one, another name.

use skep_own_api::backups::BackupBody;
use skep_own_api::volumes::SwarmVolume;

use super::backup::{absolute, follow};
use super::place::{Place, Swarm};
use crate::app::{App, Failure};
use crate::grammar::Matches;
use crate::output::human::unsigned_size;
use crate::output::print;

/// Returns the name of the volume that a directory is.
async fn volume_of(app: &App, path: &str) -> Result<String, Failure> {
    let path = absolute(path)?;
    let path: std::path::PathBuf = std::path::Path::new(&path).components().collect();
    let mut records: Vec<SwarmVolume> = app.unversioned().get_as("/skep/v1/swarm-volumes").await?;
    records.retain(|record| record.directory.as_deref().is_some_and(|own| path == std::path::Path::new(own)));
    let cause = match &records[..] {
        [one] => return Ok(one.name.clone()),
        [] => "no volume of the swarm has this directory",
        _ => "several nodes have a volume there",
    };
    Err(Failure::new(format!("copy {}: {cause}: use a name from skep volume ls --swarm", path.display())))
}

pub(super) async fn run(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let [given, volume] = [0, 1].map(|position| matches.arg(position));
    let source = if given.starts_with(['.', '/']) { volume_of(app, given).await? } else { given.to_owned() };
    let swarm = Swarm::of(app).await?;
    if swarm.record(volume).await?.is_some() || swarm.anywhere(volume).await?.is_some() {
        return Err(Failure::new(format!("copy {given}: the volume {volume} exists: remove it, or choose another name")));
    }
    let record = swarm.record(&source).await?;
    let place = match (swarm.chosen(matches).await?, &record) {
        (Some(place), _) => place,
        (None, Some(record)) => swarm.holder(record).await?,
        (None, None) => swarm.anywhere(&source).await?.unwrap_or_else(|| Place::here(app)),
    };
    let body = BackupBody { volume: volume.to_owned(), source, ..BackupBody::default() };
    let (_, bytes) = follow(&place, "/skep/v1/backups/restore", &body, &format!("Copying {given}")).await?;
    print(&format!("{volume}{} has the files of {given}: {}.\n", place.on(), unsigned_size(bytes)))?;
    Ok(0)
}
