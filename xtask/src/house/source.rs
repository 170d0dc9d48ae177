//! Checks rules that apply to every source file.

use super::strip::code_of;

/// Maximum length of a file.
const MAX_LINES: usize = 600;

/// Returns findings about one file. `name` is its path relative to the workspace.
pub(super) fn check(name: &str, text: &str) -> Vec<String> {
    let mut findings = Vec::new();
    let lines = text.lines().count();
    if lines > MAX_LINES {
        findings.push(format!("{name}: {lines} lines, the maximum is {MAX_LINES}: split the file by responsibility"));
    }
    if !text.starts_with("//!") {
        findings.push(format!("{name}:1: must begin with `//!` and a sentence about its purpose"));
    }
    if let Some(module) = name.strip_suffix("/mod.rs").filter(|_| name.contains("/src/")) {
        findings.push(format!("{name}: a module with a directory has its file beside it: rename it to {module}.rs"));
    }
    if !name.starts_with("crates/host/linux/") {
        for (number, line) in (1..).zip(code_of(text).lines()) {
            if words(line).any(|w| w == "unsafe") {
                findings.push(format!("{name}:{number}: `unsafe` outside crates/host/linux"));
            }
            if line.contains("allow(unsafe_code") || line.contains("expect(unsafe_code") {
                findings.push(format!("{name}:{number}: allows `unsafe` outside crates/host/linux"));
            }
        }
    }
    findings
}

/// Splits code into identifiers.
pub(super) fn words(line: &str) -> impl Iterator<Item = &str> {
    line.split(|c: char| !(c.is_alphanumeric() || c == '_'))
}

#[cfg(test)]
mod tests {
    use super::check;

    #[test]
    fn unsafe_in_comments_and_strings_is_allowed() {
        let text = "//! Says `unsafe`.\n#![forbid(unsafe_code)]\n// unsafe\nconst A: &str = \"unsafe { }\";\n";
        assert_eq!(check("crates/server/api/src/lib.rs", text), Vec::<String>::new());
    }

    #[test]
    fn unsafe_is_reported_except_in_linux() {
        let text = "//! A.\nfn f() {\n    unsafe { g() }\n}\n";
        assert_eq!(
            check("crates/server/api/src/a.rs", text),
            ["crates/server/api/src/a.rs:3: `unsafe` outside crates/host/linux"]
        );
        assert_eq!(check("crates/host/linux/src/a.rs", text), Vec::<String>::new());
        assert_eq!(check("crates/server/api/src/a.rs", "//! A.\n#[allow(unsafe_code)]\n").len(), 1);
    }

    #[test]
    fn missing_purpose_line_and_excess_length_are_reported() {
        assert!(check("xtask/src/a.rs", "use std::io;\n")[0].contains("`//!`"));
        let long = format!("//! A.\n{}", "\n".repeat(600));
        assert!(check("xtask/src/a.rs", &long)[0].contains("601 lines"));
    }
}
