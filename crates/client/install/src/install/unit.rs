//! The systemd unit. A unit without Skep's first line belongs to the administrator and is not changed.

use std::fs;
use std::path::Path;

use skep_cli::app::Failure;

use super::files;

/// The installed unit.
pub(super) const UNIT: &str = "/etc/systemd/system/skep.service";
const TEXT: &str = include_str!("../../../../../packaging/skep.service");
/// Start of the line with the daemon's options.
const START: &str = "ExecStart=";
const DAEMON: &str = "/usr/local/bin/skep daemon";

/// First line of units that Skep has written.
fn mark() -> &'static str {
    TEXT.lines().next().unwrap_or_default()
}

/// True if Skep has written this unit.
pub(super) fn is_own(text: &str) -> bool {
    text.starts_with(mark())
}

/// Returns the daemon's options in a unit that Skep has written.
fn options(text: &str) -> Vec<String> {
    let line = text.lines().find_map(|line| line.strip_prefix(START)).unwrap_or_default();
    line.split_whitespace().skip(2).map(str::to_owned).collect()
}

/// Sets an option with a value. `hosts` may occur several times; other options replace an earlier value.
fn set(options: &mut Vec<String>, name: &str, value: &str) {
    if options.windows(2).any(|pair| pair == [name, value]) {
        return;
    }
    match options.iter().position(|option| option == name) {
        Some(at) if name != "--host" => {
            options.splice(at..(at + 2).min(options.len()), [name.to_owned(), value.to_owned()]).for_each(drop)
        }
        _ => options.extend([name.to_owned(), value.to_owned()]),
    }
}

/// Returns the text of the unit for a program, with options that are added to those of the existing unit.
fn text(program: &str, existing: &str, more: &[(&str, &str)]) -> String {
    let mut options = options(existing);
    for (name, value) in more {
        set(&mut options, name, value);
    }
    let command = [&[program.to_owned(), "daemon".to_owned()], &options[..]].concat().join(" ");
    TEXT.replace(DAEMON, &command)
}

/// Fails if the unit at `path` belongs to the administrator and lacks one of these options, because [`install`] could not add it.
pub(super) fn check(path: &Path, more: &[(&str, &str)]) -> Result<(), Failure> {
    let existing = fs::read_to_string(path).unwrap_or_default();
    if existing.is_empty() || is_own(&existing) {
        return Ok(());
    }
    let words: Vec<&str> =
        existing.split(|c: char| c.is_whitespace() || "=\"\\".contains(c)).filter(|word| !word.is_empty()).collect();
    let lacking = more.iter().filter(|(name, value)| !words.windows(2).any(|pair| pair == [*name, *value]));
    let lacking: Vec<String> = lacking.map(|(name, value)| format!("{name} {value}")).collect();
    if lacking.is_empty() {
        return Ok(());
    }
    let (path, options) = (path.display(), lacking.join(" "));
    Err(Failure::new(format!("{path} is not from Skep: add {options} to its command line, or delete it. Nothing was changed")))
}

/// Result of [`install`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum UnitOutcome {
    Unchanged,
    Written,
    /// The administrator's own unit stays.
    Foreign,
}

/// Writes the unit to `path`. Options of an existing unit are kept, unless `more` replaces them.
pub(super) fn install(path: &Path, program: &str, more: &[(&str, &str)]) -> Result<UnitOutcome, Failure> {
    let existing = fs::read_to_string(path).unwrap_or_default();
    if !existing.is_empty() && !is_own(&existing) {
        return Ok(UnitOutcome::Foreign);
    }
    let text = text(program, &existing, more);
    if text == existing {
        return Ok(UnitOutcome::Unchanged);
    }
    files::replace(path, 0o644, |new| fs::write(new, &text))?;
    Ok(UnitOutcome::Written)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unit_keeps_options_and_units_of_others() {
        assert!(TEXT.contains(&format!("{START}{DAEMON}\n")) && mark().starts_with("# "));
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("skep.service");
        let install = |more: &[(&str, &str)]| install(&path, "/usr/local/bin/skep", more).unwrap();
        let command = || options(&fs::read_to_string(&path).unwrap()).join(" ");
        assert_eq!((install(&[]), command()), (UnitOutcome::Written, String::new()));
        assert_eq!(fs::read_to_string(&path).unwrap(), TEXT);
        assert_eq!(install(&[]), UnitOutcome::Unchanged);
        assert_eq!(install(&[("--group", "a"), ("--host", "unix:///x")]), UnitOutcome::Written);
        assert_eq!(install(&[("--group", "b"), ("--host", "unix:///y")]), UnitOutcome::Written);
        assert_eq!(command(), "--group b --host unix:///x --host unix:///y");
        assert_eq!(install(&[]), UnitOutcome::Unchanged);
        fs::write(&path, "[Service]\nExecStart=/opt/skep daemon\n").unwrap();
        assert_eq!((install(&[("--group", "a")]), command()), (UnitOutcome::Foreign, String::new()));
        assert!(check(&path, &[("--group", "a")]).unwrap_err().message.contains("add --group a to its command line"));
        assert_eq!(check(&path, &[]), Ok(()));
        fs::write(&path, "[Service]\nExecStart=/opt/skep daemon \\\n  --group=a\n").unwrap();
        assert_eq!(check(&path, &[("--group", "a")]), Ok(()));
    }
}
