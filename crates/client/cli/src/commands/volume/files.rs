//! `volume files` and `volume restore --path`: single files in the backups of a volume.

use serde_json::{Value, json};
use skep_own_api::backups::{BackupBody, BackupFile};

use super::backup::{absolute, local_time, through_managers};
use super::place::Swarm;
use super::restore::{described, moment};
use crate::app::{App, Failure};
use crate::grammar::Matches;
use crate::output::human::unsigned_size;
use crate::output::list::{Column, List};
use crate::output::{print, warn};
use crate::terminal::require_consent;

const COLUMNS: &[Column] = &[("Name", "NAME"), ("Size", "SIZE"), ("Modified", "MODIFIED")];

async fn require_manager(app: &App) -> Result<(), Failure> {
    match Swarm::of(app).await?.is_manager() {
        true => Ok(()),
        false => {
            Err(Failure::new("only the managers of a swarm read single files: use one, or skep volume restore --to DIRECTORY"))
        }
    }
}

fn row(file: &BackupFile) -> Value {
    // Any user of the application may have chosen the name.
    let name = crate::output::human::escaped(&file.name);
    let (name, size) = if file.is_directory { (name + "/", "-".to_owned()) } else { (name, unsigned_size(file.size)) };
    json!({"Name": name, "Size": size, "Modified": local_time(&file.modified)})
}

pub(super) async fn ls(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let body =
        BackupBody { paths: vec![matches.arg(1).to_owned()], node: matches.text_or_empty("node").into(), ..moment(matches)? };
    require_manager(app).await?;
    let found = through_managers(app, matches.arg(0), "files", &body).await?;
    found.backups.iter().for_each(|backup| warn(&format!("The files of {}:", local_time(&backup.time))));
    List {
        table: "{{.Name}}\t{{.Size}}\t{{.Modified}}",
        quiet: "{{.Name}}",
        columns: COLUMNS,
        rows: found.files.iter().map(row).collect(),
    }
    .show(app.format(matches.text("format"), "", false), false)?;
    if let omitted @ 1.. = found.omitted {
        warn(&format!("{omitted} further entries are not shown. Name one to see it."));
    }
    Ok(0)
}

pub(super) async fn restore(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let (volume, to) = (matches.arg(0), matches.text_or_empty("to"));
    if let Some(flag) = ["alone", "repin", "kept"].iter().find(|flag| matches.given(flag)) {
        return Err(Failure::new(format!("--{flag} has no effect with --path")));
    }
    if volume.is_empty() {
        return Err(Failure::new("name a volume"));
    }
    let mut body = BackupBody { paths: matches.list("path").to_vec(), ..moment(matches)? };
    require_manager(app).await?;
    let paths = body.paths.join(", ");
    body.node = matches.text("node").unwrap_or(if to.is_empty() { "" } else { "self" }).into();
    if to.is_empty() {
        require_consent(matches.on("yes"), &format!("This writes {paths} into {volume}, while its services keep running."))?;
    } else {
        body.directory = absolute(to)?;
    }
    let done = through_managers(app, volume, "paths", &body).await?;
    let place = if to.is_empty() { volume } else { to };
    print(&format!("Restored {paths} into {place} on {}: {}.\n", done.hostname, described(&done))).map(|()| 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_cannot_control_the_terminal() {
        let file = BackupFile { name: "ä\n\u{1b}[2J".to_owned(), is_directory: true, ..BackupFile::default() };
        assert_eq!(row(&file)["Name"], "ä\\n\\u{1b}[2J/");
    }
}
