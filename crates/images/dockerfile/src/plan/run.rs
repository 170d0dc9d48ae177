//! Steps of `RUN`.

use super::{Here, MARK, NewStep, Planner, StageState};
use crate::config::with_shell;
use crate::fault::Fault;
use crate::graph::{CacheMount, FileSource, RunStep, SecretMount, SshMount, StepMount, StepMountKind, StepNetwork, StepWork};
use crate::instruction::{CommandForm, Instruction, RunText};
use crate::lines::Heredoc;
use crate::mount::{MountText, MountType};
use crate::path::{absolute, base, clean};
use crate::recipe::Recipe;

/// Build argument that separates the cache mounts of builds.
const CACHE_NAMESPACE: &str = "BUILDKIT_CACHE_MOUNT_NS";

/// Directory in which a script from a heredoc is placed.
const SCRIPTS: &str = "/dev/pipes";
/// Host name of steps, unless `BUILDKIT_SANDBOX_HOSTNAME` sets another one.
const HOSTNAME: &str = "buildkitsandbox";
/// Variables for proxies. They need no declaration and do not influence the cache.
const PROXIES: [&str; 5] = ["HTTP_PROXY", "HTTPS_PROXY", "FTP_PROXY", "NO_PROXY", "ALL_PROXY"];

/// True for a variable with a proxy, in upper or lower case.
pub(super) fn is_proxy(name: &str) -> bool {
    PROXIES.iter().any(|known| known.eq_ignore_ascii_case(name))
}

/// Returns the first line of a heredoc, for clients.
fn summary(text: &str) -> String {
    let text = text.trim();
    text.split_once('\n').map_or(text.to_owned(), |(first, _)| format!("{}...", first.trim_end()))
}

/// Inserts a step into the inputs and returns its position.
fn position(inputs: &mut Vec<usize>, step: usize) -> usize {
    inputs.iter().position(|input| *input == step).unwrap_or_else(|| {
        inputs.push(step);
        inputs.len() - 1
    })
}

/// Adds the origin of files to a recipe. Steps are named by their position in the inputs, whose results have keys of their own.
pub(super) fn add_source(recipe: Recipe, source: &FileSource, inputs: &[usize]) -> Recipe {
    match source {
        FileSource::Context(name) => recipe.text("context").text(name),
        FileSource::Step(step) => {
            let at = inputs.iter().position(|input| input == step).unwrap_or(usize::MAX);
            recipe.text("step").number(at as u64)
        }
    }
}

/// The complete command of a step.
struct StepCommand {
    args: Vec<String>,
    script: Option<Vec<u8>>,
    /// Addition to the step's name.
    suffix: String,
}

/// Returns the command with the texts of its heredocs.
fn line(state: &StageState, run: &RunText) -> StepCommand {
    let (CommandForm::Shell(text), Some(first)) = (&run.command, run.heredocs.first()) else {
        return StepCommand { args: with_shell(&state.config, &run.command), script: None, suffix: String::new() };
    };
    if Heredoc::of(text).is_none() {
        // The shell passes the texts on.
        let texts = run.heredocs.iter().map(|heredoc| format!("\n{}{}", heredoc.text, heredoc.name));
        let whole: String = [text.clone()].into_iter().chain(texts).collect();
        return StepCommand {
            args: with_shell(&state.config, &CommandForm::Shell(whole)),
            script: None,
            suffix: String::new(),
        };
    }
    let content = first.content();
    let suffix = format!(" ({})", summary(&content));
    if content.starts_with("#!") {
        let name = Some(base(&first.name)).filter(|name| !["", ".", ".."].contains(name)).unwrap_or("script");
        return StepCommand { args: vec![format!("{SCRIPTS}/{name}")], script: Some(content.into_bytes()), suffix };
    }
    StepCommand { args: with_shell(&state.config, &CommandForm::Shell(content)), script: None, suffix }
}

impl Planner<'_> {
    pub(super) fn run(
        &mut self,
        here: &mut Here,
        state: &mut StageState,
        instruction: &Instruction,
        run: &RunText,
    ) -> Result<(), Fault> {
        // As in Docker, a command without words does nothing.
        if run.command == CommandForm::Exec(Vec::new()) {
            return Ok(());
        }
        let StepCommand { args, script, suffix } = line(state, run);
        let mut inputs = vec![state.top];
        let mut mounts: Vec<StepMount> = Vec::new();
        for (text, from) in &run.mounts {
            let sockets = mounts.iter().filter(|mount| matches!(mount.kind, StepMountKind::Ssh(_))).count();
            mounts.push(self.mount(here, state, instruction, (text, from), sockets, &mut inputs)?);
        }
        let network = self.network(run.network)?;
        let env = state.variables.entries();
        let mut recipe = Recipe::new("run")
            .texts(&args)
            .texts(&env)
            .text(&state.config.user)
            .text(&state.config.working_dir)
            .bytes(script.as_deref().unwrap_or_default())
            .number(network as u64)
            .each(&self.request.hosts, |recipe, (name, address)| recipe.text(name).text(address))
            .each(&mounts, |recipe, mount| add_mount(recipe, mount, &inputs));
        // Builds with caches of their own must not get the results of each other's credentials, either.
        if let Some(space) = self.setting(CACHE_NAMESPACE)
            && mounts.iter().any(|mount| matches!(mount.kind, StepMountKind::Secret(_) | StepMountKind::Ssh(_)))
        {
            recipe = recipe.text(space);
        }
        // The history shows the arguments of the build, because they influence the result.
        let masked = state.variables.masked();
        let values = state.args.iter().map(|name| format!("{name}={}", masked.get(name).unwrap_or_default()));
        let count = Some(state.args.len()).filter(|count| *count > 0).map(|count| format!("|{count}"));
        let words: Vec<String> = count.into_iter().chain(values).chain(args.clone()).collect();
        let created_by = format!("RUN {}{MARK}", words.join(" "));
        let mut variables = state.variables.clone();
        for mount in &mounts {
            if let StepMountKind::Secret(SecretMount { env: Some(name), .. }) = &mount.kind {
                variables.set(name, "****");
            }
        }
        let shown = format!("{}{suffix}", self.shown(&variables, &instruction.text));
        let work = StepWork::Run(Box::new(RunStep {
            shown: args.join(" "),
            args,
            env: self.with_proxies(env),
            user: state.config.user.clone(),
            directory: if state.config.working_dir.is_empty() { "/".to_owned() } else { state.config.working_dir.clone() },
            script,
            network,
            hostname: self.setting("BUILDKIT_SANDBOX_HOSTNAME").unwrap_or(HOSTNAME).to_owned(),
            hosts: self.request.hosts.clone(),
            mounts,
        }));
        self.advance(here, state, NewStep { instruction, inputs, work, recipe, shown, created_by })
    }

    /// Adds the client's proxies to an environment, in upper and lower case.
    fn with_proxies(&self, mut env: Vec<String>) -> Vec<String> {
        for (name, value) in &self.request.args {
            let (Some(value), Some(known)) = (value, PROXIES.iter().find(|known| known.eq_ignore_ascii_case(name))) else {
                continue;
            };
            for name in [(*known).to_owned(), known.to_ascii_lowercase()] {
                if !env.iter().any(|entry| entry.split_once('=').is_some_and(|(key, _)| key == name)) {
                    env.push(format!("{name}={value}"));
                }
            }
        }
        env
    }

    fn network(&self, own: Option<StepNetwork>) -> Result<StepNetwork, Fault> {
        let network = match (own, self.request.network.as_str()) {
            (Some(own), _) => own,
            // The client chooses the network of the whole build.
            (None, "host") => return Ok(StepNetwork::Host),
            (None, "none") => StepNetwork::None,
            (None, "" | "default" | "bridge") => StepNetwork::Default,
            (None, other) => {
                return Err(Fault::new(format!(
                    "network mode {other:?} is not supported for builds: use default, none or host"
                )));
            }
        };
        if network == StepNetwork::Host && !self.request.allows_host_network && self.request.network != "host" {
            return Err(Fault::new("network.host is not allowed"));
        }
        Ok(network)
    }

    fn mount(
        &mut self,
        here: &Here,
        state: &StageState,
        instruction: &Instruction,
        (text, from): (&str, &str),
        sockets: usize,
        inputs: &mut Vec<usize>,
    ) -> Result<StepMount, Fault> {
        let options = MountText::read(text, |value| self.expand(state, instruction, value))?;
        let directory = &state.config.working_dir;
        let owner = |mode| (options.mode.unwrap_or(mode), options.uid.unwrap_or(0), options.gid.unwrap_or(0));
        // Paths in a source cannot leave it.
        let path = absolute("/", &options.source).trim_start_matches('/').to_owned();
        let has_source = !from.is_empty() && matches!(options.kind, MountType::Bind | MountType::Cache);
        let source =
            if has_source || options.kind == MountType::Bind { Some(self.source(here.stage, ("mount", from))?) } else { None };
        if let Some(FileSource::Step(step)) = &source {
            position(inputs, *step);
        }
        let (target, kind) = match options.kind {
            MountType::Bind => {
                let from = source.unwrap_or(FileSource::Context(String::new()));
                (absolute(directory, &options.target), StepMountKind::Bind { from, path, writable: !options.readonly })
            }
            MountType::Tmpfs => (absolute(directory, &options.target), StepMountKind::Tmpfs { size: options.size }),
            MountType::Cache => {
                let name = if options.id.is_empty() { clean(&options.target) } else { options.id.clone() };
                let id = self.setting(CACHE_NAMESPACE).map_or(name.clone(), |space| format!("{space}/{name}"));
                let sharing = options.sharing.unwrap_or_default();
                let readonly = options.readonly;
                let from = source.map(|source| (source, path));
                let kind = StepMountKind::Cache(CacheMount { id, from, sharing, readonly, owner: owner(0o755) });
                (absolute(directory, &options.target), kind)
            }
            MountType::Secret => {
                let id = [&options.id, &options.source].into_iter().find(|id| !id.is_empty());
                let id = id.cloned().unwrap_or_else(|| base(&options.target).to_owned());
                let target = match options.target.as_str() {
                    "" => format!("/run/secrets/{}", base(&id)),
                    target => absolute(directory, target),
                };
                // A secret in a variable becomes a file only if the instruction names one.
                let file = options.env.is_none() || !options.target.is_empty();
                let (env, required) = (options.env.clone(), options.required);
                (target, StepMountKind::Secret(SecretMount { id, file, env, required, owner: owner(0o400) }))
            }
            MountType::Ssh => {
                let id = if options.id.is_empty() { "default".to_owned() } else { options.id.clone() };
                let target = match options.target.as_str() {
                    "" => format!("/run/buildkit/ssh_agent.{sockets}"),
                    target => absolute(directory, target),
                };
                (target, StepMountKind::Ssh(SshMount { id, required: options.required, owner: owner(0o600) }))
            }
        };
        if target == "/" {
            return Err(Fault::new(format!("invalid mount target {target:?}")));
        }
        Ok(StepMount { target, kind })
    }
}

/// Adds a mount to a recipe. The contents of secrets and caches do not influence the result.
fn add_mount(recipe: Recipe, mount: &StepMount, inputs: &[usize]) -> Recipe {
    let recipe = recipe.text(&mount.target);
    match &mount.kind {
        StepMountKind::Bind { from, path, writable } => {
            add_source(recipe.text("bind"), from, inputs).text(path).number(u64::from(*writable))
        }
        StepMountKind::Cache(cache) => {
            let recipe = recipe.text("cache").text(&cache.id).number(u64::from(cache.readonly));
            match &cache.from {
                Some((from, path)) => add_source(recipe, from, inputs).text(path),
                None => recipe,
            }
        }
        StepMountKind::Secret(secret) => {
            let recipe = recipe.text("secret").text(&secret.id).text(secret.env.as_deref().unwrap_or_default());
            recipe.number(u64::from(secret.file)).number(u64::from(secret.required))
        }
        StepMountKind::Ssh(ssh) => recipe.text("ssh").text(&ssh.id).number(u64::from(ssh.required)),
        StepMountKind::Tmpfs { size } => recipe.text("tmpfs").number(*size),
    }
}
