//! `build`, and the `builder` commands for its cache. The daemon runs the build and reports events; this module sends the inputs, shows
//! the progress and passes on the result.

mod cache;
mod call;
mod context;
mod lint;
mod needed;
mod options;
mod output;
pub(super) mod private;
mod secret;
mod view;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::json;
use skep_dockerfile::{BuildRequest, Dockerfile};
use tokio::io::AsyncReadExt;

use super::FORMAT;
use super::image::pull;
use crate::app::{App, Failure, FailureKind};
use crate::client::{Counted, ResponseStream, Written, query, written};
use crate::config::auth;
use crate::grammar::{Arity, Command, Matches};
use crate::output::human::cause;
use crate::output::{print, warn};
use crate::response::typed;
use call::CallOption;
use context::{ArchiveParts, DockerfileSource, Inputs, Main};
use lint::Known;
use options::{BuildOptions, QueryParameters};
use output::{OutputDestination, Receiver};
use skep_own_api::build::BuildLine;
use view::{ProgressView, Style};

/// Header with the secrets.
const SECRETS: &str = "X-Skep-Build-Secrets";
const PRUNE: &str = "
    -a --all bool Remove all unused build cache, not just dangling ones
    --filter filter* Provide filter values (e.g., \"until=24h\")
    -f --force bool Do not prompt for confirmation
    --keep-storage bytes Amount of disk space to keep for cache
    --max-used-space bytes Remove build cache only while it is larger
    --min-free-space bytes Remove build cache only while the disk has less free space
    --reserved-space bytes Another name for --keep-storage";

/// `build`.
pub(super) const BUILD: Command = Command::new(
    "build",
    "[OPTIONS] PATH | URL | -",
    "Build an image from a Dockerfile",
    Arity::Exactly(1),
    &[options::FLAGS],
    |a, m| Box::pin(build(a, m)),
)
.with_examples(&["build -t web .", "build -f web.Dockerfile --target test --build-arg VERSION=2 .", "build --check ."]);
/// The command group. `buildx` is the name of Docker's plugin with the same commands.
pub(super) const GROUP: Command = Command::group(
    "builder",
    "Manage builds",
    &[
        BUILD,
        Command::new("prune", "[OPTIONS]", "Remove build cache", Arity::None, &[PRUNE], |a, m| Box::pin(cache::prune(a, m))),
        Command::new("du", "[OPTIONS]", "Show the disk usage of the build cache", Arity::None, &[FORMAT], |a, m| {
            Box::pin(cache::du(a, m))
        }),
    ],
)
.alias(&["buildx"]);

/// True if the daemon is Skep.
pub(super) async fn is_skep(app: &App) -> Result<bool, Failure> {
    let version = app.client().await?.call("GET", "/version", None).await?;
    Ok(version["Platform"]["Name"].as_str().is_some_and(|name| name.starts_with("Skep ")))
}

/// Fails if the daemon is not Skep, because other daemons do not report events.
async fn check_daemon(app: &App) -> Result<(), Failure> {
    if is_skep(app).await? {
        return Ok(());
    }
    let host = app.unversioned().host();
    Err(Failure::new(format!("the daemon at {host} is not Skep: build with Docker's client, which can use both")))
}

/// Sends the inputs and returns the events.
async fn send(
    app: &App,
    main: &Main,
    parts: ArchiveParts,
    path: &str,
    headers: &[(&str, &str)],
    view: &mut ProgressView,
) -> Result<ResponseStream, Failure> {
    let client = app.unversioned();
    let sent = if let Main::Archive(start) = main {
        let (reader, bytes) = Counted::new(std::io::Cursor::new(start.clone()).chain(tokio::io::stdin()));
        view.start_sending(bytes);
        view.during(client.send_with(path, headers, reader)).await
    } else {
        let pack = move |writer: std::io::PipeWriter| parts.write(writer);
        let Written { reader, bytes, work } = written(pack).map_err(|e| Failure::new(format!("make a pipe: {e}")))?;
        view.start_sending(bytes);
        let sent = view.during(client.send_with(path, headers, reader)).await;
        match work.await {
            // The daemon has stopped reading. Its response contains the reason.
            Ok(Err(e)) if e.kind() == std::io::ErrorKind::BrokenPipe => {}
            Ok(Err(e)) => return Err(Failure::new(format!("ERROR: read the build context: {e}"))),
            Err(e) => return Err(Failure::new(format!("ERROR: read the build context: {e}"))),
            Ok(Ok(())) => {}
        }
        sent
    };
    let stream = sent.map_err(|e| {
        let failure = Failure::from(e);
        match failure.message.strip_prefix("Error response from daemon: ") {
            Some(why) if failure.kind == FailureKind::Daemon => Failure::new(format!("ERROR: failed to solve: {why}")),
            _ => failure,
        }
    })?;
    view.end_sending();
    Ok(stream)
}

/// Shows the events until the build ends. Returns the ID of the image.
async fn follow(
    mut stream: ResponseStream,
    dockerfile: Option<&DockerfileSource>,
    names: &[String],
    receiver: &mut Receiver<'_>,
    view: &mut ProgressView,
) -> Result<String, Failure> {
    while let Some(event) = view.during(stream.json()).await? {
        match typed("an event of the build", event)? {
            BuildLine::Files { data } => {
                let piece = STANDARD.decode(data);
                let piece = piece.map_err(|e| Failure::new(format!("ERROR: invalid data from the daemon: {e}")))?;
                receiver.write(&piece).await?;
            }
            BuildLine::Built { image } => {
                receiver.end().await?;
                view.built(&image, &names.iter().map(|name| pull::canonical(name)).collect::<Vec<_>>());
                view.finish();
                return Ok(image);
            }
            BuildLine::Failed { message: why, lines, .. } => {
                view.finish();
                let excerpt =
                    dockerfile.map(|file| skep_dockerfile::excerpt(&file.text, &file.name, &lines)).unwrap_or_default();
                return Err(Failure::new(format!("{}{excerpt}ERROR: failed to solve: {why}", view.last_output())));
            }
            event => view.add(&event),
        }
    }
    view.finish();
    Err(Failure::new("ERROR: the connection to the daemon was lost before the build ended"))
}

fn write_file(path: &str, text: &str) -> Result<(), Failure> {
    std::fs::write(path, text).map_err(|e| Failure::new(format!("write {path}: {}", cause(&e))))
}

/// Writes the files of `--iidfile` and `--metadata-file`.
fn write_results(matches: &Matches, image: &str, names: &[String]) -> Result<(), Failure> {
    if let Some(path) = matches.text("iidfile") {
        write_file(path, image)?;
    }
    if let Some(path) = matches.text("metadata-file") {
        let mut all = json!({"containerimage.config.digest": image, "containerimage.digest": image});
        if !names.is_empty() {
            all["image.name"] = names.join(",").into();
        }
        write_file(path, &format!("{all:#}"))?;
    }
    Ok(())
}

/// A build after all options have been read.
struct BuildCommand<'a> {
    app: &'a App,
    inputs: Inputs,
    dockerfile: Option<Dockerfile>,
    request: BuildRequest,
    /// Parameters for the daemon, except those for the contexts.
    parameters: QueryParameters,
    /// Value of `--file`.
    chosen: String,
    /// Value of the header with the secrets.
    secrets: Option<String>,
    /// Names for the image.
    names: Vec<String>,
    output: OutputDestination,
    style: Style,
}

impl<'a> BuildCommand<'a> {
    /// Reads the options and the inputs. `inline` is the text of a Dockerfile that replaces the one in the context.
    fn read(app: &'a App, matches: &Matches, inline: Option<&str>) -> Result<Self, Failure> {
        options::check(matches)?;
        let proxies = app.config.proxy_variables(&app.unversioned().host());
        let BuildOptions { mut request, mut parameters } = options::read(matches, proxies, |name| std::env::var(name).ok())?;
        let chosen = matches.text_or_empty("file");
        let inputs = context::find(matches.arg(0), chosen, inline)?;
        request.ignored = inputs.ignored()?;
        let parse = |file: &DockerfileSource| skep_dockerfile::parse(&file.text).map_err(|fault| lint::failure(file, &fault));
        let dockerfile = inputs.dockerfile.as_ref().map(parse).transpose()?;
        let (output, names) = output::parse(matches.list("output"), matches.on("push"))?;
        parameters.extend(names.into_iter().map(|name| ("t", name)));
        parameters.extend(output.is_files().then(|| ("files", "1".to_owned())));
        let names: Vec<String> = parameters.iter().filter(|(key, _)| *key == "t").map(|(_, name)| name.clone()).collect();
        let environment = std::env::var("BUILDKIT_PROGRESS").unwrap_or_default();
        let style = view::style(matches.text("progress").unwrap_or(&environment), matches.on("quiet"), view::on_terminal())?;
        let secrets = secret::header(matches.list("secret"))?;
        let chosen = chosen.to_owned();
        Ok(Self { app, inputs, dockerfile, request, parameters, chosen, secrets, names, output, style })
    }

    /// Returns the base images that the daemon has.
    async fn known(&self) -> Result<Known, Failure> {
        match (&self.inputs.dockerfile, &self.dockerfile) {
            (Some(file), Some(dockerfile)) => {
                lint::known(self.app, dockerfile, &self.request).await.map_err(|fault| lint::failure(file, &fault))
            }
            _ => Ok(Known::new()),
        }
    }

    /// Runs the build and returns the ID of the image. `known` are the base images that the daemon has.
    async fn run(&self, known: &Known) -> Result<String, Failure> {
        // The daemon reports mistakes in the Dockerfile.
        let graph = self.dockerfile.as_ref().and_then(|dockerfile| dockerfile.sketch(&self.request, known).ok());
        let config = &self.app.config;
        let mut registries = lint::registries(config, graph.as_ref());
        registries.extend(options::cache_names(&self.parameters).iter().map(|name| auth::registry_of(name)));
        let credentials = auth::header_for_all(config, &registries);
        let mut headers = vec![("X-Registry-Config", credentials.as_str())];
        headers.extend(self.secrets.as_deref().map(|secrets| (SECRETS, secrets)));
        let (parts, more) = self.inputs.parts(&self.chosen, &self.request.contexts, graph.as_ref())?;
        let parameters = self.parameters.iter().chain(&more);
        let path = query("/skep/v1/build", &parameters.map(|(key, value)| (*key, value.as_str())).collect::<Vec<_>>());
        let mut view = ProgressView::new(self.style);
        let mut receiver = Receiver::new(&self.output);
        let stream = send(self.app, &self.inputs.main, parts, &path, &headers, &mut view).await?;
        follow(stream, self.inputs.dockerfile.as_ref(), &self.names, &mut receiver, &mut view).await
    }

    /// Runs the build, and again if a base image turns out to need more files.
    async fn complete(&self) -> Result<String, Failure> {
        let mut known = self.known().await?;
        loop {
            let failure = match self.run(&known).await {
                Ok(image) => return Ok(image),
                Err(failure) => failure,
            };
            // The build has pulled missing base images. Their instructions for this build may need files that were not sent.
            let now = self.known().await?;
            if lint::triggers(&now) <= lint::triggers(&known) {
                return Err(failure);
            }
            let why = "a base image has ONBUILD instructions, which may need more files";
            warn(&format!("{}\nWARNING: {why}: trying again", failure.message));
            known = now;
        }
    }
}

/// Builds an image as the command `build` does and returns its ID. `words` are the options and the context. `inline` is the text of a
/// Dockerfile that replaces the one in the context.
pub(super) async fn image(app: &App, words: &[String], inline: Option<&str>) -> Result<String, Failure> {
    let words = [&["build".to_owned()], words].concat();
    let (_, matches) = super::parse(&words)?;
    BuildCommand::read(app, &matches, inline)?.complete().await
}

/// Returns some private files that a build with these options would get. The build itself reports mistakes.
pub(super) fn private_files(
    app: &App,
    words: &[String],
    inline: Option<&str>,
    is_private: &dyn Fn(&std::path::Path) -> bool,
) -> Option<Vec<std::path::PathBuf>> {
    let (_, matches) = super::parse(&[&["build".to_owned()], words].concat()).ok()?;
    let build = BuildCommand::read(app, &matches, inline).ok()?;
    let graph = build.dockerfile.as_ref()?.sketch(&build.request, &Known::new()).ok()?;
    let (parts, _) = build.inputs.parts(&build.chosen, &build.request.contexts, Some(&graph)).ok()?;
    Some(parts.private_files(is_private))
}

async fn build(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let call = CallOption::read(matches)?;
    let build = BuildCommand::read(app, matches, None)?;
    if let Some(call) = call {
        let (Some(file), Some(dockerfile)) = (&build.inputs.dockerfile, &build.dockerfile) else {
            let why = "--call needs a Dockerfile on this host: use a directory, or `-` with the file as input";
            return Err(Failure::new(why));
        };
        return call.answer(app, file, dockerfile, &build.request).await;
    }
    build.output.check()?;
    if build.output == (OutputDestination::Image { push: true }) && build.names.is_empty() {
        return Err(Failure::new("ERROR: tag is needed when pushing to registry"));
    }
    let is_quiet = matches.on("quiet");
    check_daemon(app).await?;
    let image = build.complete().await?;
    if build.output.is_files() {
        return Ok(0);
    }
    write_results(matches, &image, &build.names)?;
    build.output.deliver(app, &build.names, &image, is_quiet).await?;
    if is_quiet {
        print(&format!("{image}\n"))?;
    }
    Ok(0)
}
