//! Rejects calls for which a guarded function exists. Only one function each deletes foreign trees, opens files of containers,
//! works in the directories of passes and backups, and accepts WebSockets.

use super::strip::code_of;

/// A call that is replaced by a guarded function.
struct Guard {
    /// Text of the call, as it appears in the code.
    call: &'static str,
    /// Folders in which the rule applies.
    within: &'static [&'static str],
    /// Files that may use the call: the guarded function itself, and uses without foreign data, each with its reason.
    except: &'static [&'static str],
    /// Function to call instead.
    instead: &'static str,
}

/// All rules. Add a line here for each new guarded function.
const GUARDS: &[Guard] = &[
    Guard {
        call: "remove_dir_all(",
        within: &[
            "crates/images/archive/",
            "crates/images/build/",
            "crates/host/engine/",
            "crates/host/host-api/",
            "crates/images/image/",
            "crates/host/linux/",
            "crates/host/logdriver/",
            "crates/skep/",
            "crates/data/volume-data/",
        ],
        // Only tests.
        except: &["crates/host/logdriver/src/collectors.rs"],
        instead: "`skep_archive::remove_tree`, which deletes trees of any depth",
    },
    Guard {
        call: "openat2(",
        within: &[
            "crates/images/archive/",
            "crates/host/engine/",
            "crates/host/host-api/",
            "crates/images/image/",
            "crates/host/linux/",
            "crates/skep/",
            "crates/data/volume-data/",
        ],
        except: &[
            "crates/images/archive/src/root.rs",
            // Deletes inside open directories, and must not enter mounts.
            "crates/images/archive/src/remove.rs",
            // Looks into single layers, where a symlink hides what is below it.
            "crates/images/archive/src/changes.rs",
        ],
        instead: "`skep_archive::open_in`, which never leaves the root of a container",
    },
    Guard {
        call: "Archive::new(",
        within: &[
            "crates/images/archive/",
            "crates/images/build/",
            "crates/host/engine/",
            "crates/host/host-api/",
            "crates/images/image/",
            "crates/host/linux/",
            "crates/skep/",
            "crates/data/volume-data/",
        ],
        except: &[],
        instead: "`skep_archive::ArchiveReader`, which limits the names in memory",
    },
    Guard { call: "SEC_WEBSOCKET_ACCEPT", within: &["crates/"], except: &[], instead: ACCEPT },
    // The ways in which tungstenite accepts WebSockets.
    Guard { call: "handshake::server", within: &["crates/"], except: &[WEBSOCKET], instead: ACCEPT },
    Guard { call: "Role::Server", within: &["crates/server/"], except: &[WEBSOCKET], instead: ACCEPT },
    Guard { call: "tungstenite::accept", within: &["crates/"], except: &[], instead: ACCEPT },
    // The type with which axum accepts WebSockets.
    Guard { call: "WebSocketUpgrade", within: &["crates/"], except: &[], instead: ACCEPT },
];

/// Modules in which root works among files that other users or hosts can create.
const AMONG_FOREIGN_FILES: &[&str] =
    &["crates/images/archive/src/pass/", "crates/data/backup/", "crates/data/volume-data/src/backups/"];

/// Calls that follow symlinks in a path, or can be told to. `fs::` stands for all functions of `std::fs` and `tokio::fs`.
const FOLLOWING: &[&str] = &[
    "fs::",
    "File::open",
    "File::create",
    "File::options",
    "OpenOptions",
    "DirBuilder",
    "openat",
    "open_root",
    "open_in",
    "open_below",
    "chmod",
    "chmodat",
    "chown",
    "chownat",
    "rename",
    "unlink",
    "mkdir",
    "truncate",
    "setxattr",
    "set_permissions",
];

/// The only file that accepts WebSockets.
const WEBSOCKET: &str = "crates/server/api/src/server/websocket.rs";
const ACCEPT: &str =
    "`websocket::accept` or `messages::accept` of the crate `api`, which check the page that opens the WebSocket";

/// Returns findings about one file. `name` is its path relative to the workspace.
pub(super) fn check(name: &str, text: &str) -> Vec<String> {
    [check_with(GUARDS, name, text), check_links(name, text)].concat()
}

/// Returns the lines of a file with their numbers. Tests at its end are left out: they create and delete only their own data.
pub(super) fn shipped(code: &str) -> impl Iterator<Item = (usize, &str)> {
    (1..).zip(code.lines().take_while(|line| line.trim() != "#[cfg(test)]"))
}

/// Returns the paths in a line of code, such as `std::fs::File`, each with whether it is called as a function.
fn paths(line: &str) -> impl Iterator<Item = (&str, bool)> {
    let is_part = |c: char| c.is_alphanumeric() || matches!(c, '_' | ':' | '.');
    let line = if line.contains("fn ") { line.split_once('(').map_or("", |(_, rest)| rest) } else { line };
    line.split_inclusive(move |c| !is_part(c)).map(move |piece| (piece.trim_end_matches(|c| !is_part(c)), piece.ends_with('(')))
}

/// True if a path in the code is one of [`FOLLOWING`].
fn follows_links(path: &str, is_called: bool) -> bool {
    let last = path.rsplit("::").next().unwrap_or(path);
    FOLLOWING.iter().any(|call| match *call {
        "fs::" => {
            let is_function = last.starts_with(char::is_lowercase) && path.ends_with(&format!("fs::{last}"));
            is_function && (is_called || !path.starts_with("rustix"))
        }
        call if call.starts_with(char::is_uppercase) => path.contains(call),
        // Methods and associated functions with these names belong to other types.
        call => is_called && last == call && !path.contains(char::is_uppercase),
    })
}

/// Reports calls that could follow a symlink which another user or host has created.
fn check_links(name: &str, text: &str) -> Vec<String> {
    if is_test(name) || !AMONG_FOREIGN_FILES.iter().any(|dir| name.starts_with(dir)) {
        return Vec::new();
    }
    let mut findings = Vec::new();
    for (number, line) in shipped(&code_of(text)) {
        for (path, _) in paths(line).filter(|(path, is_called)| follows_links(path, *is_called)) {
            findings.push(format!("{name}:{number}: `{path}` can follow a symlink: use `skep_archive::Directory`"));
        }
    }
    findings
}

fn check_with(guards: &[Guard], name: &str, text: &str) -> Vec<String> {
    let applies = |guard: &&Guard| {
        guard.within.iter().any(|dir| name.starts_with(dir)) && !guard.except.contains(&name) && !is_test(name)
    };
    let guards: Vec<&Guard> = guards.iter().filter(applies).collect();
    if guards.is_empty() {
        return Vec::new();
    }
    let code = code_of(text);
    let mut findings = Vec::new();
    for (number, line) in shipped(&code) {
        for guard in guards.iter().filter(|guard| line.contains(guard.call)) {
            findings.push(format!("{name}:{number}: `{}` is not guarded: use {}", guard.call, guard.instead));
        }
    }
    findings
}

pub(super) fn is_test(name: &str) -> bool {
    name.contains("/tests/") || name.ends_with("/tests.rs")
}

#[cfg(test)]
mod tests {
    use super::{Guard, check_with};

    const GUARDS: &[Guard] = &[Guard {
        call: "remove_dir_all(",
        within: &["crates/host/engine/"],
        except: &["crates/host/engine/src/trees.rs"],
        instead: "`trees::delete`",
    }];

    #[test]
    fn websockets_are_accepted_in_one_place() {
        let text = "//! A.\nfn f(socket: WebSocketUpgrade) {}\nuse tungstenite::handshake::server::create_response;\n";
        assert_eq!(super::check("crates/server/api/src/own/shell.rs", text).len(), 2);
        assert_eq!(super::check(super::WEBSOCKET, text).len(), 1);
    }

    #[test]
    fn calls_that_follow_links_are_refused_in_passes_and_backups() {
        let count = |name: &str, line: &str| super::check(name, &format!("//! A.\n{line}\n")).len();
        let refused = [
            "std::fs::write(path, bytes)?;",
            "use std::fs::remove_file;",
            "let file = File::open(path)?;",
            "OpenOptions::new()",
            "chmodat(dir, name, mode, flags)?;",
            "fn f(path: &Path) { crate::root::open_root(path) }",
        ];
        for line in refused {
            for name in [
                "crates/images/archive/src/pass/a.rs",
                "crates/data/backup/src/a.rs",
                "crates/data/volume-data/src/backups/a.rs",
            ] {
                assert_eq!(count(name, line), 1, "{name}: {line}");
            }
            assert_eq!(
                count("crates/client/cli/src/a.rs", line) + count("crates/data/backup/src/tests/a.rs", line),
                0,
                "{line}"
            );
        }
        for line in
            ["use std::fs::File;", "Directory::open(path)?", "dir.rename(a, b)?;", "fn open(path: &Path) {", "fchmod(f, m)"]
        {
            assert_eq!(count("crates/data/backup/src/a.rs", line), 0, "{line}");
        }
    }

    #[test]
    fn replaced_call_is_reported_outside_of_tests_and_exceptions() {
        let text = "//! A.\nfn f() {\n    remove_dir_all(x);\n}\n#[cfg(test)]\nmod tests { fn g() { remove_dir_all(y); } }\n";
        assert_eq!(
            check_with(GUARDS, "crates/host/engine/src/a.rs", text),
            ["crates/host/engine/src/a.rs:3: `remove_dir_all(` is not guarded: use `trees::delete`"]
        );
        for name in ["crates/host/engine/src/trees.rs", "crates/host/engine/tests/a.rs", "crates/client/cli/src/a.rs"] {
            assert_eq!(check_with(GUARDS, name, text), Vec::<String>::new(), "{name}");
        }
    }
}
