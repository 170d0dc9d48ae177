//! In-memory files and helper functions to load them.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde_json::Value;
use skep_compose::{FileErrors, FileReader, LoadOptions, Project, Stack, load};

/// File contents by absolute path. `-` is standard input.
#[derive(Default, Clone)]
pub(crate) struct Memory(pub(crate) BTreeMap<PathBuf, Vec<u8>>);

impl Memory {
    pub(crate) fn of(files: &[(&str, &str)]) -> Self {
        Self(files.iter().map(|(name, text)| (Path::new("/app").join(name), text.as_bytes().to_vec())).collect())
    }
}

impl FileReader for Memory {
    fn read(&self, path: &Path, limit: usize) -> Result<Option<Vec<u8>>, String> {
        let path = if path == Path::new("-") { Path::new("/app/-") } else { path };
        Ok(self.0.get(path).map(|b| b[..b.len().min(limit + 1)].to_vec()))
    }
}

pub(crate) fn options(files: &[&str]) -> LoadOptions {
    let environment = [("HOME", "/home/me"), ("TAG", "1.2"), ("EMPTY", "")];
    LoadOptions {
        files: files.iter().map(|f| (*f).to_owned()).collect(),
        directory: PathBuf::from("/app"),
        environment: environment.map(|(k, v)| (k.to_owned(), v.to_owned())).into(),
        dotenv: None,
        interpolate: true,
    }
}

pub(crate) fn project(files: &[(&str, &str)], named: &[&str]) -> Result<Project, FileErrors> {
    load(&options(named), &Memory::of(files))
}

/// Returns the stack `app`. `named` contains the files from the command line.
pub(crate) fn stack_of(files: &[(&str, &str)], named: &[&str]) -> Result<Stack, FileErrors> {
    let memory = Memory::of(files);
    load(&options(named), &memory)?.stack("app", &memory)
}

/// Returns the stack `app` from a single file.
pub(crate) fn stack(text: &str) -> Result<Stack, FileErrors> {
    stack_of(&[("a.yml", text)], &["a.yml"])
}

/// Returns the stack `app` from the output of `stack config`.
pub(crate) fn reloaded(printed: &str) -> Result<Stack, FileErrors> {
    stack(printed)
}

/// Returns the body of the service `web` with the given keys, indented by 4.
pub(crate) fn web(keys: &str) -> Value {
    let text = format!("services:\n  web:\n    image: i\n{keys}\n");
    let stack = stack(&text).unwrap_or_else(|e| panic!("{e}\n{text}"));
    let web = stack.services.iter().find(|s| s.key == "web").expect("the service web");
    web.body.clone()
}

/// Returns the container settings of the service `web`.
pub(crate) fn container(keys: &str) -> Value {
    web(keys)["TaskTemplate"]["ContainerSpec"].clone()
}

/// Returns the errors of a file. Empty if it is valid.
pub(crate) fn errors_of(text: &str) -> String {
    match stack(text) {
        Ok(_) => String::new(),
        Err(errors) => errors.to_string(),
    }
}
