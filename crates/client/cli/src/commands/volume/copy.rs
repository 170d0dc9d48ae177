//! `volume copy`: gives the files of a volume, or of a directory that is one, another name.

use skep_own_api::backups::BackupBody;

use super::backup::follow;
use super::directories::volume_of;
use super::place::{Place, Swarm};
use crate::app::{App, Failure};
use crate::grammar::Matches;
use crate::output::human::unsigned_size;
use crate::output::print;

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
