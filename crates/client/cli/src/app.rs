//! One run of the command line: parses the arguments, finds the daemon, runs the command and reports its result.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::OnceLock;

use skep_types::reason::Reason;
use tokio::sync::OnceCell;

use crate::advice;
use crate::client::{Client, ClientError, ClientTls, DaemonAddress, ErrorStyle, SharedLogin};
use crate::commands::TREE;
use crate::config::{self, ClientConfig, context};
use crate::grammar::read::{self, ParseError};
use crate::grammar::{Arity, Body, Command, Matches, find, help, suggest, values};
use crate::log;
use crate::output::{note, print, warn};
use crate::platform::{self, DOCKER_SOCKET, LOCAL_SCHEME};

/// Newest API version that the commands support.
const API_VERSION: &str = "1.50";
/// Version of Docker's client that the commands follow; `docker --version` prints it.
pub const DOCKER_VERSION: &str = "28.2.2";
/// Socket of a local daemon.
const SKEP_SOCKET: &str = "/run/skep/docker.sock";
/// Commands that open many connections, and therefore log in only once over SSH.
const ONE_LOGIN: [&str; 3] = ["up", "image send", "service forward"];

/// Global flags, given before the command.
pub const GLOBALS: &str = "
    --config string Location of client config files (default ~/.docker)
    -c --context string Name of the context to use to connect to the daemon (overrides DOCKER_HOST env var)
    -D --debug bool Enable debug mode
    -H --host list* Daemon socket to connect to: unix:///PATH, tcp://HOST:PORT or ssh://[USER@]HOST
    -l --log-level string Set the logging level (debug, info, warn, error, fatal) (default info)
    --tls bool Use TLS; implied by --tlsverify
    --tlscacert string Trust certs signed only by this CA
    --tlscert string Path to TLS certificate file
    --tlskey string Path to TLS key file
    --tlsverify bool Use TLS and verify the remote
    -v --version bool Print version information and quit";

/// Error of a failed command.
#[derive(Debug, PartialEq, Eq)]
pub struct Failure {
    /// Text for standard error; empty for no output.
    pub message: String,
    /// Exit code of the process.
    pub code: u8,
    /// Origin of the error.
    pub kind: FailureKind,
    /// Cause that the daemon has given.
    pub reason: Option<Reason>,
}

/// Origin of a failure, for callers that report some errors differently.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FailureKind {
    /// The client, or the connection to the daemon.
    Client,
    /// The daemon rejected a request.
    Daemon,
    /// A flag has an invalid value.
    InvalidFlag,
}

impl Failure {
    /// A failure with exit code 1.
    #[must_use]
    pub fn new(message: impl Into<String>) -> Self {
        Self::with_code(1, message)
    }

    /// A failure with the given exit code.
    #[must_use]
    pub fn with_code(code: u8, message: impl Into<String>) -> Self {
        Self { message: message.into(), code, kind: FailureKind::Client, reason: None }
    }

    /// A failure because of a flag's value. `flag` is the flag's name as in [`crate::grammar::flags::Flag::display_name`].
    #[must_use]
    pub fn invalid_flag(flag: &str, value: &str, cause: &str) -> Self {
        Self { kind: FailureKind::InvalidFlag, ..Self::with_code(125, values::invalid_argument(flag, value, cause)) }
    }

    /// A failure without a message.
    #[must_use]
    pub fn quiet(code: u8) -> Self {
        Self::with_code(code, "")
    }

    /// Combines failures into one with a line for each. Returns exit code 0 if there are none.
    ///
    /// # Errors
    /// Returns the combined failure.
    pub fn all(failures: Vec<Self>) -> Result<u8, Self> {
        if failures.is_empty() {
            return Ok(0);
        }
        Err(Self::new(failures.into_iter().map(|f| f.message).collect::<Vec<_>>().join("\n")))
    }
}

impl From<ClientError> for Failure {
    fn from(e: ClientError) -> Self {
        match e {
            ClientError::Refused { message, reason, .. } => Self {
                kind: FailureKind::Daemon,
                reason,
                ..Self::new(format!("Error response from daemon: {}", message.trim_end()))
            },
            other => Self::new(other.to_string()),
        }
    }
}

impl From<String> for Failure {
    fn from(message: String) -> Self {
        Self::new(message)
    }
}

/// Origin of the binary, for `version`. Empty values are unknown.
#[derive(Debug, Clone, Copy, Default)]
pub struct BuildOrigin {
    /// Commit.
    pub commit: &'static str,
    /// Time of the commit in RFC 3339 format.
    pub time: &'static str,
}

/// Set when the program starts.
pub static BUILD: OnceLock<BuildOrigin> = OnceLock::new();

/// State that all commands share.
#[derive(Debug)]
pub struct App {
    /// Name that the program was called by: `skep` or `docker`.
    pub program: String,
    /// Client configuration.
    pub config: ClientConfig,
    /// Name of the current context.
    pub context: String,
    /// True if no flag, variable or context has selected the daemon.
    pub has_default_daemon: bool,
    /// All commands of the program.
    pub(crate) commands: &'static [Command],
    unversioned: Client,
    client: OnceCell<Client>,
}

impl App {
    /// Creates the state for a daemon endpoint.
    #[must_use]
    pub fn new(program: &str, config: ClientConfig, endpoint: DaemonAddress) -> Self {
        let texts = if program == "docker" { ErrorStyle::Docker } else { ErrorStyle::Skep };
        let unversioned = Client::new(endpoint, config.headers(), texts);
        Self {
            program: program.to_owned(),
            config,
            context: "default".to_owned(),
            has_default_daemon: false,
            commands: TREE,
            unversioned,
            client: OnceCell::new(),
        }
    }

    /// Returns the same state for the container of a task, which may run on any node of the swarm.
    #[must_use]
    pub fn at_task(&self, task: &str) -> Self {
        let manager = Box::new(self.unversioned.clone());
        Self::new(&self.program, self.config.clone(), DaemonAddress::Task { manager, task: task.to_owned() })
    }

    /// Returns the same state for the networks of a node, which can only be inspected.
    #[must_use]
    pub fn at_node(&self, node: &str) -> Self {
        let manager = Box::new(self.unversioned.clone());
        Self::new(&self.program, self.config.clone(), DaemonAddress::Network { manager, node: node.to_owned() })
    }

    /// Returns the same state for the engine at an address, by default for that of this computer.
    ///
    /// # Errors
    /// Fails if the address is invalid.
    pub fn at_engine(&self, address: Option<&str>) -> Result<Self, Failure> {
        let endpoint = match address {
            Some(address) => DaemonAddress::parse(address, None)?,
            None => local_endpoint(&self.program, None)?,
        };
        Ok(Self::new(&self.program, self.config.clone(), endpoint))
    }

    /// Returns an API client for the newest version that client and daemon support. The first call requests the
    /// daemon's version.
    ///
    /// # Errors
    /// Fails if the daemon cannot be reached.
    pub async fn client(&self) -> Result<&Client, Failure> {
        let client = self.client.get_or_try_init(|| async {
            if let Some(fixed) = std::env::var("DOCKER_API_VERSION").ok().filter(|v| !v.is_empty()) {
                return Ok::<_, ClientError>(self.unversioned.at_version(&fixed));
            }
            let supported = self.unversioned.ping().await?;
            Ok(self.unversioned.at_version(common_version(&supported)))
        });
        Ok(client.await?)
    }

    /// Returns an API client without a version prefix, for Skep's own endpoints.
    #[must_use]
    pub fn unversioned(&self) -> &Client {
        &self.unversioned
    }

    /// Returns the output format: the given one or, unless `quiet` is set, the one from the configuration file.
    #[must_use]
    pub fn format<'a>(&'a self, given: Option<&'a str>, key: &str, quiet: bool) -> &'a str {
        given.or_else(|| self.config.text(key).filter(|_| !quiet)).unwrap_or_default()
    }
}

/// Returns the lower of the daemon's API version and [`API_VERSION`]; the latter if the daemon's version cannot be
/// parsed.
fn common_version(daemon: &str) -> &str {
    let parts = |v: &str| v.split_once('.').and_then(|(a, b)| Some((a.parse::<u32>().ok()?, b.parse::<u32>().ok()?)));
    match (parts(daemon), parts(API_VERSION)) {
        (Some(a), Some(b)) if a < b => daemon,
        _ => API_VERSION,
    }
}

/// Returns the endpoint of the local daemon: Skep's socket, or Docker's if only that one exists. If neither exists, the
/// error names the socket that belongs to the program.
fn local_endpoint(program: &str, tls: Option<ClientTls>) -> Result<DaemonAddress, Failure> {
    // Other systems can only have the engine of Docker Desktop or a similar program.
    let socket =
        if cfg!(target_os = "linux") { local_socket(program, |socket| Path::new(socket).exists()) } else { DOCKER_SOCKET };
    DaemonAddress::parse(&format!("{LOCAL_SCHEME}://{socket}"), tls).map_err(Failure::new)
}

fn local_socket(program: &str, exists: impl Fn(&str) -> bool) -> &'static str {
    match (exists(SKEP_SOCKET), exists(DOCKER_SOCKET)) {
        (true, _) => SKEP_SOCKET,
        (false, true) => DOCKER_SOCKET,
        (false, false) if program == "docker" => DOCKER_SOCKET,
        (false, false) => SKEP_SOCKET,
    }
}

/// Returns the context name from the flags, the environment or the configuration file, in this order.
fn context_name(globals: &Matches, config: &ClientConfig) -> String {
    let env = std::env::var("DOCKER_CONTEXT").ok().filter(|v| !v.is_empty());
    let named = globals.text("context").map(str::to_owned).or(env);
    named.or_else(|| config.text("currentContext").map(str::to_owned)).unwrap_or_else(|| context::DEFAULT.to_owned())
}

/// Returns the daemon's endpoint and the name of the context that defines it.
fn endpoint(program: &str, globals: &Matches, config: &ClientConfig) -> Result<(DaemonAddress, String), Failure> {
    let env = |key: &str| std::env::var(key).ok().filter(|v| !v.is_empty());
    let hosts = globals.list("host");
    if hosts.len() > 1 {
        return Err(Failure::new("specify only one -H"));
    }
    if !hosts.is_empty() && globals.given("context") {
        return Err(Failure::new("conflicting options: cannot specify both --host and --context"));
    }
    let host = hosts.first().cloned().or_else(|| if globals.given("context") { None } else { env("DOCKER_HOST") });
    let name = if host.is_some() { context::DEFAULT.to_owned() } else { context_name(globals, config) };
    if name != context::DEFAULT {
        let unknown = |e: String| {
            // `docker` prints Docker's text, which contains the file name instead of the existing contexts.
            let missing = if program == "docker" { None } else { context::missing(config, &name) };
            let e = missing.unwrap_or(e);
            Failure::new(format!("Failed to initialize: unable to resolve docker endpoint: {e}"))
        };
        let found = context::find(config, &name).map_err(unknown)?;
        let file = |n: &str| found.tls.as_ref().map(|d| d.join(n)).filter(|p| p.exists());
        let (ca, cert, key) = (file("ca.pem"), file("cert.pem"), file("key.pem"));
        let tls = if found.tls.is_some() || found.skip_verify {
            Some(ClientTls::load(!found.skip_verify, ca.as_deref(), cert.as_deref(), key.as_deref()).map_err(Failure::new)?)
        } else {
            None
        };
        return Ok((DaemonAddress::parse(&found.host, tls).map_err(Failure::new)?, name));
    }
    let verify = globals.switch("tlsverify").unwrap_or_else(|| env("DOCKER_TLS_VERIFY").is_some());
    let tls = if verify || globals.on("tls") || env("DOCKER_TLS").is_some() {
        let dir = env("DOCKER_CERT_PATH").map_or_else(|| config.dir.clone(), PathBuf::from);
        let file =
            |flag: &str, n: &str| globals.text(flag).map(PathBuf::from).or_else(|| Some(dir.join(n)).filter(|p| p.exists()));
        let (ca, cert, key) = (file("tlscacert", "ca.pem"), file("tlscert", "cert.pem"), file("tlskey", "key.pem"));
        Some(ClientTls::load(verify, ca.as_deref(), cert.as_deref(), key.as_deref()).map_err(Failure::new)?)
    } else {
        None
    };
    let endpoint = match host {
        Some(host) => DaemonAddress::parse(&host, tls).map_err(Failure::new)?,
        None => local_endpoint(program, tls)?,
    };
    Ok((endpoint, name))
}

/// Returns the error for an unknown command, with suggestions.
fn unknown_command(program: &str, tree: &'static [Command], words: &[String]) -> Failure {
    let mut members = tree;
    let mut path = String::new();
    for word in words {
        match members.iter().find(|c| c.is(word)) {
            Some(Command { name, body: Body::Group(inner), .. }) => {
                path = format!("{path} {name}");
                members = inner;
            }
            _ => {
                let mut near = suggest::similar(word, members.iter().map(|c| c.name));
                // `docker` prints only the suggestions of Docker's client.
                if program != "docker" {
                    near.extend(suggest::related(&path, word));
                }
                let hint = match near.as_slice() {
                    [] => String::new(),
                    near => format!("\nDid you mean this?\n\t{}\n", near.join("\n\t")),
                };
                let usage = if path.is_empty() { String::new() } else { format!("\nUsage:  {program}{path}\n") };
                // Docker's client reports its own commands differently.
                let (what, end) = if program == "docker" || !path.is_empty() {
                    let end = format!("\nRun '{program}{path} --help' for more information");
                    (format!("{program}: unknown command: {program}{path} {word}\n"), end)
                } else {
                    (format!("{program}: '{word}' is not a {program} command.\n"), format!("\nSee '{program} --help'"))
                };
                return Failure::new(format!("{what}{hint}{usage}{end}"));
            }
        }
    }
    Failure::new(format!("{program}: nothing to do"))
}

/// Returns the error for invalid flags or arguments, with the command's usage.
fn usage_failure(program: &str, command: &Command, path: &str, error: ParseError) -> Failure {
    let usage = help::usage(program, command, path);
    let more = format!("'{program} {path} --help' for more information");
    match error {
        ParseError::Help => Failure::quiet(0),
        ParseError::Flag(text) => Failure::with_code(125, format!("{text}\n\nUsage:  {usage}\n\nRun {more}")),
        ParseError::Value(text, kind) => {
            // `docker` prints exactly the error text of Docker's client, which is that of Go.
            let text = match text.split_once(" flag: ") {
                Some((start, _)) if program != "docker" => format!("{start} flag: expected {}", kind.expected()),
                _ => text,
            };
            Failure::with_code(125, format!("{text}\n\nUsage:  {usage}\n\nRun {more}"))
        }
        ParseError::UnknownFlag(text, name) => {
            let all = crate::grammar::flags::of(command.flags);
            let near = suggest::similar(&name, all.iter().map(|f| f.name));
            // `docker` prints exactly the error text of Docker's client.
            let hint = if program == "docker" || near.is_empty() || near.len() > 5 {
                String::new()
            } else {
                format!(" (did you mean --{}?)", near.join(", --"))
            };
            Failure::with_code(125, format!("{text}{hint}\n\nUsage:  {usage}\n\nRun {more}"))
        }
        ParseError::Arity(requirement) => {
            // Docker's client uses another word for this requirement only.
            let word = if matches!(command.arity, Arity::AtLeast(_)) { "See" } else { "Run" };
            Failure::new(format!("{program}: '{program} {path}' {requirement}\n\nUsage:  {usage}\n\n{word} {more}"))
        }
    }
}

/// Adds the command's usage to errors about flag values that were found after parsing.
fn with_usage(program: &str, command: &Command, path: &str, failure: Failure) -> Failure {
    if failure.kind == FailureKind::InvalidFlag {
        return usage_failure(program, command, path, ParseError::Flag(failure.message));
    }
    failure
}

fn version(program: &str) -> String {
    let own = env!("CARGO_PKG_VERSION");
    if program == "docker" {
        format!("Docker version {DOCKER_VERSION}, build skep-{own}\n")
    } else {
        format!("skep version {own}, commands and API of Docker {DOCKER_VERSION}\n")
    }
}

fn help_text(program: &str, tree: &'static [Command], words: &[String]) -> Result<String, Failure> {
    if words.is_empty() {
        return Ok(help::program(
            program,
            "Container engine and cluster manager, compatible with Docker and Docker Swarm",
            tree,
            &[GLOBALS],
        ));
    }
    let (command, path, _) = find(tree, words).ok_or_else(|| unknown_command(program, tree, words))?;
    Ok(help::command(program, command, &path))
}

fn show_help(program: &str, tree: &'static [Command], words: &[String]) -> Result<u8, Failure> {
    print(&help_text(program, tree, words)?)?;
    Ok(0)
}

/// Prints the help text to standard error.
fn print_hint(program: &str, tree: &'static [Command], words: &[String]) -> Result<u8, Failure> {
    note(&help_text(program, tree, words)?);
    Ok(0)
}

/// Applies `--log-level` and `--debug`. Docker's client also reads the environment variable `DEBUG`.
fn set_log_level(globals: &Matches) -> Result<(), Failure> {
    let level = globals.text("log-level").map_or(Ok(false), log::parse_level)?;
    let debug = globals.switch("debug").unwrap_or_else(|| std::env::var_os("DEBUG").is_some_and(|v| !v.is_empty()));
    log::set_debug(level || debug);
    Ok(())
}

fn run(program: &str, tree: &'static [Command], words: &[String]) -> Result<u8, Failure> {
    let (globals, used) = match read::leading(&[GLOBALS], words) {
        Ok(read) => read,
        Err(ParseError::Help) => return show_help(program, tree, &[]),
        Err(
            ParseError::Flag(text) | ParseError::Value(text, _) | ParseError::UnknownFlag(text, _) | ParseError::Arity(text),
        ) => {
            let more = format!("Usage:  {program} [OPTIONS] COMMAND [ARG...]\n\nRun '{program} --help' for more information");
            return Err(Failure::with_code(125, format!("{text}\n\n{more}")));
        }
    };
    let words = &words[used..];
    set_log_level(&globals)?;
    if globals.on("version") {
        print(&version(program))?;
        return Ok(0);
    }
    match words.first().map(String::as_str) {
        None => return print_hint(program, tree, &[]),
        Some("help") => return show_help(program, tree, &words[1..]),
        Some("__complete") => {
            let found = crate::grammar::complete::words(tree, &[GLOBALS], &words[1..]);
            print(&found.iter().map(|w| format!("{w}\n")).collect::<String>())?;
            return Ok(0);
        }
        _ => {}
    }
    let (mut command, mut path, mut length) = find(tree, words).ok_or_else(|| unknown_command(program, tree, words))?;
    if program == "docker" && path == "import docker" {
        // Docker's client imports a file of this name.
        (command, path, length) = find(tree, &words[..1]).ok_or_else(|| unknown_command(program, tree, words))?;
    }
    let handler = match command.body {
        Body::Run(handler) => handler,
        Body::Group(_) => {
            return match read::read(command, &path, &words[length..]) {
                Err(ParseError::Help) => show_help(program, tree, &words[..length]),
                Err(error) => Err(usage_failure(program, command, &path, error)),
                // A group without a command: print its help to standard error.
                Ok(_) => print_hint(program, tree, &words[..length]),
            };
        }
        Body::External if !cfg!(target_os = "linux") => {
            let next = "run it on a server, or set up servers from this computer with `skep host add`";
            return Err(Failure::new(format!("{program}: '{path}' needs Linux, and this program is only the client: {next}")));
        }
        Body::External => {
            return Err(Failure::new(format!("{program}: '{path}' does not accept global flags before the command")));
        }
    };
    let matches = match read::read(command, &path, &words[length..]) {
        Ok(matches) => matches,
        Err(ParseError::Help) => return show_help(program, tree, &words[..length]),
        Err(error) => return Err(usage_failure(program, command, &path, error)),
    };
    let (config, warning) = ClientConfig::load(globals.text("config").map_or_else(config::default_dir, PathBuf::from));
    if let Some(warning) = warning {
        warn(&warning);
    }
    let (mut endpoint, context) = match endpoint(program, &globals, &config) {
        // The `context` commands must work even if the current context is invalid.
        Err(_) if path.starts_with("context ") => (local_endpoint(program, None)?, context_name(&globals, &config)),
        found => found?,
    };
    log::debug(format_args!("context {context}, daemon {endpoint}"));
    let _login = match &mut endpoint {
        DaemonAddress::Ssh(address) if ONE_LOGIN.contains(&path.as_str()) => SharedLogin::start(address),
        _ => None,
    };
    let mut app = App::new(program, config, endpoint);
    let has_host = globals.given("host") || std::env::var_os("DOCKER_HOST").is_some_and(|host| !host.is_empty());
    app.has_default_daemon = context == context::DEFAULT && !has_host;
    app.context = context;
    app.commands = tree;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|e| Failure::new(format!("start the runtime: {e}")))?;
    let result = runtime.block_on(async {
        match handler(&app, &matches).await {
            Err(failure) if program != "docker" => Err(advice::complete(&app, &path, failure).await),
            result => result,
        }
    });
    let result = result.map_err(|e| with_usage(program, command, &path, e));
    // A blocked thread that reads the terminal cannot be stopped; it ends with the process.
    runtime.shutdown_background();
    result
}

/// Runs a command line. `program` is the name that the program was called by, `tree` has its commands, and `words` are its arguments.
pub fn main(program: &str, tree: &'static [Command], build: BuildOrigin, words: &[String]) -> ExitCode {
    // Fails only if it is already set.
    let _ = BUILD.set(build);
    platform::enable_escape_sequences();
    let code = run(program, tree, words).unwrap_or_else(|failure| {
        if !failure.message.is_empty() {
            warn(&failure.message);
        }
        failure.code
    });
    ExitCode::from(code)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(text: &str) -> Vec<String> {
        text.split_whitespace().map(str::to_owned).collect()
    }

    #[test]
    fn api_version_is_the_lower_of_client_and_daemon() {
        assert_eq!(common_version("1.41"), "1.41");
        assert_eq!(common_version("1.60"), API_VERSION);
        assert_eq!(common_version(""), API_VERSION);
        assert_eq!(common_version("1.9"), "1.9");
    }

    #[test]
    fn local_socket_belongs_to_the_program_if_none_exists() {
        let socket = |program, existing: &[&str]| local_socket(program, |socket| existing.contains(&socket));
        assert_eq!(socket("skep", &[]), SKEP_SOCKET);
        assert_eq!(socket("docker", &[]), DOCKER_SOCKET);
        assert_eq!(socket("skep", &[DOCKER_SOCKET]), DOCKER_SOCKET);
        assert_eq!(socket("docker", &[DOCKER_SOCKET, SKEP_SOCKET]), SKEP_SOCKET);
    }

    #[test]
    fn invalid_command_lines_are_reported_as_by_docker() {
        let error = |program: &str, text: &str| run(program, TREE, &words(text)).unwrap_err();
        assert_eq!(error("skep", "foo").message, "skep: 'foo' is not a skep command.\n\nSee 'skep --help'");
        assert_eq!(
            error("skep", "swrm ls").message,
            "skep: 'swrm' is not a skep command.\n\nDid you mean this?\n\tswarm\n\nSee 'skep --help'"
        );
        for line in ["compose up", "service deploy"] {
            let message = error("skep", line).message;
            assert!(message.contains("\n\nDid you mean this?\n\tstack deploy\n"), "{message}");
        }
        assert_eq!(
            error("docker", "foo").message,
            "docker: unknown command: docker foo\n\nRun 'docker --help' for more information"
        );
        assert_eq!(
            error("docker", "node foo").message,
            "docker: unknown command: docker node foo\n\nUsage:  docker node\n\nRun 'docker node --help' for more information"
        );
        assert_eq!(error("skep", "-l loud node ls").message, "Unable to parse logging level: loud");
        let flag = error("docker", "node ls --foo");
        assert_eq!(flag.code, 125);
        assert_eq!(
            flag.message,
            "unknown flag: --foo\n\nUsage:  docker node ls [OPTIONS]\n\nRun 'docker node ls --help' for more information"
        );
        let replicas = "invalid argument \"three\" for \"--replicas\" flag: ";
        let line = "service create --replicas three nginx";
        assert!(error("skep", line).message.starts_with(&format!("{replicas}expected a whole number, 0 or more\n")));
        let go = "strconv.ParseUint: parsing \"three\": invalid syntax";
        assert!(error("docker", line).message.starts_with(&format!("{replicas}{go}\n")));
        assert!(error("docker", "service --foo").message.starts_with("unknown flag: --foo\n"));
        let few = error("docker", "node rm");
        assert_eq!(few.code, 1);
        assert_eq!(
            few.message,
            "docker: 'docker node rm' requires at least 1 argument\n\nUsage:  docker node rm [OPTIONS] NODE [NODE...]\n\n\
             See 'docker node rm --help' for more information"
        );
        assert_eq!(
            error("docker", "node ls a").message,
            "docker: 'docker node ls' accepts no arguments\n\nUsage:  docker node ls [OPTIONS]\n\n\
             Run 'docker node ls --help' for more information"
        );
    }
}
