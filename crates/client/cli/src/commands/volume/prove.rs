//! `volume prove`: the proof that follows each nightly backup, on request.

use skep_own_api::backups::BackupBody;

use super::backup::through_managers;
use crate::app::{App, Failure};
use crate::grammar::Matches;
use crate::output::human::escaped;
use crate::output::print;

pub(super) async fn prove(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let proofs = through_managers(app, matches.arg(0), "prove", &BackupBody::default()).await?.proofs;
    for (volume, proof) in &proofs {
        print(&format!("Proof of {volume}: {}\n", escaped(&proof.text)))?;
    }
    Ok(u8::from(!proofs.values().all(|proof| proof.has_passed)))
}
