//! Copies the files of a volume into a new one of the same host. The new volume appears only with all of them.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use skep_archive::pass::TreeReceiver;
use skep_backup::Counters;
use skep_engine::Engine;
use skep_engine::error::{EngineError, Result, conflict, invalid};
use skep_engine::volumes::replaced::copy_tree;
use skep_engine_api::RestoreOrder;
use skep_types::MoveId;
use skep_types::host::Progress;
use tokio::sync::mpsc;

use super::restore::require_unused;
use super::{Outcome, find, run};

/// Fails if the copy could have files of different moments, or would replace others.
fn check(engine: &Engine, source: &str, volume: &str) -> Result<()> {
    require_unused(engine, "copy", source)?;
    engine.require_copyable(source)?;
    match engine.volumes.get(volume) {
        Ok(_) => Err(conflict(format!("copy volume {source}: {volume} exists: remove it, or choose another name"))),
        Err(_) => Ok(()),
    }
}

/// Begins the copy.
///
/// # Errors
/// 400 for an invalid name, 404 without the source, 409 if it is in use or the new volume exists.
pub(super) fn copy(engine: &Arc<Engine>, order: RestoreOrder) -> Result<mpsc::Receiver<Progress>> {
    let RestoreOrder { volume, source, directory, kept, target, .. } = order;
    if [&directory, &kept, &target.location].iter().any(|other| !other.is_empty()) {
        return Err(invalid("Source excludes Directory, Kept and Target"));
    }
    skep_engine::volumes::check_name(&volume)?;
    let from = find(engine, &source)?.mountpoint;
    check(engine, &source, &volume)?;
    let id = MoveId(u128::from_ne_bytes(skep_engine::random()?));
    let operation = format!("copy volume {source} to {volume}");
    let counters = Arc::new(Counters::default());
    let cancel = Arc::clone(&counters);
    let engine = Arc::clone(engine);
    let work = move || {
        let failed = |error: EngineError| io::Error::other(error.message);
        let to = TreeReceiver::new(engine.volumes.received(id, &volume));
        let copied = copy_tree(Path::new(&from), to, &|| cancel.is_cancelled.load(Ordering::Relaxed)).and_then(|size| {
            check(&engine, &source, &volume).and_then(|()| engine.volumes.install(id, &volume)).map_err(failed)?;
            Ok(Outcome { bytes: (size, size), warning: None })
        });
        engine.volumes.forget_received(id).map_err(failed).and(copied)
    };
    Ok(run(operation, "copying", counters, Arc::default(), work))
}
