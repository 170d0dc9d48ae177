//! Git repositories, downloaded with the `git` of this host.
//!
//! The files, keys and settings of the host's users have no effect. Credentials come from the client only: the secrets
//! `GIT_AUTH_TOKEN` and `GIT_AUTH_HEADER`, and its SSH agent.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rustix::fs::{AtFlags, CWD, Timespec, Timestamps, utimensat};
use skep_dockerfile::SshMount;
use skep_host_api::reach::FileSelection;
use tokio::process::Command;

use crate::address::GitAddress;
use crate::agent::AgentSocket;
use crate::client::BuildClient;
use crate::order::BuildFailure;
use crate::scratch::Scratch;
use crate::shared::BuilderState;
use crate::workshop::{CopyJob, ReadTree, WriteTarget, exact};

/// Max length of the error text that is passed on from `git`.
const MAX_ERROR: usize = 2_000;
/// Max length of the path of a socket.
const MAX_SOCKET: usize = 107;

/// A part of a repository, with the client's credentials.
pub(crate) struct Repository {
    address: GitAddress,
    access: GitEnvironment,
}

/// Files of a commit, in the subdirectory `files`.
pub(crate) struct Checkout {
    pub(crate) scratch: Scratch,
    /// Time of the commit, or of the last change of a download, in seconds since 1970.
    pub(crate) time: Option<i64>,
    /// The only file is a Dockerfile, regardless of its name on the server.
    pub(crate) is_dockerfile: bool,
    /// ID of the commit, or digest of the download.
    pub(crate) digest: Option<String>,
}

impl Checkout {
    pub(crate) fn new(scratch: Scratch, time: Option<i64>) -> Self {
        Self { scratch, time, is_dockerfile: false, digest: None }
    }
}

/// The environment in which `git` runs.
#[derive(Default)]
struct GitEnvironment {
    variables: Vec<(String, String)>,
    /// Connection to the client's SSH agent, and the directory with the files of `ssh`. Both must exist while `git` runs.
    _kept: Option<(Option<AgentSocket>, Scratch)>,
    /// Added to errors.
    advice: String,
}

/// Returns the command that replaces `ssh`. It reads neither the settings nor the keys of the host's users. `agent` is the socket of the
/// client's agent.
fn ssh(agent: Option<&Path>, known_hosts: &Path, is_known: bool) -> String {
    let agent = agent.map_or("none".to_owned(), |path| path.display().to_string());
    // The first connection of a build accepts the server's key, unless the client has sent the key.
    let check = if is_known { "yes" } else { "accept-new" };
    let options = [
        "IdentityFile=none".to_owned(),
        format!("IdentityAgent=\"{agent}\""),
        format!("UserKnownHostsFile=\"{}\"", known_hosts.display()),
        "GlobalKnownHostsFile=/dev/null".to_owned(),
        format!("StrictHostKeyChecking={check}"),
        "BatchMode=yes".to_owned(),
    ];
    let quoted = options.iter().map(|option| format!(" -o '{}'", option.replace('\'', r"'\''")));
    ["ssh -F none".to_owned()].into_iter().chain(quoted).collect()
}

/// Returns the names of the secrets for a server in the order in which they apply, and whether each is a token.
fn secrets(host: &str) -> impl Iterator<Item = (String, bool)> {
    // A secret for this server takes precedence, and then a complete header.
    [format!(".{host}"), String::new()].into_iter().flat_map(|end| {
        [("GIT_AUTH_HEADER", false), ("GIT_AUTH_TOKEN", true)].map(|(name, is_token)| (format!("{name}{end}"), is_token))
    })
}

impl GitEnvironment {
    async fn open(address: &GitAddress, shared: &BuilderState, client: &Arc<dyn BuildClient>) -> Result<Self, BuildFailure> {
        if address.is_ssh() { Self::ssh(address, shared, client).await } else { Self::http(address, client).await }
    }

    async fn ssh(address: &GitAddress, shared: &BuilderState, client: &Arc<dyn BuildClient>) -> Result<Self, BuildFailure> {
        let scratch = shared.scratches.make()?;
        let known_hosts = scratch.path().join("known_hosts");
        std::fs::write(&known_hosts, &address.known_hosts)
            .map_err(|e| BuildFailure::new(format!("write the keys of SSH servers: {e}")))?;
        let mount = SshMount { id: address.agent.clone(), required: false, owner: (0o600, 0, 0) };
        let agent = AgentSocket::open(client, &mount, scratch.sub("agent")?).await?;
        let advice = if agent.is_some() {
            String::new()
        } else {
            format!(". The client offers no SSH agent: start one and add --ssh {}", address.agent)
        };
        let socket = agent.as_ref().map(|agent| agent.socket.as_path());
        if let Some(socket) = socket.filter(|socket| socket.as_os_str().len() > MAX_SOCKET) {
            let text = "is too long for a socket: use a data root with a shorter path";
            return Err(BuildFailure::new(format!("use the SSH agent of the client: the path {} {text}", socket.display())));
        }
        let command = ssh(socket, &known_hosts, !address.known_hosts.is_empty());
        Ok(Self { variables: vec![("GIT_SSH_COMMAND".to_owned(), command)], _kept: Some((agent, scratch)), advice })
    }

    async fn http(address: &GitAddress, client: &Arc<dyn BuildClient>) -> Result<Self, BuildFailure> {
        let Some((scope, host)) = address.server() else { return Ok(Self::default()) };
        for (name, is_token) in secrets(host) {
            let Some(value) = client.secret(&name).await? else { continue };
            let text = std::str::from_utf8(&value)
                .map_err(|_| BuildFailure::invalid(format!("the secret {name} is not text")))?
                .trim();
            let header =
                if is_token { format!("basic {}", STANDARD.encode(format!("x-access-token:{text}"))) } else { text.to_owned() };
            // Other users of the host can see arguments, but not the environment.
            let variables = [
                ("GIT_CONFIG_COUNT", "1".to_owned()),
                ("GIT_CONFIG_KEY_0", format!("http.{scope}.extraHeader")),
                ("GIT_CONFIG_VALUE_0", format!("Authorization: {header}")),
            ];
            let variables = variables.map(|(name, value)| (name.to_owned(), value)).to_vec();
            return Ok(Self { variables, ..Self::default() });
        }
        let advice = ". If the repository is private, add --secret id=GIT_AUTH_TOKEN".to_owned();
        Ok(Self { advice, ..Self::default() })
    }

    /// Returns `git` with its environment.
    fn command(&self) -> Command {
        let mut command = Command::new("git");
        command.env_clear().env("PATH", std::env::var_os("PATH").unwrap_or_default());
        for (key, value) in
            [("HOME", "/nonexistent"), ("GIT_CONFIG_NOSYSTEM", "1"), ("GIT_TERMINAL_PROMPT", "0"), ("LC_ALL", "C")]
        {
            command.env(key, value);
        }
        // `ssh` finds the home directory without `HOME`. A repository with HTTP may have submodules with SSH.
        command.env("GIT_SSH_COMMAND", ssh(None, Path::new("/dev/null"), false));
        // `git` notes who fetched. Otherwise it derives an address from the host's name, which takes 20 s where no name server answers.
        command.env("GIT_COMMITTER_NAME", "skep").env("GIT_COMMITTER_EMAIL", "skep@localhost");
        // A repository must not read other files of the host through its submodules.
        command.env("GIT_ALLOW_PROTOCOL", "http:https:git:ssh");
        command.envs(self.variables.iter().map(|(name, value)| (name, value)));
        command
    }

    /// Runs `git` and returns its output.
    async fn git(&self, at: Option<&Path>, args: &[&str]) -> Result<String, BuildFailure> {
        let mut command = self.command();
        command.args(args).current_dir(at.unwrap_or(Path::new("/"))).stdin(Stdio::null()).kill_on_drop(true);
        let operation = args.first().copied().unwrap_or_default();
        let done = command.output().await.map_err(|e| match e.kind() {
            std::io::ErrorKind::NotFound => {
                BuildFailure::new("git is not installed on the daemon's host: install it to use Git repositories")
            }
            _ => BuildFailure::new(format!("run git {operation}: {e}")),
        })?;
        if done.status.success() {
            return Ok(String::from_utf8_lossy(&done.stdout).into_owned());
        }
        let error: String = String::from_utf8_lossy(&done.stderr).trim().chars().take(MAX_ERROR).collect();
        let is_refused =
            ["Username", "Authentication", "Permission denied", "not found", "403"].iter().any(|part| error.contains(part));
        let advice = if is_refused { &self.advice } else { "" };
        // The advice begins with a full stop, with which the texts of `ssh` end.
        let error = if advice.is_empty() { error.as_str() } else { error.trim_end_matches('.') };
        Err(BuildFailure::new(format!("git {operation} failed: {error}{advice}")))
    }
}

impl Repository {
    /// Gets the client's credentials for a repository.
    pub(crate) async fn open(
        address: GitAddress,
        shared: &BuilderState,
        client: &Arc<dyn BuildClient>,
    ) -> Result<Self, BuildFailure> {
        let source = address.identifier();
        if let Some(other) = client.permit(&source).await? {
            let text = "replacing a Git repository is not supported";
            return Err(BuildFailure::invalid(format!("the source policy replaces {source} by {other}: {text}")));
        }
        shared.workshop.store.check_server(&address.url).await?;
        let access = GitEnvironment::open(&address, shared, client).await?;
        Ok(Self { address, access })
    }

    /// Returns the commit that the address means now.
    pub(crate) async fn commit(&self) -> Result<String, BuildFailure> {
        let GitAddress { reference, checksum, by_commit, url, .. } = &self.address;
        let is_chosen = *by_commit || reference.is_empty();
        if is_chosen && is_commit(checksum) {
            return Ok(checksum.clone());
        }
        if *by_commit {
            return Err(BuildFailure::invalid("fetch-by-commit needs the complete ID of a commit: add commit=ID"));
        }
        let found = if is_commit(reference) { reference.clone() } else { self.resolve(url, reference).await? };
        if !found.starts_with(checksum.as_str()) {
            return Err(BuildFailure::new(format!("expected checksum to match {checksum}, got {found}")));
        }
        Ok(found)
    }

    async fn resolve(&self, url: &str, reference: &str) -> Result<String, BuildFailure> {
        let requested = if reference.is_empty() { "HEAD" } else { reference };
        let listed =
            self.access.git(None, &["ls-remote", "--quiet", "--", url, requested, &format!("{requested}^{{}}")]).await?;
        let missing = || BuildFailure::new(format!("the Git repository {url} has no branch, tag or commit {requested}"));
        find(&listed, requested).filter(|id| is_commit(id)).ok_or_else(missing)
    }

    /// Downloads one commit into a new directory, and returns the requested files.
    pub(crate) async fn fetch(&self, shared: &BuilderState, commit: &str, keep_git: bool) -> Result<Checkout, BuildFailure> {
        let scratch = shared.scratches.make()?;
        let clone = scratch.sub("clone")?;
        let at = Some(clone.as_path());
        let git = async |args: &[&str]| self.access.git(at, args).await;
        git(&["init", "--quiet"]).await?;
        git(&["remote", "add", "--", "origin", &self.address.url]).await?;
        if git(&["fetch", "--quiet", "--depth", "1", "--", "origin", commit]).await.is_err() {
            // Some servers provide single commits only as a part of the whole history.
            git(&["fetch", "--quiet", "--tags", "--", "origin", "+refs/heads/*:refs/remotes/origin/*"]).await?;
        }
        git(&["checkout", "--quiet", "--detach", commit]).await?;
        if self.address.submodules {
            git(&["submodule", "--quiet", "update", "--init", "--recursive", "--depth", "1"]).await?;
        }
        let time = git(&["log", "-1", "--format=%ct"]).await?.trim().parse().ok();
        if let Some(time) = time.filter(|_| self.address.commit_times) {
            let root = clone.clone();
            let set = tokio::task::spawn_blocking(move || set_times(root, time)).await;
            let set = set.unwrap_or_else(|e| Err(std::io::Error::other(e)));
            set.map_err(|e| BuildFailure::new(format!("set the times of the files from {}: {e}", self.address.url)))?;
        }
        let keep_git = keep_git || self.address.keep_git;
        let excluded = if keep_git { Vec::new() } else { vec!["**/.git".to_owned()] };
        let selection = FileSelection { excluded, ..exact(&self.address.directory) };
        select(shared, &scratch, clone, selection).await?;
        Ok(Checkout { digest: Some(commit.to_owned()), ..Checkout::new(scratch, time) })
    }
}

/// Copies the requested part, because its directory may be a symlink.
async fn select(
    shared: &BuilderState,
    scratch: &Scratch,
    clone: PathBuf,
    selection: FileSelection,
) -> Result<(), BuildFailure> {
    let (files, mounts) = (scratch.sub("files")?, scratch.sub("mounts")?);
    let job = CopyJob {
        sources: vec![(ReadTree::Directory(clone.clone()), selection)],
        target: "/".to_owned(),
        owner: "0:0".to_owned(),
        ..CopyJob::default()
    };
    shared.workshop.copy(job, WriteTarget::Directory(files), mounts).await?;
    // The rest is removed together with the other files of the build.
    let _ = tokio::task::spawn_blocking(move || skep_archive::remove_tree(&clone)).await;
    Ok(())
}

/// Gives all files below a directory the same time.
fn set_times(root: PathBuf, seconds: i64) -> std::io::Result<()> {
    let time = Timespec { tv_sec: seconds, tv_nsec: 0 };
    let times = Timestamps { last_access: time, last_modification: time };
    let mut waiting = vec![root];
    let mut done = Vec::new();
    while let Some(path) = waiting.pop() {
        // A link is not followed: it may lead to other files of the host.
        if path.symlink_metadata()?.is_dir() {
            for entry in std::fs::read_dir(&path)? {
                waiting.push(entry?.path());
            }
        }
        done.push(path);
    }
    done.iter().try_for_each(|path| utimensat(CWD, path, &times, AtFlags::SYMLINK_NOFOLLOW).map_err(Into::into))
}

/// Finds a branch or tag in the output of `git ls-remote`. As with `git checkout`, branches take precedence.
fn find(listed: &str, reference: &str) -> Option<String> {
    let short = reference.strip_prefix("refs/").unwrap_or(reference);
    let lines: Vec<(&str, &str)> = listed.lines().filter_map(|line| line.split_once('\t')).collect();
    let id = |name: String| lines.iter().find(|(_, listed)| *listed == name).map(|(id, _)| (*id).to_owned());
    ["", "refs/", "refs/heads/", "refs/tags/"].iter().find_map(|prefix| {
        // An annotated tag is listed with its own ID and, after `^{}`, with that of its commit.
        id(format!("{prefix}{short}^{{}}")).or_else(|| id(format!("{prefix}{short}")))
    })
}

fn is_commit(text: &str) -> bool {
    matches!(text.len(), 40 | 64) && text.bytes().all(|b| b.is_ascii_hexdigit())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a variable of the environment in which `git` runs.
    fn variable(access: &GitEnvironment, name: &str) -> String {
        let command = access.command();
        let found = command.as_std().get_envs().find(|(key, _)| *key == name).and_then(|(_, value)| value);
        found.map(|value| value.to_string_lossy().into_owned()).unwrap_or_default()
    }

    #[test]
    fn ssh_uses_neither_settings_nor_keys_of_the_host() {
        let command = variable(&GitEnvironment::default(), "GIT_SSH_COMMAND");
        for part in ["ssh -F none ", "'IdentityFile=none'", "'IdentityAgent=\"none\"'", "'GlobalKnownHostsFile=/dev/null'"] {
            assert!(command.contains(part), "{part}: {command}");
        }
        let command = ssh(Some(Path::new("/it's/agent")), Path::new("/a b"), true);
        assert!(command.contains(r#"'IdentityAgent="/it'\''s/agent"'"#) && command.contains("StrictHostKeyChecking=yes"));
        assert!(
            command.contains("-F none")
                && command.contains("IdentityFile=none")
                && command.contains("UserKnownHostsFile=\"/a b\"")
        );
    }

    #[test]
    fn a_secret_for_the_server_takes_precedence() {
        let names: Vec<String> = secrets("a.org:8443").map(|(name, _)| name).collect();
        assert_eq!(names, ["GIT_AUTH_HEADER.a.org:8443", "GIT_AUTH_TOKEN.a.org:8443", "GIT_AUTH_HEADER", "GIT_AUTH_TOKEN"]);
    }

    #[test]
    fn git_need_not_look_up_the_name_of_the_host() {
        let names = ["GIT_COMMITTER_NAME", "GIT_COMMITTER_EMAIL"].map(|name| variable(&GitEnvironment::default(), name));
        assert!(names.iter().all(|name| !name.is_empty()), "{names:?}");
    }

    #[test]
    fn all_files_get_the_time_of_the_commit() {
        let dir = tempfile::tempdir().expect("a directory");
        std::fs::create_dir_all(dir.path().join("a/b")).expect("created");
        std::fs::write(dir.path().join("a/b/c"), "x").expect("written");
        std::os::unix::fs::symlink("/nowhere", dir.path().join("a/link")).expect("linked");
        set_times(dir.path().to_owned(), 1_000).expect("set");
        for path in ["", "a", "a/b", "a/b/c", "a/link"] {
            let time = dir.path().join(path).symlink_metadata().and_then(|m| m.modified()).expect("a time");
            assert_eq!(time.duration_since(std::time::UNIX_EPOCH).expect("later").as_secs(), 1_000, "{path}");
        }
    }

    #[test]
    fn references_are_found_like_in_git_checkout() {
        let listed =
            "1\tHEAD\n2\trefs/heads/feature/main\n3\trefs/heads/main\n4\trefs/tags/main\n5\trefs/tags/v1\n6\trefs/tags/v1^{}";
        for (reference, id) in [
            ("HEAD", Some("1")),
            ("main", Some("3")),
            ("tags/main", Some("4")),
            ("refs/tags/v1", Some("6")),
            ("refs/heads/main", Some("3")),
            ("v1", Some("6")),
            ("x", None),
        ] {
            assert_eq!(find(listed, reference).as_deref(), id, "{reference}");
        }
    }
}
