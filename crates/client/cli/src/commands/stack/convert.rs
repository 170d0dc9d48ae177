//! `stack convert`: prints a Compose file for the definitions of another orchestrator. It needs no daemon.

use std::path::Path;

use skep_compose::marathon::{self, Remark};
use skep_compose::{FileReader, limits};

use super::source::Disk;
use crate::app::Failure;
use crate::grammar::{Arity, Command, Matches};
use crate::output::{print, warn};

pub(super) const COMMAND: Command = Command::new(
    "convert",
    "marathon FILE",
    "Convert definitions of Marathon or Chronos to a Compose file, and list the losses",
    Arity::Exactly(2),
    &[],
    |_, m| Box::pin(async move { convert(m) }),
)
.with_examples(&["stack convert marathon app.json", "stack convert marathon -"]);

fn convert(matches: &Matches) -> Result<u8, Failure> {
    let (format, file) = (matches.arg(0), matches.arg(1));
    if format != "marathon" {
        return Err(Failure::new(format!("unknown format {format:?}: use marathon, also for jobs of Chronos")));
    }
    let unreadable = |cause: &str| Failure::new(format!("open {file}: {cause}"));
    let bytes = Disk.read(Path::new(file), limits::FILE_BYTES).map_err(|cause| unreadable(&cause))?;
    let bytes = bytes.ok_or_else(|| unreadable("no such file or directory"))?;
    let line = |remark: &Remark| format!("{file}: {remark}");
    let result = marathon::convert(&bytes).map_err(|errors| errors.iter().map(line).collect::<Vec<_>>().join("\n"))?;
    print(&result.yaml)?;
    result.losses.iter().for_each(|loss| warn(&line(loss)));
    Ok(0)
}
