//! Compares the loader with Docker Compose. `docker compose config` resolves merges, includes, variables and short forms, so its output
//! must give the same stack as the files themselves.

#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "the loader is pure, but Compose needs real files")]

mod projects;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};
use skep_compose::{FileReader, LoadOptions, load_as_compose};

/// Max differences to print.
const SHOWN: usize = 12;

struct Disk;

impl FileReader for Disk {
    fn read(&self, path: &Path, _: usize) -> Result<Option<Vec<u8>>, String> {
        // Public files come without their secrets.
        Ok(std::fs::read(path).ok().or_else(|| path.extension().is_some_and(|end| end == "txt").then(|| b"secret".to_vec())))
    }
}

/// Collects the scalars of a value by their path.
fn flatten(path: &str, value: &Value, all: &mut BTreeMap<String, Value>) {
    match value {
        Value::Object(fields) => fields.iter().for_each(|(key, value)| flatten(&format!("{path}.{key}"), value, all)),
        Value::Array(items) if ["Env", "Hosts", "Mounts", "Secrets"].iter().any(|list| path.ends_with(list)) => {
            // Compose spells the same paths and defaults in another way.
            let plain = |item: &Value| item.to_string().replace("/run/secrets/", "").replace("/\"", "\"");
            all.extend(items.iter().map(|item| (format!("{path} {}", plain(item)), json!(true))));
        }
        other => drop(all.insert(path.to_owned(), other.clone())),
    }
}

/// Returns everything that `skep up` would build and deploy.
fn deployed(directory: &Path, files: &[&str]) -> Result<BTreeMap<String, Value>, String> {
    let options = LoadOptions {
        files: files.iter().map(|file| (*file).to_owned()).collect(),
        directory: directory.to_owned(),
        environment: projects::ENVIRONMENT.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
        dotenv: std::fs::read(directory.join(".env")).ok().map(|bytes| (".env".to_owned(), bytes)),
        interpolate: true,
    };
    let mut project = load_as_compose(&options, &Disk).map_err(|e| e.to_string())?;
    project.adapt("app").map_err(|e| e.to_string())?;
    let mut all = BTreeMap::new();
    for build in project.take_builds("app", directory).map_err(|e| e.to_string())? {
        let options = build.options.join(" ").replace(&format!(" --file {}/Dockerfile", build.context), "");
        all.insert(format!("build of {}", build.service), json!([build.context, options]));
    }
    let stack = project.stack("app", &Disk).map_err(|e| e.to_string())?;
    for service in &stack.services {
        flatten(&service.key, &service.body, &mut all);
        for one in &service.dependencies {
            all.insert(
                format!("{} after {}", service.key, one.service),
                json!(format!("{:?} {}", one.condition, one.restarts)),
            );
        }
    }
    stack.networks.iter().for_each(|network| flatten(&network.key, &network.body, &mut all));
    Ok(all)
}

/// The result for one project.
enum Comparison {
    Equal,
    /// Compose refuses it.
    Invalid,
    Different(String),
}

fn compare(directory: &Path, files: &[&str]) -> Comparison {
    let mut compose = Command::new(std::env::var_os("SKEP_COMPOSE").expect("SKEP_COMPOSE names the program docker-compose"));
    compose.env_clear().envs(projects::ENVIRONMENT).current_dir(directory);
    compose.args(files.iter().flat_map(|file| ["-f", file])).args(["-p", "app", "config"]);
    let output = compose.output().expect("Compose runs");
    if !output.status.success() {
        return Comparison::Invalid;
    }
    std::fs::write(directory.join("resolved.yaml"), output.stdout).expect("written");
    match (deployed(directory, files), deployed(directory, &["resolved.yaml"])) {
        (Ok(own), Ok(expected)) => match own.keys().chain(expected.keys()).find(|key| own.get(*key) != expected.get(*key)) {
            Some(key) => Comparison::Different(format!("{key}: {:?}, in Compose {:?}", own.get(key), expected.get(key))),
            None => Comparison::Equal,
        },
        (Err(error), _) | (_, Err(error)) => Comparison::Different(format!("refused: {error}")),
    }
}

/// Compares projects, each given by the names and contents of its files. Those that differ stay on the disk.
fn compare_all(name: &str, projects: impl Iterator<Item = Vec<(&'static str, String)>>) {
    let mut differences = Vec::new();
    let mut equal = 0;
    let mut invalid = 0;
    for (number, files) in projects.enumerate() {
        let directory = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(format!("oracle/{name}-{number}"));
        std::fs::create_dir_all(directory.join("sub")).expect("created");
        files.iter().for_each(|(name, text)| std::fs::write(directory.join(name), text).expect("written"));
        let named: Vec<&str> = files.iter().map(|(name, _)| *name).filter(|name| name.starts_with("compose")).collect();
        match compare(&directory, &named) {
            Comparison::Equal => equal += 1,
            Comparison::Invalid => invalid += 1,
            Comparison::Different(text) => {
                differences.push(format!("{}: {text}", directory.display()));
                continue;
            }
        }
        std::fs::remove_dir_all(directory).expect("removed");
    }
    println!("{equal} are equal, {} differ, and Compose refuses {invalid}", differences.len());
    assert!(differences.is_empty(), "{}", differences[..differences.len().min(SHOWN)].join("\n"));
    assert!(equal > 4 * invalid, "too few projects are valid");
}

mod long {
    use super::*;

    #[test]
    fn generated_projects_load_as_in_compose() {
        let count = std::env::var("SKEP_PROJECTS").map_or(2000, |count| count.parse().expect("a number"));
        compare_all("generated", (0..count).map(projects::generate));
    }

    /// `SKEP_COMPOSE_FILES` names another directory.
    #[test]
    fn written_files_load_as_in_compose() {
        let directory = std::env::var("SKEP_COMPOSE_FILES").unwrap_or_else(|_| "tests/data".to_owned());
        let mut paths: Vec<PathBuf> =
            std::fs::read_dir(directory).expect("listed").map(|one| one.expect("read").path()).collect();
        paths.retain(|path| path.extension().is_some_and(|end| end == "yml" || end == "yaml"));
        paths.sort();
        compare_all("written", paths.iter().map(|path| vec![("compose.yaml", std::fs::read_to_string(path).expect("read"))]));
    }
}
