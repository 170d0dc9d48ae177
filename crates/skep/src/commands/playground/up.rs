//! `skep playground up`: creates the playground, or compares a running one with the options.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Instant;

use clap::Args;
use skep_cli::output::{say, warn};
use skep_playground::network::NetworkKind;
use skep_playground::state::PlaygroundState;
use skep_playground::swarm::{MAX_HOSTS, Playground, down, host_names};
use skep_playground::{PlaygroundConfig, PlaygroundError};

use super::{hints, sudo};

/// Number of hosts without `--hosts`.
const HOSTS: u8 = 3;
/// Number of tasks of the web service.
const REPLICAS: u64 = 3;

#[derive(Debug, Default, Args)]
pub(crate) struct UpOptions {
    /// Number of hosts (default: 3)
    #[arg(long)]
    hosts: Option<u8>,
    /// Number of managers (default: 1)
    #[arg(long)]
    managers: Option<u8>,
    /// Network between the hosts: private, public, cloud (one-to-one NAT), providers, home (routers) or small-mtu (default: private)
    #[arg(long)]
    network: Option<NetworkKind>,
    /// Do not deploy the web service
    #[arg(long)]
    no_service: bool,
    /// Do not form a swarm, so that you can do it with `swarm init`
    #[arg(long, conflicts_with = "managers")]
    no_swarm: bool,
    /// Additional flag for the daemon of each host (can be repeated)
    #[arg(long, allow_hyphen_values = true)]
    daemon_flag: Vec<String>,
    /// Remove a running playground with all its data, and start over
    #[arg(long)]
    fresh: bool,
}

impl UpOptions {
    /// Returns the numbers of hosts and managers.
    fn numbers(&self) -> Result<(u8, u8), PlaygroundError> {
        let hosts = self.hosts.unwrap_or(HOSTS);
        // Before `--fresh` removes anything.
        if !(1..=MAX_HOSTS).contains(&hosts) {
            return Err(PlaygroundError::Invalid(format!(
                "invalid number of hosts {hosts}: must be between 1 and {MAX_HOSTS}"
            )));
        }
        let managers = if self.no_swarm { 0 } else { self.managers.unwrap_or(1) };
        if !self.no_swarm && (managers == 0 || managers > hosts) {
            let hint = if managers == 0 { ". For hosts without a swarm, use --no-swarm" } else { "" };
            return Err(PlaygroundError::Invalid(format!(
                "invalid number of managers {managers}: must be between 1 and {hosts}{hint}"
            )));
        }
        if managers > 1 && self.network == Some(NetworkKind::Home) {
            return Err(PlaygroundError::Invalid("hosts behind routers cannot be managers: leave out --managers".to_owned()));
        }
        Ok((hosts, managers))
    }

    /// Lists the given options that a running playground does not have.
    fn differences(&self, state: &PlaygroundState) -> Vec<String> {
        let mut found = Vec::new();
        let hosts = state.hosts.len();
        if let Some(requested) = self.hosts.filter(|requested| usize::from(*requested) != hosts) {
            found.push(format!("the number of hosts is {hosts}, not {requested}"));
        }
        match (self.managers, state.managers) {
            (Some(_), Some(0)) => found.push("its hosts were created without a swarm".to_owned()),
            (Some(requested), Some(managers)) if requested != managers => {
                found.push(format!("the number of managers is {managers}, not {requested}"));
            }
            _ => {}
        }
        if self.network.is_some_and(|requested| requested != state.network) {
            found.push("it has another kind of network".to_owned());
        }
        if self.no_swarm && state.managers != Some(0) {
            found.push("its hosts are in a swarm".to_owned());
        } else if self.no_service && state.service == Some(true) {
            found.push("it has the service web".to_owned());
        }
        let flags = state.hosts.first().map(|host| host.flags.as_slice()).unwrap_or_default();
        if !self.daemon_flag.is_empty() && self.daemon_flag != flags {
            let flags = if flags.is_empty() { "no additional flags".to_owned() } else { flags.join(" ") };
            found.push(format!("its daemons run with {flags}"));
        }
        found
    }
}

/// Runs the command.
pub(super) async fn run(options: UpOptions, place: PlaygroundConfig) -> Result<(), PlaygroundError> {
    let numbers = options.numbers()?;
    if !options.fresh {
        match PlaygroundState::read(&place) {
            Ok(state) if !state.unfinished => return again(&Playground::find(place)?, &options, &state).await,
            Ok(_) => say(format_args!("The last start of the playground was interrupted. Starting over.")),
            Err(PlaygroundError::NotUp) => {}
            Err(e) => {
                let hint = "to delete the playground and create a new one, use: skep playground up --fresh";
                return Err(PlaygroundError::Invalid(format!("{e}; {hint}")));
            }
        }
    }
    check_flags(&place, &options.daemon_flag)?;
    check_data(&place.data)?;
    down(&place)?;
    create(place.on(options.network.unwrap_or_default()), &options, numbers).await
}

/// Type of overlay file systems in `statfs`.
const OVERLAY: i64 = 0x794c_7630;

/// Fails if the data would be on an overlay file system, as in a container. The kernel does not mount the files of containers there.
fn check_data(data: &Path) -> Result<(), PlaygroundError> {
    let existing = data.ancestors().find(|path| path.exists()).unwrap_or(data);
    if !rustix::fs::statfs(existing).is_ok_and(|disk| disk.f_type == OVERLAY) {
        return Ok(());
    }
    let data = data.display();
    Err(PlaygroundError::Invalid(format!(
        "{data} is on an overlay file system, on which containers cannot start. Mount another one there: \
         `mkdir -p {data} && mount -t tmpfs tmpfs {data}`, or start this container with the option `--volume {data}`"
    )))
}

/// Fails if the daemons would not start with these flags.
fn check_flags(place: &PlaygroundConfig, flags: &[String]) -> Result<(), PlaygroundError> {
    if flags.is_empty() {
        return Ok(());
    }
    let mut check = Command::new(&place.binary);
    check.args(["daemon", "--validate", "--config-file", "/dev/null"]).args(flags).stdin(Stdio::null());
    // The hosts have this socket, and some flags are valid only with it.
    check.args(["--swarm-host", "unix:///run/skep/swarm.sock"]);
    let output = check.output().map_err(|e| PlaygroundError::Invalid(format!("check --daemon-flag: {e}")))?;
    if output.status.success() {
        return Ok(());
    }
    let errors = String::from_utf8_lossy(&output.stderr);
    let cause = errors.lines().next().unwrap_or_default().trim_start_matches("error: ");
    Err(PlaygroundError::Invalid(format!("invalid --daemon-flag: {cause}. For all flags, see: skep daemon --help")))
}

async fn create(place: PlaygroundConfig, options: &UpOptions, (hosts, managers): (u8, u8)) -> Result<(), PlaygroundError> {
    let begin = Instant::now();
    let step = |what: &str| say(format_args!("{:>5.1} s  {what}", begin.elapsed().as_secs_f64()));
    let count = |number: u8, what: &str| format!("{number} {what}{}", if number == 1 { "" } else { "s" });
    let playground = Playground::up(place, &host_names(hosts), &options.daemon_flag).await?;
    step(&format!("started {}", count(hosts, "host")));
    if managers > 0 {
        playground.form(usize::from(managers)).await?;
        step(&format!("formed a swarm with {}", count(managers, "manager")));
    }
    playground.load_demo().await?;
    step("loaded the demo image skep/whoami on each host");
    let service = managers > 0 && !options.no_service;
    if service {
        playground.deploy_demo(REPLICAS, hints::WEB_PORT).await?;
        step(&format!("started the service web with {REPLICAS} replicas"));
    }
    PlaygroundState::change(&playground.place, |state| {
        (state.managers, state.service, state.unfinished) = (Some(managers), Some(service), false);
    })?;
    finish(&playground).await
}

/// Reports a playground that exists already. Its hosts are started if the machine was rebooted.
async fn again(playground: &Playground, options: &UpOptions, state: &PlaygroundState) -> Result<(), PlaygroundError> {
    let differences = options.differences(state);
    if !differences.is_empty() {
        let given: Vec<String> =
            std::env::args().skip_while(|word| word != "up").skip(1).map(|word| super::sudo::quoted(&word)).collect();
        return Err(PlaygroundError::Invalid(format!(
            "a playground is running already, with other options: {}.\n\
             To keep it, use: skep playground up\n\
             To replace it and delete its data, use: skep playground up --fresh {}",
            differences.join(", "),
            given.join(" ")
        )));
    }
    let started = playground.resume().await?;
    let state =
        if started { "The hosts of the playground are running again, with their data" } else { "The playground is running" };
    say(format_args!("{state}. To start over, use: skep playground up --fresh"));
    finish(playground).await
}

/// Creates the user's context and prints what to do next.
async fn finish(playground: &Playground) -> Result<(), PlaygroundError> {
    let added = match sudo::caller() {
        Some(user) => playground.add_context(user),
        None => Err(PlaygroundError::Invalid("the user who called sudo has no home directory".to_owned())),
    };
    // The playground is usable without it.
    if let Err(e) = &added {
        warn(&format!("The docker context was not created: {e}"));
    }
    say(format_args!(""));
    hints::print(playground, added.is_ok()).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_given_options_are_compared_with_the_running_playground() {
        let place = PlaygroundConfig::standard("skep".into());
        let hosts = host_names(3).into_iter().zip(1..);
        let hosts = hosts.map(|(name, number)| skep_playground::host::PlaygroundHost::new(&place, name, number, &[])).collect();
        let state = PlaygroundState { hosts, managers: Some(1), service: Some(true), ..PlaygroundState::default() };
        assert!(UpOptions::default().differences(&state).is_empty());
        let same = UpOptions { hosts: Some(3), managers: Some(1), ..UpOptions::default() };
        assert!(same.differences(&state).is_empty());
        let other = UpOptions { hosts: Some(5), managers: Some(3), no_service: true, ..UpOptions::default() };
        let expected = ["the number of hosts is 3, not 5", "the number of managers is 1, not 3", "it has the service web"];
        assert_eq!(other.differences(&state), expected);
        let plain = UpOptions { no_swarm: true, daemon_flag: vec!["--debug".to_owned()], ..UpOptions::default() };
        assert_eq!(plain.differences(&state), ["its hosts are in a swarm", "its daemons run with no additional flags"]);
    }
}
