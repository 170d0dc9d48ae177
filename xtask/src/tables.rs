//! `cargo xtask tables`: writes the tables of options and the routes of the API in the documentation. `cargo xtask house` reports
//! outdated ones.
//!
//! The options come from the source files that define them. These files contain only data, so they are compiled into this program
//! instead of the crates that they belong to. The last column of a table, *Notes*, is written by hand and kept.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::ExitCode;

use crate::workspace::{Workspace, read};

mod api;
#[path = "../../crates/client/cli/src/commands/container/flags.rs"]
#[allow(dead_code, reason = "the program uses all of it")]
mod container;
#[path = "../../crates/skep/src/daemon/config/table.rs"]
#[allow(dead_code, reason = "the daemon uses all of it")]
mod daemon;
#[path = "../../crates/client/cli/src/grammar/flags.rs"]
#[allow(dead_code, unreachable_pub, reason = "the program uses all of it")]
mod flags;
#[path = "../../crates/client/install/src/install/flags.rs"]
#[allow(dead_code, reason = "the program uses all of it")]
mod install;
#[path = "../../crates/base/options/src/table.rs"]
#[allow(dead_code, unreachable_pub, reason = "the program uses all of it")]
mod labels;

use daemon::{ConfigOption, Effect, SETTINGS, SHORT};
use flags::Flag;

/// Part of the usage of `cargo xtask`.
pub(crate) const USAGE: &str =
    "  tables                 write the tables of options and routes in the documentation, and keep their notes\n";

/// Max width of generated lines outside of tables.
const WIDTH: usize = 130;

/// A generated part of a page.
struct Part {
    page: &'static str,
    /// Name in the comments around the part.
    name: &'static str,
    /// Returns the current text. The arguments are the root of the workspace, and the old text, whose notes are kept.
    write: fn(&Path, &str) -> Result<String, String>,
}

const PARTS: [Part; 7] = [
    Part { page: "docs/reference/containers.md", name: "container options", write: |_, old| container_options(old) },
    Part { page: "docs/reference/daemon.md", name: "daemon options", write: |_, old| Ok(daemon_options(old)) },
    Part { page: "docs/reference/install.md", name: "install options", write: |_, old| Ok(install_options(old)) },
    Part { page: "docs/reference/install.md", name: "reloaded keys", write: |_, _| Ok(reloaded_keys()) },
    Part { page: "docs/reference/from-docker.md", name: "other keys", write: |_, _| Ok(other_keys()) },
    Part { page: "docs/reference/labels.md", name: "labels", write: |_, _| Ok(label_rows()) },
    Part { page: "docs/reference/api.md", name: "routes", write: |root, _| api::routes(root) },
];

/// Writes all parts.
///
/// # Errors
/// If a page cannot be read or written, lacks the comments around a part, or names an option that does not exist, or if a
/// route lacks its description.
pub(crate) fn run() -> Result<ExitCode, String> {
    let root = Workspace::read()?.root;
    for part in &PARTS {
        let path = root.join(part.page);
        let old = read(&path)?;
        let new = part.renewed(&root, &old)?;
        if new != old {
            std::fs::write(&path, new).map_err(|e| format!("write {}: {e}", path.display()))?;
            println!("{}: updated {}", part.page, part.name);
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns a finding for each part that differs from the source.
pub(crate) fn check(root: &Path) -> Result<Vec<String>, String> {
    let mut findings = Vec::new();
    for part in &PARTS {
        match read(&root.join(part.page)).and_then(|old| Ok(part.renewed(root, &old)? == old)) {
            Ok(true) => {}
            Ok(false) => findings.push(format!("{}: {} are outdated: run `cargo xtask tables`", part.page, part.name)),
            Err(e) => findings.push(e),
        }
    }
    Ok(findings)
}

impl Part {
    /// Returns the page with the current text of this part.
    fn renewed(&self, root: &Path, page: &str) -> Result<String, String> {
        let begin = format!("<!-- {}: written by `cargo xtask tables` -->\n", self.name);
        let end = format!("<!-- end of {} -->", self.name);
        let split = page.split_once(&begin).and_then(|(before, rest)| Some((before, rest.split_once(&end)?)));
        let (before, (old, after)) = split.ok_or_else(|| format!("{}: {} or {end} is missing", self.page, begin.trim_end()))?;
        let new = (self.write)(root, old).map_err(|e| format!("{}: {e}", self.page))?;
        Ok(format!("{before}{begin}{new}{end}{after}"))
    }
}

fn label_rows() -> String {
    let rows =
        labels::LABELS.iter().map(|label| [format!("`{}`", label.name), label.default.to_owned(), label.help.to_owned()]);
    table("", ["Label", "Default", "Effect"], rows)
}

/// Returns the cells of a row. Only the last one may contain the separator.
fn cells(row: &str, columns: usize) -> Vec<&str> {
    let row = row.strip_prefix('|').and_then(|row| row.strip_suffix('|')).unwrap_or_default();
    row.splitn(columns, '|').map(str::trim).collect()
}

/// Returns a table. Its last column contains the notes that the old table has in the row with the same first cell.
fn table<const N: usize>(old: &str, header: [&str; N], rows: impl Iterator<Item = [String; N]>) -> String {
    let notes: BTreeMap<&str, &str> = old
        .lines()
        .map(|line| cells(line, N))
        .filter_map(|cells| if cells.len() == N { Some((*cells.first()?, *cells.last()?)) } else { None })
        .collect();
    let mut out = format!("| {} |\n|{}\n", header.join(" | "), "---|".repeat(N));
    for mut row in rows {
        if let (Some(note), Some(last)) = (notes.get(row[0].as_str()), row.last_mut()) {
            (*note).clone_into(last);
        }
        out += &format!("| {} |\n", row.join(" | "));
    }
    out
}

fn code(text: &str) -> String {
    if text.is_empty() { String::new() } else { format!("`{text}`") }
}

/// Lists names in lines of limited width.
fn list(names: impl Iterator<Item = String>) -> String {
    let mut lines = vec![String::new()];
    for name in names {
        match lines.last_mut() {
            Some(line) if line.is_empty() => *line = name,
            Some(line) if line.chars().count() + name.chars().count() + 3 <= WIDTH => *line += &format!(", {name}"),
            Some(line) => {
                line.push(',');
                lines.push(name);
            }
            None => {}
        }
    }
    lines.join("\n") + "\n"
}

/// Flags and keys that take effect.
fn daemon_options(old: &str) -> String {
    // A key without a flag can be another spelling of a flag's key.
    let is_alias = |s: &ConfigOption| s.flag.is_empty() && SETTINGS.iter().any(|other| other.flag == s.key);
    let rows = SETTINGS.iter().filter(|s| s.effect == Effect::Works && !is_alias(s)).map(|s| {
        let letter = SHORT.iter().find(|(_, flag)| *flag == s.flag);
        let letter = letter.map_or_else(String::new, |(letter, _)| format!(", `-{letter}`"));
        let flag = if s.flag.is_empty() { format!("key {}", code(s.key)) } else { format!("`--{}`{letter}", s.flag) };
        let key = if s.key == s.flag { "same".to_owned() } else { code(s.key) };
        [flag, key, code(s.default), s.help.to_owned(), String::new()]
    });
    table(old, ["Flag", "Key", "Default", "Meaning", "Notes"], rows)
}

/// Keys of dockerd that have no effect, or keep the daemon from starting.
fn other_keys() -> String {
    let mut keys: Vec<&ConfigOption> = SETTINGS.iter().filter(|s| !s.key.is_empty()).collect();
    keys.sort_by_key(|s| s.key);
    let rows = keys.into_iter().filter_map(|s| {
        let (effect, why) = match s.effect {
            Effect::Works => return None,
            Effect::Needless(why) => ("no effect", why),
            Effect::Unbuilt(hint) | Effect::Removed(hint) => ("refuses to start", hint),
        };
        Some([code(s.key), effect.to_owned(), why.to_owned()])
    });
    table("", ["Key", "Skep", "Reason, or what to use instead"], rows)
}

/// Keys that `systemctl reload` applies.
fn reloaded_keys() -> String {
    let keys = SETTINGS.iter().filter(|s| s.effect == Effect::Works && !s.key.is_empty() && !daemon::is_fixed(s.id()));
    let mut keys: Vec<&str> = keys.map(|s| s.key).collect();
    keys.sort_unstable();
    list(keys.into_iter().map(code))
}

fn install_options(old: &str) -> String {
    let rows = flags::of(&[install::INSTALL]).into_iter().map(|flag: Flag| {
        let value = if flag.placeholder.is_empty() { "" } else { " VALUE" };
        [format!("`--{}{value}`", flag.name), flag.description.to_owned(), String::new()]
    });
    table(old, ["Option", "Effect", "Notes"], rows)
}

/// Options of `run` and `create`: those without a row in the table, and the table itself, which is written by hand.
fn container_options(old: &str) -> Result<String, String> {
    let known = flags::of(&[container::CREATE, container::RUN]);
    let rows: Vec<&str> = old.lines().filter(|line| line.starts_with("| `--")).collect();
    let first = rows.iter().filter_map(|row| cells(row, 3).first().copied());
    let named: Vec<&str> = first
        .flat_map(|cell| cell.split('`').skip(1).step_by(2))
        .filter_map(|n| n.split(' ').next()?.strip_prefix("--"))
        .collect();
    if let Some(name) = named.iter().find(|name| !known.iter().any(|flag| flag.name == **name)) {
        return Err(format!("--{name} is not an option of `skep run`"));
    }
    let others = known.iter().filter(|flag| !named.contains(&flag.name)).map(|flag| format!("`--{}`", flag.name));
    let table = old.find("| Option |").map_or("", |at| &old[at..]);
    Ok(format!("{}\n{table}", list(others)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notes_survive_and_outdated_rows_go() {
        let old = "| Flag | Notes |\n|---|---|\n| `--a` | a note with a | in it |\n| `--gone` | x |\n";
        let new = table(old, ["Flag", "Notes"], ["`--a`", "`--b`"].into_iter().map(|flag| [flag.to_owned(), String::new()]));
        assert_eq!(new, "| Flag | Notes |\n|---|---|\n| `--a` | a note with a | in it |\n| `--b` |  |\n");
    }

    #[test]
    fn options_with_a_row_are_not_listed() {
        let new = container_options("| Option | Works |\n|---|---|\n| `--storage-opt` | no |\n").expect("known options");
        assert!(new.contains("`--cpus`") && new.matches("--storage-opt").count() == 1, "{new}");
        assert_eq!(container_options(&new).as_deref(), Ok(new.as_str()));
        assert!(container_options("| `--nonsense` | no |\n").is_err_and(|e| e.contains("--nonsense")));
    }

    #[test]
    fn pages_without_the_comments_are_reported() {
        let part = &PARTS[0];
        assert!(part.renewed(Path::new(""), "# Page\n").is_err_and(|e| e.contains("is missing")));
        let page = format!("a\n<!-- {0}: written by `cargo xtask tables` -->\n<!-- end of {0} -->\nb\n", part.name);
        let new = part.renewed(Path::new(""), &page).expect("renewed");
        assert!(new.starts_with("a\n<!--") && new.ends_with("-->\nb\n") && new.contains("`--cpus`"), "{new}");
    }
}
