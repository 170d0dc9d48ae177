//! Instructions that change only the configuration of an image.

use std::collections::BTreeMap;

use skep_units::signal;

use crate::fault::Fault;
use crate::image::{Healthcheck, RunConfig};
use crate::instruction::{CommandForm, InstructionKind};
use crate::path::absolute;
use crate::ports;
use crate::words::Expanded;

/// Shell of images that do not define one.
const DEFAULT_SHELL: [&str; 2] = ["/bin/sh", "-c"];

/// Sets an environment variable in an image's configuration.
pub(crate) fn set_variable(env: &mut Vec<String>, name: &str, value: &str) {
    let entry = format!("{name}={value}");
    match env.iter_mut().find(|old| old.split_once('=').map_or(old.as_str(), |(key, _)| key) == name) {
        Some(old) => *old = entry,
        None => env.push(entry),
    }
}

/// Returns a command with its shell.
pub(crate) fn with_shell(config: &RunConfig, command: &CommandForm) -> Vec<String> {
    match command {
        CommandForm::Exec(words) => words.clone(),
        CommandForm::Shell(line) if config.shell.is_empty() => {
            DEFAULT_SHELL.into_iter().map(str::to_owned).chain([line.clone()]).collect()
        }
        CommandForm::Shell(line) => config.shell.iter().chain([line]).cloned().collect(),
    }
}

/// Formats a list as `["a" "b"]`, like Go's `%q`.
fn quoted(words: &[String]) -> String {
    let words: Vec<String> = words.iter().map(|word| format!("{word:?}")).collect();
    format!("[{}]", words.join(" "))
}

fn shown_health(health: &Healthcheck) -> String {
    let time = |nanos: u64| skep_units::duration::format(i64::try_from(nanos).unwrap_or(i64::MAX));
    format!(
        "{{Test:[{}] Interval:{} Timeout:{} StartPeriod:{} StartInterval:{} Retries:{}}}",
        health.test.join(" "),
        time(health.interval),
        time(health.timeout),
        time(health.start_period),
        time(health.start_interval),
        health.retries,
    )
}

/// The effects of an instruction apart from the configuration.
#[derive(Debug, Default)]
pub(crate) struct AppliedInstruction {
    /// Text for the history of the image.
    pub(crate) shown: String,
    /// Variables that `ENV` has set.
    pub(crate) variables: Vec<(String, String)>,
    /// Ports that `EXPOSE` has named.
    pub(crate) ports: Vec<String>,
}

/// Applies an instruction. `has_own_cmd` is true if the same stage has set `CMD`. `expand` replaces variables.
///
/// Returns `None` for instructions that change more than the configuration.
pub(crate) fn apply(
    config: &mut RunConfig,
    has_own_cmd: &mut bool,
    kind: &InstructionKind,
    mut expand: impl FnMut(&str) -> Result<Expanded, Fault>,
) -> Result<Option<AppliedInstruction>, Fault> {
    let mut variables = Vec::new();
    let mut exposed = Vec::new();
    let mut one = |text: &str| expand(text).map(|expanded| expanded.text);
    let shown = match kind {
        InstructionKind::Env(env) => {
            // All values are those from before the instruction.
            for (name, value) in &env.pairs {
                variables.push((one(name)?, one(value)?));
            }
            let mut shown = "ENV".to_owned();
            for (name, value) in &variables {
                set_variable(&mut config.env, name, value);
                shown.push_str(&format!(" {name}={value}"));
            }
            shown
        }
        InstructionKind::Label(labels) => {
            let mut shown = "LABEL".to_owned();
            for (name, value) in &labels.pairs {
                let (name, value) = (one(name)?, one(value)?);
                shown.push_str(&format!(" {name}={value}"));
                config.labels.insert(name, value);
            }
            shown
        }
        InstructionKind::Cmd(command) => {
            config.cmd = with_shell(config, command);
            *has_own_cmd = true;
            format!("CMD {}", quoted(&config.cmd))
        }
        InstructionKind::Entrypoint(command) => {
            config.entrypoint = with_shell(config, command);
            // The arguments of the base image do not apply to a new entry point.
            if !*has_own_cmd {
                config.cmd.clear();
            }
            format!("ENTRYPOINT {}", quoted(&config.entrypoint))
        }
        InstructionKind::Shell(words) => {
            config.shell.clone_from(words);
            format!("SHELL [{}]", words.join(" "))
        }
        InstructionKind::User(user) => {
            config.user = one(user)?;
            format!("USER {}", config.user)
        }
        InstructionKind::Workdir(path) => {
            config.working_dir = absolute(&config.working_dir, &one(path)?);
            format!("WORKDIR {}", config.working_dir)
        }
        InstructionKind::StopSignal(text) => {
            let name = one(text)?;
            if signal::parse(&name).is_none() {
                return Err(Fault::new(format!("invalid signal: {name}")));
            }
            config.stop_signal = name;
            format!("STOPSIGNAL {}", config.stop_signal)
        }
        InstructionKind::Expose(arguments) => {
            for argument in arguments {
                for word in expand(argument)?.words {
                    exposed.extend(ports::parse(&word)?.ports);
                }
            }
            config.exposed_ports.extend(exposed.iter().map(|port| (port.clone(), BTreeMap::new())));
            format!("EXPOSE [{}]", exposed.join(" "))
        }
        InstructionKind::Volume(paths) => {
            let paths = paths.iter().map(|path| one(path)).collect::<Result<Vec<_>, _>>()?;
            if paths.iter().any(String::is_empty) {
                return Err(Fault::new("VOLUME specified can not be an empty string"));
            }
            config.volumes.extend(paths.iter().map(|path| (path.clone(), BTreeMap::new())));
            format!("VOLUME [{}]", paths.join(" "))
        }
        InstructionKind::Healthcheck(health) => {
            config.healthcheck = Some((**health).clone());
            format!("HEALTHCHECK {}", shown_health(health))
        }
        InstructionKind::OnBuild(trigger) => {
            config.on_build.push(trigger.clone());
            format!("ONBUILD {trigger}")
        }
        InstructionKind::From(_)
        | InstructionKind::Arg(_)
        | InstructionKind::Run(_)
        | InstructionKind::Copy(_)
        | InstructionKind::Maintainer(_) => return Ok(None),
    };
    Ok(Some(AppliedInstruction { shown, variables, ports: exposed }))
}
