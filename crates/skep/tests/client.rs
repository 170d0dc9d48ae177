//! The program on macOS and Windows, as far as it works without a daemon. On Linux, the end-to-end tests cover this.

#![cfg(not(target_os = "linux"))]

use std::path::Path;
use std::process::Command;

/// Runs the program in a directory, which is also the home directory. Returns whether it has succeeded, and its output.
fn skep(directory: &Path, line: &str) -> (bool, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_skep"));
    command.args(line.split(' ')).current_dir(directory);
    for variable in ["HOME", "DOCKER_CONFIG", "DOCKER_CONTEXT", "DOCKER_HOST"] {
        command.env_remove(variable);
    }
    let output = command.env(if cfg!(windows) { "USERPROFILE" } else { "HOME" }, directory).output().expect("the program runs");
    (output.status.success(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

fn ok(directory: &Path, line: &str) -> String {
    let (has_succeeded, output) = skep(directory, line);
    assert!(has_succeeded, "{line}: {output}");
    output
}

fn fails(directory: &Path, line: &str, expected: &str) {
    let (has_succeeded, output) = skep(directory, line);
    assert!(!has_succeeded && output.contains(expected), "{line}: {output}");
}

#[test]
fn commands_of_the_daemon_say_that_they_need_linux() {
    let dir = tempfile::tempdir().unwrap();
    for line in ["daemon --debug", "playground up", "demo-image", "install", "uninstall --force", "import docker --plan"] {
        fails(dir.path(), line, "needs Linux");
    }
}

#[test]
fn missing_daemon_names_the_next_step() {
    let dir = tempfile::tempdir().unwrap();
    let address = if cfg!(windows) { "npipe:////./pipe/skep-absent" } else { "unix://absent.sock" };
    fails(dir.path(), &format!("--host {address} ps"), "set up servers with `skep host add`");
}

#[test]
fn contexts_are_stored_in_the_home_directory() {
    let dir = tempfile::tempdir().unwrap();
    for name in ["one", "two"] {
        ok(dir.path(), &format!("context create {name} --docker host=ssh://root@{name}.test"));
        ok(dir.path(), &format!("context use {name}"));
        assert_eq!(ok(dir.path(), "context show").trim(), name);
    }
    assert!(dir.path().join(".docker/config.json").exists());
}

#[test]
fn compose_file_with_crlf_keeps_the_paths_of_nodes() {
    let dir = tempfile::tempdir().unwrap();
    let file = "services:\n  web:\n    image: web:${TAG}\n    env_file: web.env\n    volumes: ['/var/run/docker.sock:/s', 'c:/data:ro']\n\
                volumes: {c: {}}\n";
    for (name, text) in [("compose.yaml", file), (".env", "TAG=7\n"), ("web.env", "A=b\n")] {
        std::fs::write(dir.path().join(name), text.replace('\n', "\r\n")).unwrap();
    }
    let config = ok(dir.path(), "stack config -c compose.yaml");
    for line in ["image: web:7\n", "A: b\n", "source: /var/run/docker.sock\n", "source: c\n"] {
        assert!(config.contains(line), "{line}{config}");
    }
}

#[cfg(windows)]
#[test]
fn sources_of_mounts_may_have_drives_and_backslashes() {
    let dir = tempfile::tempdir().unwrap();
    let file = r"services: {web: {image: web, volumes: ['D:\a\..\b:/b:ro', 'D:/c/d:/d', '.\e\f:/f', '~\g:/g']}}";
    std::fs::write(dir.path().join("compose.yaml"), file).unwrap();
    let config = ok(dir.path(), "stack config -c compose.yaml").replace(r"\\", r"\");
    let name = dir.path().file_name().unwrap().display();
    for source in [r"D:\b", r"D:\c\d", &format!(r"{name}\e\f"), &format!(r"{name}\g")] {
        assert!(config.contains(source), "{source}\n{config}");
    }
}
