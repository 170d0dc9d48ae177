//! The command tree. Each module below contains one group of commands. Top-level commands such as `ps` and `run` are
//! group members under a shorter name.

mod build;
pub mod container;
mod context;
mod doctor;
mod each;
mod entry;
mod entry_logs;
pub mod files;
pub mod image;
pub mod inspect;
mod login;
pub mod network;
pub mod node;
mod preview;
mod protect;
mod prune;
mod recover;
pub mod service;
mod shell;
pub mod stack;
pub mod swarm;
pub mod system;
pub mod tasks;
mod top;
mod ui;
mod up;
pub mod volume;
pub mod why;

use crate::app::Failure;
use crate::grammar::read::{self, ParseError};
use crate::grammar::{Command, Matches, find};

/// Flags that many commands share.
pub const FORMAT: &str = "--format string Format output using 'table', 'table TEMPLATE', 'json' or a Go template for each row";
pub(crate) const FILTER: &str = "-f --filter filter* Filter output based on conditions provided";
pub(crate) const INSPECT_FORMAT: &str = "-f --format string Format output using 'json' or a Go template";

/// The commands of this crate. The binary adds those of `install` and `migrate`.
pub static TREE: &[Command] = &[
    container::RUN,
    container::CREATE,
    container::START_CMD,
    container::STOP_CMD,
    container::RESTART,
    container::KILL_CMD,
    container::RM_CMD.renamed("rm"),
    container::LS_CMD.renamed("ps"),
    container::LOGS_CMD,
    container::EXEC_CMD,
    container::ATTACH_CMD,
    container::WAIT,
    container::RENAME,
    container::PAUSE,
    container::UNPAUSE,
    container::PORT,
    top::TOP,
    container::STATS_CMD,
    container::UPDATE_CMD,
    container::CP_CMD,
    container::DIFF,
    container::EXPORT_CMD,
    container::COMMIT_CMD,
    container::GROUP,
    build::BUILD,
    build::GROUP,
    image::LS_CMD.renamed("images"),
    image::PULL_CMD,
    image::PUSH,
    image::LOAD_CMD,
    image::IMPORT_CMD,
    image::TAG,
    image::RM_CMD.renamed("rmi"),
    image::HISTORY_CMD,
    image::SAVE_CMD,
    image::SEARCH_CMD,
    image::GROUP,
    image::manifest::GROUP,
    login::LOGIN,
    login::LOGOUT,
    inspect::INSPECT,
    network::GROUP,
    volume::GROUP,
    node::GROUP,
    service::GROUP,
    stack::GROUP,
    up::UP,
    up::down::DOWN,
    protect::PROTECT,
    recover::RECOVER,
    preview::GROUP,
    entry::GROUP,
    files::SECRET,
    files::CONFIG,
    context::GROUP,
    why::WHY,
    ui::UI,
    ui::LINK,
    ui::SESSIONS,
    ui::RM,
    shell::COMPLETION,
    shell::MAN,
    swarm::GROUP,
    system::GROUP,
    system::INFO,
    system::VERSION,
    system::EVENTS,
    system::PING,
    Command::external("daemon", "Run the daemon"),
    Command::external("playground", "Run a swarm of several hosts on this machine for testing"),
    Command::external("demo-image", "Create an archive of the demo image, a small web server"),
];

/// Finds the command for these words and parses its options, for commands that consist of others.
pub(crate) fn parse(words: &[String]) -> Result<(&'static Command, Matches), Failure> {
    let unknown = || Failure::new(format!("no such command: {}", words.join(" ")));
    let (command, path, used) = find(TREE, words).ok_or_else(unknown)?;
    let matches = read::read(command, &path, &words[used..]).map_err(|error| match error {
        ParseError::Help => unknown(),
        ParseError::Flag(text) | ParseError::Value(text, _) | ParseError::UnknownFlag(text, _) | ParseError::Arity(text) => {
            Failure::new(text)
        }
    })?;
    Ok((command, matches))
}

#[cfg(test)]
pub(crate) mod tests {
    use crate::grammar::{Matches, find, read};

    /// Reads JSON as a type of `/skep/v1`. A test with it fails if a field that it needs gets another name.
    pub(crate) fn sample<T: serde::de::DeserializeOwned>(json: &serde_json::Value) -> T {
        T::deserialize(json).unwrap()
    }

    /// Parses a command line, split at spaces.
    pub(crate) fn read(line: &str) -> Matches {
        words(&line.split_whitespace().map(str::to_owned).collect::<Vec<_>>())
    }

    /// Parses the words of a command line.
    pub(crate) fn words(words: &[String]) -> Matches {
        let (command, path, used) = find(super::TREE, words).unwrap_or_else(|| panic!("no command {words:?}"));
        read::read(command, &path, &words[used..]).unwrap_or_else(|e| panic!("{words:?}: {e:?}"))
    }
}
