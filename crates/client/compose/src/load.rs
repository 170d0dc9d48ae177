//! Loads compose files into a single tree. Each file is parsed, interpolated, validated and converted to long form.
//! Then `extends`, `include`, profiles and `env_file` are resolved and the files are merged in order.
//!
//! Loading continues after errors as long as the results are reliable, so that users see all errors at once.

mod compose;
mod extends;
mod finish;
mod include;
mod secrets;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::interpolate::{Variables, escape, interpolate};
use crate::node::{Map, Value, YamlNode};
use crate::report::{ComposeWarning, FileErrors, ProblemReport, SourcePosition, one_line};
use crate::volumes::Paths;
use crate::yaml::{Budget, parse};
use crate::{canon, check, dotenv, limits, merge, warn};

/// Access to files, provided by the caller.
pub trait FileReader {
    /// Reads a file. The path is absolute, or `-` for standard input. `None` means that the file does not exist. If the
    /// file is longer than `limit`, it is sufficient to return the first `limit` + 1 bytes.
    ///
    /// # Errors
    /// Returns the reason without the file name: `permission denied`.
    fn read(&self, path: &Path, limit: usize) -> Result<Option<Vec<u8>>, String>;

    /// Describes a file or directory. `None` if it does not exist, or if files have no owners.
    fn info(&self, _path: &Path) -> Option<FileInfo> {
        None
    }

    /// True if files of variables must not read this variable, because their authors are less trusted than those of the Compose files.
    fn hides_variable(&self, _name: &str) -> bool {
        false
    }
}

/// The properties of a file that a mount shows to a container.
#[derive(Debug, Clone, Copy)]
pub struct FileInfo {
    /// Its owner.
    pub uid: u32,
    /// Its group.
    pub gid: u32,
    /// Its permissions.
    pub mode: u32,
    /// It has no content that a secret could hold.
    pub is_directory_or_empty: bool,
}

/// Input for [`load`].
#[derive(Debug, Clone)]
pub struct LoadOptions {
    /// Compose files in merge order, as the user named them. `-` is standard input.
    pub files: Vec<String>,
    /// Working directory of the caller, as an absolute path.
    pub directory: PathBuf,
    /// Environment of the caller. `HOME` replaces `~` in paths, and `COMPOSE_PROFILES` contains the active profiles,
    /// separated by commas.
    pub environment: BTreeMap<String, String>,
    /// Name and content of the `.env` file in the project directory. `None` if there is none. Variables of the
    /// environment take precedence.
    pub dotenv: Option<(String, Vec<u8>)>,
    /// Substitute variables. Only `stack config --skip-interpolation` turns this off; the result cannot be deployed.
    pub interpolate: bool,
}

impl LoadOptions {
    /// Returns the directory of the first compose file. It contains `.env`, and relative paths start there.
    #[must_use]
    pub fn project_directory(&self) -> PathBuf {
        let paths = Paths { base: &self.directory, home: None, raw: false };
        match self.files.first().map(String::as_str) {
            None | Some("-") => self.directory.clone(),
            Some(first) => paths.absolute(first).parent().map_or_else(|| self.directory.clone(), Path::to_owned),
        }
    }
}

/// A file of variables that the Compose files name, or that an included project has.
#[derive(Debug, Clone)]
pub struct VariableFile {
    /// Its absolute path.
    pub path: PathBuf,
    /// Position of the key that names it, or its project.
    pub position: SourcePosition,
    /// Its values, by name.
    pub variables: BTreeMap<String, String>,
}

/// The merged compose files.
#[derive(Debug)]
pub struct Project {
    pub(crate) root: YamlNode,
    pub(crate) variables: Variables,
    pub(crate) warnings: Vec<ComposeWarning>,
    pub(crate) interpolated: bool,
    /// The keys have their meaning in Docker Compose, not that in `docker stack deploy`.
    pub(crate) is_compose: bool,
    /// Directory in which relative paths start.
    pub(crate) directory: PathBuf,
    inactive: BTreeMap<String, Vec<String>>,
    variable_files: Vec<VariableFile>,
    /// The text of all Compose files.
    text: String,
}

impl Project {
    /// True if a Compose file contains this text as whole words: the name of a variable, or a value that comes from no variable.
    #[must_use]
    pub fn mentions(&self, words: &str) -> bool {
        let is_inner = |c: char| c.is_alphanumeric() || c == '_';
        let is_whole = |at: usize| !self.text[..at].ends_with(is_inner) && !self.text[at + words.len()..].starts_with(is_inner);
        self.text.match_indices(words).any(|(at, _)| is_whole(at))
    }

    /// Returns the files of variables that were read for services and included projects.
    #[must_use]
    pub fn variable_files(&self) -> &[VariableFile] {
        &self.variable_files
    }

    /// Returns warnings about keys that a swarm ignores or treats differently, in the order of the files.
    #[must_use]
    pub fn warnings(&self) -> &[ComposeWarning] {
        &self.warnings
    }

    /// True if the files define a service with this key.
    #[must_use]
    pub fn has_service(&self, key: &str) -> bool {
        self.root.get("services").is_some_and(|services| services.get(key).is_some()) || self.inactive.contains_key(key)
    }

    /// Returns the services whose profiles are not active: their keys, each with its profiles.
    #[must_use]
    pub fn inactive_services(&self) -> &BTreeMap<String, Vec<String>> {
        &self.inactive
    }

    /// Returns the value of the top-level key `name`.
    #[must_use]
    pub fn name(&self) -> Option<&str> {
        self.root.get("name").and_then(YamlNode::str)
    }

    /// Returns the merged file as YAML, in the same form as `docker stack config`. Loading the text gives the same project: unlike in
    /// Docker's output, dollar signs are doubled if variables have been substituted.
    #[must_use]
    pub fn yaml(&self) -> String {
        let mut root = self.root.clone();
        if self.interpolated {
            escape(&mut root);
        }
        crate::emit::yaml(&root, &self.variables)
    }
}

/// Loads and merges compose files.
///
/// # Errors
/// Returns the errors of all files.
pub fn load(options: &LoadOptions, files: &dyn FileReader) -> Result<Project, FileErrors> {
    read(options, files, false)
}

/// Loads and merges compose files as Docker Compose does. [`Project::adapt`] must follow.
///
/// # Errors
/// Returns the errors of all files.
pub fn load_as_compose(options: &LoadOptions, files: &dyn FileReader) -> Result<Project, FileErrors> {
    read(options, files, true)
}

/// Adds the variables of files such as `.env`, given by name and content, to an environment. The environment takes precedence over the
/// files, and a later file over an earlier one. Also returns the warnings.
///
/// # Errors
/// Returns the errors of all files.
pub fn with_variables(
    mut environment: BTreeMap<String, String>,
    files: &[(String, Vec<u8>)],
) -> Result<(BTreeMap<String, String>, Vec<ComposeWarning>), FileErrors> {
    let (mut report, mut found) = (ProblemReport::default(), Vec::new());
    for (name, bytes) in files {
        let mut known = environment.clone();
        fill(&mut known, found.clone());
        found.extend(read_variables(name, bytes, &known, &mut report));
    }
    fill(&mut environment, found);
    Ok((environment, report.finish()?))
}

fn read_variables(name: &str, bytes: &[u8], known: &Variables, report: &mut ProblemReport) -> Vec<dotenv::Variable> {
    let file = Arc::from(name);
    if bytes.len() > limits::FILE_BYTES {
        report.error(&SourcePosition { file, line: 1, column: 1 }, "the file is longer than 1 MiB");
        return Vec::new();
    }
    dotenv::parse(&file, bytes, known, false, report).unwrap_or_else(|error| {
        report.error(&error.position, error.text);
        Vec::new()
    })
}

fn read(options: &LoadOptions, files: &dyn FileReader, is_compose: bool) -> Result<Project, FileErrors> {
    let mut loader = Loader {
        is_compose,
        inactive: BTreeMap::new(),
        files,
        options,
        budget: Budget::new(),
        report: ProblemReport::default(),
        read: 0,
        known: BTreeMap::new(),
        included: BTreeMap::new(),
        variable_files: Vec::new(),
        text: String::new(),
        home: options.environment.get("HOME").map(String::as_str),
    };
    let variables = loader.variables();
    let root = loader.all(&variables);
    let warnings = loader.report.finish()?;
    let Loader { inactive, variable_files, text, .. } = loader;
    let directory = options.project_directory();
    Ok(Project {
        root,
        variables,
        warnings,
        interpolated: options.interpolate,
        is_compose,
        directory,
        inactive,
        variable_files,
        text,
    })
}

struct Loader<'a> {
    is_compose: bool,
    /// Services whose profiles are not active.
    inactive: BTreeMap<String, Vec<String>>,
    files: &'a dyn FileReader,
    options: &'a LoadOptions,
    budget: Budget,
    report: ProblemReport,
    read: usize,
    /// Files named in `extends`, in long form. `None` for files with errors.
    known: BTreeMap<PathBuf, Option<Arc<YamlNode>>>,
    /// The variables of included projects, by the keys of their services.
    included: BTreeMap<String, Arc<Variables>>,
    variable_files: Vec<VariableFile>,
    text: String,
    home: Option<&'a str>,
}

/// A compose file to read.
struct ComposeSource<'a> {
    path: &'a Path,
    /// Directory in which relative paths start.
    base: &'a Path,
    variables: &'a Variables,
    /// Position of the key that names this file. `None` for files from the command line.
    from: Option<&'a SourcePosition>,
}

impl Loader<'_> {
    fn variables(&mut self) -> Variables {
        let mut variables = self.options.environment.clone();
        if let Some((name, bytes)) = &self.options.dotenv {
            let found = read_variables(name, bytes, &variables, &mut self.report);
            fill(&mut variables, found);
        }
        variables
    }

    /// Returns the variables that a file of variables may read.
    fn readable(&self, variables: &Variables) -> Variables {
        let mut readable = variables.clone();
        readable.retain(|name, _| !self.files.hides_variable(name));
        readable
    }

    fn note_variables(&mut self, path: &Path, position: &SourcePosition, found: &[dotenv::Variable]) {
        let variables = found.iter().filter_map(|(name, value)| Some((name.clone(), value.clone()?))).collect();
        self.variable_files.push(VariableFile { path: path.to_owned(), position: position.clone(), variables });
    }

    /// Returns the file name for messages: relative to the working directory, if possible.
    fn shown(&self, path: &Path) -> Arc<str> {
        let short = path.strip_prefix(&self.options.directory).unwrap_or(path);
        Arc::from(one_line(&short.to_string_lossy()))
    }

    fn all(&mut self, variables: &Variables) -> YamlNode {
        let base = self.options.project_directory();
        let mut whole: Option<YamlNode> = None;
        let start = SourcePosition { file: Arc::from("-"), line: 1, column: 1 };
        if self.options.files.is_empty() {
            self.report.error(&start, "no compose file specified");
        }
        for name in &self.options.files {
            let paths = Paths { base: &self.options.directory, home: None, raw: false };
            let path = if name == "-" { PathBuf::from("-") } else { paths.absolute(name) };
            let source = ComposeSource { path: &path, base: &base, variables, from: None };
            let Some(node) = self.file(&source, &Arc::from(name.as_str()), &mut Vec::new()) else { continue };
            match &mut whole {
                None => whole = Some(node),
                Some(whole) => {
                    self.same_version(whole, &node);
                    merge::merge(whole, node);
                }
            }
        }
        let mut root = whole.unwrap_or_else(|| YamlNode::new(&start, Value::Map(Map::new())));
        merge::without_resets(&mut root);
        if self.report.failed() {
            return root;
        }
        self.profiles(&mut root, variables);
        let services = root.map_mut().and_then(|m| m.get_mut("services")).and_then(|e| e.node.map_mut());
        services.into_iter().flatten().for_each(|(_, e)| canon::plain_dependencies(&mut e.node, &self.options.files));
        self.surroundings(&mut root, variables);
        if self.is_compose {
            compose::values(&mut root, &mut self.report);
            self.secrets(&mut root, variables);
        } else {
            warn::warn(&root, &mut self.report);
        }
        root
    }

    fn same_version(&mut self, base: &YamlNode, over: &YamlNode) {
        if let (Some(a), Some(b)) = (base.get("version"), over.get("version"))
            && let (Some(first), Some(second)) = (a.str(), b.str())
            && first != second
        {
            let text = format!("version mismatched between two composefiles : {first} and {second}");
            self.report.error(&b.at, text);
        }
    }

    /// Reads a file and resolves its `extends` and `include`.
    fn file(&mut self, source: &ComposeSource<'_>, shown: &Arc<str>, chain: &mut Vec<PathBuf>) -> Option<YamlNode> {
        let mut file = self.canonical(source, shown)?;
        self.extend_all(&mut file, source);
        self.include_all(&mut file, source, chain);
        Some(file)
    }

    /// Reads a file and converts it to long form, without resolving `extends` and `include`.
    fn canonical(&mut self, source: &ComposeSource<'_>, shown: &Arc<str>) -> Option<YamlNode> {
        let start = SourcePosition { file: Arc::clone(shown), line: 1, column: 1 };
        let position = source.from.unwrap_or(&start);
        let bytes = self.bytes(source.path, position, shown)??;
        self.text.extend([&*String::from_utf8_lossy(&bytes), "\n"]);
        let documents = match parse(shown, &bytes, &mut self.budget) {
            Ok(documents) => documents,
            Err(errors) => {
                errors.into_iter().for_each(|error| self.report.error(&error.position, error.text));
                return None;
            }
        };
        let raw = !self.options.interpolate;
        let mut whole: Option<YamlNode> = None;
        for mut document in documents {
            let before = self.report.count();
            if !raw {
                interpolate(&mut document, "", source.variables, &mut self.budget, &mut self.report);
            }
            check::check(&mut document, raw, &mut self.report);
            if self.is_compose {
                compose::short_forms(&mut document, &mut self.report);
            }
            self.version(&document);
            let paths = Paths { base: source.base, home: self.home, raw };
            let mut further = ProblemReport::default();
            canon::canonical(&mut document, paths, &mut self.budget, &mut further);
            if self.is_compose {
                compose::long_forms(&mut document, paths);
            }
            // Skips errors at positions that already have one: a value of the wrong type needs no second error about
            // its format.
            self.report.add(further);
            if self.report.count() > before {
                // A document with errors would only cause misleading errors in later steps.
                continue;
            }
            match &mut whole {
                None => whole = Some(document),
                Some(whole) => merge::merge(whole, document),
            }
        }
        whole
    }

    fn version(&mut self, file: &YamlNode) {
        let Some(node) = file.get("version") else { return };
        let Some(version) = node.str() else { return };
        let known = version == "3" || version.strip_prefix("3.").is_some_and(|minor| minor_version(minor).is_some());
        if !known {
            let hint = "supported versions are 3 and 3.0 to 3.13; omit the key for the Compose Specification";
            self.report.error(&node.at, format!("unsupported Compose file version: {version} ({hint})"));
        }
    }

    /// Reads a file that must exist. Returns `None` after reporting an error.
    fn bytes(&mut self, path: &Path, position: &SourcePosition, shown: &str) -> Option<Option<Vec<u8>>> {
        let bytes = self.optional(path, position, shown)?;
        if bytes.is_none() {
            self.report.error(position, format!("open {shown}: no such file or directory"));
        }
        Some(bytes)
    }

    /// Reads a file that may be missing (`Some(None)`). Returns `None` after reporting an error.
    fn optional(&mut self, path: &Path, position: &SourcePosition, shown: &str) -> Option<Option<Vec<u8>>> {
        self.read += 1;
        if self.read > limits::FILES {
            self.report.error(position, format!("a stack can use at most {} files", limits::FILES));
            return None;
        }
        match self.files.read(path, limits::FILE_BYTES) {
            Ok(Some(bytes)) if bytes.len() > limits::FILE_BYTES => {
                self.report.error(position, format!("{shown} is longer than 1 MiB"));
                None
            }
            Ok(bytes) => Some(bytes),
            Err(cause) => {
                self.report.error(position, format!("read {shown}: {cause}"));
                None
            }
        }
    }
}

/// Parses a minor version from 0 to 13.
fn minor_version(text: &str) -> Option<u8> {
    let digits = !text.is_empty() && text.len() <= 2 && text.bytes().all(|b| b.is_ascii_digit());
    text.parse().ok().filter(|n| digits && *n <= 13)
}

/// Adds variables that are not set yet. If a name occurs several times in `found`, its last value is used.
fn fill(variables: &mut Variables, found: Vec<dotenv::Variable>) {
    let mut later: BTreeMap<String, String> = BTreeMap::new();
    for (key, value) in found {
        if let Some(value) = value {
            later.insert(key, value);
        }
    }
    for (key, value) in later {
        variables.entry(key).or_insert(value);
    }
}
