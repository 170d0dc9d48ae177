//! Checks the size of the web page and its number of packages: the page must open immediately.

use std::io::Write;
use std::path::Path;

use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::Value;

/// Files that load together, and their limit in bytes with gzip.
const BUDGETS: [(&str, &[&str], usize); 3] = [
    ("first view", &["index.html", "app.js", "app.css", "icon.svg"], 60_000),
    ("charts", &["charts.js"], 25_000),
    ("terminal", &["terminal.html", "terminal.js", "terminal.css"], 90_000),
];
/// Max direct dependencies of the page.
const MAX_PACKAGES: usize = 7;

/// Returns findings about the built page and its packages.
pub(super) fn check(root: &Path) -> Result<Vec<String>, String> {
    let read = |path: &Path| std::fs::read(path).map_err(|e| format!("read {}: {e}", path.display()));
    let mut findings = Vec::new();
    let mut sizes = Vec::new();
    for (name, files, limit) in BUDGETS {
        let mut size = 0;
        for file in files {
            size += compressed(&read(&root.join("crates/server/ui/dist").join(file))?)?;
        }
        sizes.push(format!("{name} {:.1} kB", size as f64 / 1000.0));
        if size > limit {
            findings.push(format!("crates/server/ui/dist: {name} has {size} bytes with gzip, max {limit}"));
        }
    }
    println!("web page: {}", sizes.join(", "));
    let manifest: Value = serde_json::from_slice(&read(&root.join("crates/server/ui/web/package.json"))?)
        .map_err(|e| format!("read crates/server/ui/web/package.json: {e}"))?;
    let packages =
        ["dependencies", "devDependencies"].iter().filter_map(|key| manifest[key].as_object()).map(|o| o.len()).sum();
    findings.extend(too_many(packages));
    Ok(findings)
}

fn too_many(packages: usize) -> Option<String> {
    (packages > MAX_PACKAGES).then(|| format!("crates/server/ui/web/package.json: {packages} packages, max {MAX_PACKAGES}"))
}

fn compressed(data: &[u8]) -> Result<usize, String> {
    let mut gzip = GzEncoder::new(Vec::new(), Compression::best());
    gzip.write_all(data).and_then(|()| gzip.finish()).map(|bytes| bytes.len()).map_err(|e| format!("compress: {e}"))
}
