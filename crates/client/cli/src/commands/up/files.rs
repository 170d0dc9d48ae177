//! Finds the Compose files, their variables and the name of the stack, as Docker Compose does.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use skep_compose::{ComposeWarning, FileReader, Project, load_as_compose, with_variables};

use super::branch::Branch;
use super::preview;
use crate::app::Failure;
use crate::commands::stack::source::{self, Disk};
use crate::grammar::Matches;
use crate::output::warn;
use crate::platform;

/// Options that select the files and the stack.
pub(super) const FLAGS: &str = "
    --env-file strings* File with variables, instead of .env
    -f --file strings* Path to a Compose file (default: compose.yaml here or in a parent directory)
    --profile strings* Profile to enable
    -p --project-name string Name of the stack";
/// Names of the main file, in order of preference.
const NAMES: [&str; 4] = ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"];
/// Names of the file that extends it.
const OVERRIDES: [&str; 4] =
    ["compose.override.yml", "compose.override.yaml", "docker-compose.override.yml", "docker-compose.override.yaml"];
const PROJECT_NAME: &str = "COMPOSE_PROJECT_NAME";
const PROFILES: &str = "COMPOSE_PROFILES";

type Variables = BTreeMap<String, String>;

/// The loaded files.
pub(super) struct ProjectFiles {
    pub(super) project: Project,
    /// Directory in which relative paths start.
    pub(super) directory: PathBuf,
    /// Name of the stack.
    pub(super) name: String,
    /// Name that the stack would have without `COMPOSE_PROJECT_NAME`, if that variable has chosen another one.
    pub(super) former_name: Option<String>,
    /// Name that the stack would have without the argument and `--project-name`.
    pub(super) usual_name: Option<String>,
    /// For a preview: the files `.env` that were read although the user has not named them, each with its variables.
    pub(super) dotenv: Vec<(PathBuf, Variables)>,
}

/// Loads the files that the options and the variables name. `argument` names the stack. As in Compose, naming a service
/// in `selected` activates its profiles.
pub(super) fn load(matches: &Matches, argument: Option<&str>, selected: &[String]) -> Result<ProjectFiles, Failure> {
    let given = match (argument, matches.text("project-name")) {
        (Some(one), Some(other)) if one != other => {
            return Err(Failure::new(format!("conflicting names of the stack: {one} and --project-name {other}")));
        }
        (one, other) => one.or(other),
    };
    let here = source::current_directory()?;
    let mut files = split(matches.list("file").iter().map(String::as_str), ",");
    if files.is_empty() {
        files = find(&here, matches)?;
    }
    if matches.given("preview") {
        preview::add_file(&mut files, Path::is_file);
    }
    let mut options = source::load_options(files, Variables::new(), true)?;
    let directory = options.project_directory();
    let (mut variables, warnings) = read_variables(matches, &here, &directory)?;
    let mut branch = Branch::at(&directory);
    if !named_variable_files(matches).is_empty() {
        branch.private_variables.extend(variables.keys().cloned());
    }
    let disk: &dyn FileReader = if matches.given("preview") { &branch } else { &Disk };
    warnings.iter().for_each(|warning| warn(&warning.to_string()));
    if matches.given("profile") {
        variables.insert(PROFILES.to_owned(), matches.list("profile").join(","));
    }
    let mut dotenv = Vec::new();
    if let Some(name) = matches.text("preview") {
        variables.insert(preview::VARIABLE.to_owned(), name.to_owned());
        if named_variable_files(matches).is_empty() {
            for file in variable_files(matches, &here, &directory)? {
                dotenv.push((here.join(&file.0), with_variables(Variables::new(), &[file])?.0));
            }
        }
    }
    let from_variable = variables.get(PROJECT_NAME).filter(|name| !name.is_empty()).cloned();
    let chosen = given.or(from_variable.as_deref());
    // The files may use the variable, and only they can show whether they have a name of their own.
    let assumed = stack_name(chosen, None, &directory).unwrap_or_default();
    variables.insert(PROJECT_NAME.to_owned(), assumed.clone());
    options.environment = variables;
    let mut project = load_as_compose(&options, disk)?;
    let name = stack_name(chosen, project.name(), &directory)?;
    if name != assumed && options.files.iter().all(|file| file != "-") {
        options.environment.insert(PROJECT_NAME.to_owned(), name.clone());
        project = load_as_compose(&options, disk)?;
    }
    let profiles: Vec<&String> = selected.iter().filter_map(|key| project.inactive_services().get(key)).flatten().collect();
    if !profiles.is_empty() && options.files.iter().all(|file| file != "-") {
        let active = options.environment.entry(PROFILES.to_owned()).or_default();
        active.extend(profiles.into_iter().map(|profile| format!(",{profile}")));
        project = load_as_compose(&options, disk)?;
    }
    let former_name = stack_name(given, project.name(), &directory).ok().filter(|former| *former != name);
    let usual_name = stack_name(from_variable.as_deref(), project.name(), &directory).ok();
    Ok(ProjectFiles { project, directory, name, former_name, usual_name, dotenv })
}

fn split<'a>(lists: impl IntoIterator<Item = &'a str>, separator: &str) -> Vec<String> {
    lists.into_iter().flat_map(|list| list.split(separator)).filter(|item| !item.is_empty()).map(str::to_owned).collect()
}

fn named_variable_files(matches: &Matches) -> Vec<String> {
    let named = matches.list("env-file");
    if named.is_empty() { split(std::env::var("COMPOSE_ENV_FILES").as_deref(), ",") } else { named.to_vec() }
}

/// Returns the variables of this process and of the files. For a preview, the files cannot read the former.
fn read_variables(matches: &Matches, here: &Path, project: &Path) -> Result<(Variables, Vec<ComposeWarning>), Failure> {
    let files = variable_files(matches, here, project)?;
    if !matches.given("preview") {
        return Ok(with_variables(source::environment(), &files)?);
    }
    let branch = Branch::at(project);
    files.iter().try_for_each(|(name, _)| branch.check(&here.join(name)))?;
    let (mut variables, warnings) = with_variables(Variables::new(), &files)?;
    variables.extend(source::environment());
    Ok((variables, warnings))
}

/// Returns the files that the user has named for variables. Otherwise, returns `.env` of the project and of the current directory.
fn variable_files(matches: &Matches, here: &Path, project: &Path) -> Result<Vec<(String, Vec<u8>)>, Failure> {
    let named = named_variable_files(matches);
    if named.is_empty() {
        let mut paths = vec![project.join(".env")];
        // This file has chosen the project, so its other variables belong to it, too.
        if here != project && !matches.given("file") && chosen_files(&source::environment()).is_empty() && names_files(here)? {
            paths.push(here.join(".env"));
        }
        return paths.iter().filter_map(|path| source::read_variables(path, here).transpose()).collect();
    }
    let missing =
        |name: &str| Failure::new(format!("open {name}: no such file or directory: name an existing file with --env-file"));
    named.iter().map(|name| source::read_variables(&here.join(name), here)?.ok_or_else(|| missing(name))).collect()
}

/// True if `.env` in a directory sets `COMPOSE_FILE`.
fn names_files(directory: &Path) -> Result<bool, Failure> {
    let file = source::read_variables(&directory.join(".env"), directory)?;
    Ok(!chosen_files(&with_variables(source::environment(), file.as_slice())?.0).is_empty())
}

/// Returns the files in `COMPOSE_FILE`.
fn chosen_files(variables: &Variables) -> Vec<String> {
    let separator = variables.get("COMPOSE_PATH_SEPARATOR").filter(|separator| !separator.is_empty());
    split(variables.get("COMPOSE_FILE").map(String::as_str), separator.map_or(platform::LIST_SEPARATOR, String::as_str))
}

/// Returns the files in `COMPOSE_FILE`, or those in the current directory or the nearest parent that has one.
fn find(here: &Path, matches: &Matches) -> Result<Vec<String>, Failure> {
    let (variables, _) = read_variables(matches, here, here)?;
    let chosen = chosen_files(&variables);
    if matches.given("preview") && chosen != chosen_files(&source::environment()) {
        return Err(Failure::new(
            "a preview must not use COMPOSE_FILE from a file of variables, which its branch could change: name the files with -f",
        ));
    }
    if !chosen.is_empty() {
        return Ok(chosen);
    }
    search(here, Path::is_file)
        .ok_or_else(|| Failure::new(format!("no compose.yaml in {} or its parents: name a file with -f", here.display())))
}

fn search(directory: &Path, exists: impl Fn(&Path) -> bool) -> Option<Vec<String>> {
    let shown = |path: PathBuf| path.strip_prefix(directory).unwrap_or(&path).display().to_string();
    directory.ancestors().find_map(|place| {
        let first = |names: [&str; 4]| names.iter().map(|name| place.join(name)).find(|path| exists(path));
        Some([Some(first(NAMES)?), first(OVERRIDES)].into_iter().flatten().map(shown).collect())
    })
}

/// Returns the name of the stack: the argument, the name in the file, or that of the directory.
fn stack_name(given: Option<&str>, in_file: Option<&str>, directory: &Path) -> Result<String, Failure> {
    if let Some(name) = given.or(in_file) {
        skep_compose::check_name(name)?;
        return Ok(name.to_owned());
    }
    let name = directory.file_name().map(|name| name.to_string_lossy().to_lowercase()).unwrap_or_default();
    let valid = |c: &char| c.is_ascii_lowercase() || c.is_ascii_digit() || matches!(c, '-' | '_');
    let name: String = name.chars().filter(valid).collect();
    let name = name.trim_start_matches(['-', '_']);
    if name.is_empty() {
        return Err(Failure::new(format!("{} gives no name for the stack: run `skep up NAME`", directory.display())));
    }
    Ok(name.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nearest_file_is_used_with_its_override() {
        let found = |existing: &[&str]| search(Path::new("/a/b"), |path| existing.iter().any(|e| path == Path::new(e)));
        let files = |names: &[&str]| Some(names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>());
        assert_eq!(found(&["/a/b/docker-compose.yml", "/a/compose.yaml"]), files(&["docker-compose.yml"]));
        assert_eq!(found(&["/a/b/compose.yml", "/a/b/compose.override.yml"]), files(&["compose.yml", "compose.override.yml"]));
        assert_eq!(
            found(&["/a/b/compose.yaml", "/a/b/compose.override.yml"]),
            files(&["compose.yaml", "compose.override.yml"])
        );
        assert_eq!(found(&["/a/compose.yaml"]), files(&["/a/compose.yaml"]));
        assert_eq!(found(&["/a/b/other.yaml"]), None);
    }

    #[test]
    fn stack_is_named_by_argument_file_or_directory() {
        let name = |given, in_file, directory: &str| stack_name(given, in_file, Path::new(directory)).map_err(|e| e.message);
        assert_eq!(name(Some("a"), Some("b"), "/c"), Ok("a".to_owned()));
        assert_eq!(name(None, Some("b"), "/c"), Ok("b".to_owned()));
        assert_eq!(name(None, None, "/srv/_My Shop.v2"), Ok("myshopv2".to_owned()));
        assert!(name(None, None, "/").is_err_and(|e| e.contains("skep up NAME")));
        assert!(name(Some(" "), None, "/c").is_err());
    }
}
