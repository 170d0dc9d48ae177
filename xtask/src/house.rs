//! Checks the code's layout against ARCHITECTURE.md: dependencies between crates, inherited lints, and the form and
//! prose of each file. Also checks the documentation: generated tables, links and names of modules.

mod builds;
mod edges;
mod guards;
mod labels;
mod levels;
mod links;
mod manifest;
mod page;
mod prose;
mod source;
mod strip;
mod wording;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

pub(crate) use self::links::anchor_of;
use crate::workspace::{Workspace, read};
use crate::{mutants, tables};

/// Runs all checks and prints each finding.
pub(crate) fn run() -> Result<ExitCode, String> {
    let workspace = Workspace::read()?;
    let crates = edges::crates(&workspace.packages);
    let mut findings = edges::check(&crates);
    findings.extend(manifest::check(&workspace)?);
    findings.extend(mutants::check(&workspace)?);
    findings.extend(page::check(&workspace.root)?);
    findings.extend(tables::check(&workspace.root)?);
    findings.extend(links::check(&workspace.root)?);
    findings.extend(levels::check(&workspace.root)?);
    let files = rust_files(&workspace.root)?;
    let literals = labels::literals(&workspace.root)?;
    let name = |file: &Path| file.strip_prefix(&workspace.root).unwrap_or(file).to_string_lossy().into_owned();
    let sources = files.iter().map(|file| Ok((name(file), read(file)?))).collect::<Result<Vec<_>, String>>()?;
    findings.extend(builds::check(&workspace, &sources));
    findings.extend(levels::undeclared(&sources));
    let mut lengths = Vec::new();
    for (name, text) in &sources {
        findings.extend(source::check(name, text));
        findings.extend(guards::check(name, text));
        findings.extend(wording::check(name, text));
        findings.extend(prose::check(name, text));
        findings.extend(labels::check(&literals, name, text));
        findings.extend(levels::check_source(name, text));
        lengths.push(text.lines().count());
    }
    lengths.sort_unstable();
    let median = lengths.get(lengths.len() / 2).copied().unwrap_or(0);
    let longest = lengths.last().copied().unwrap_or(0);
    println!(
        "{} crates, {} files, {} lines; median {median}, longest {longest}",
        crates.len(),
        files.len(),
        lengths.iter().sum::<usize>()
    );
    for finding in &findings {
        println!("{finding}");
    }
    if findings.is_empty() {
        println!("no findings");
        return Ok(ExitCode::SUCCESS);
    }
    println!("{} findings", findings.len());
    Ok(ExitCode::FAILURE)
}

/// Lists all Rust sources of the workspace in a stable order.
fn rust_files(root: &Path) -> Result<Vec<PathBuf>, String> {
    let mut found = Vec::new();
    let mut dirs = vec![root.join("crates"), root.join("patches"), root.join("xtask")];
    while let Some(dir) = dirs.pop() {
        let fail = |e: std::io::Error| format!("list {}: {e}", dir.display());
        for entry in std::fs::read_dir(&dir).map_err(fail)? {
            let entry = entry.map_err(fail)?;
            let path = entry.path();
            if entry.file_type().map_err(fail)?.is_dir() {
                // Building a crate alone can leave a target folder inside it.
                if entry.file_name() != "target" {
                    dirs.push(path);
                }
            } else if path.extension().is_some_and(|e| e == "rs") {
                found.push(path);
            }
        }
    }
    found.sort();
    Ok(found)
}
