//! Builds the images of a Compose file: on the manager, or with `--build-here` on this computer.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::UNIX_EPOCH;

use serde_json::{Value, json};
use skep_compose::{ServiceBuild, Stack};
use skep_own_api::images::{ListedImage, PlatformImage, PlatformsBody};
use skep_units::date::parse;
use tokio::io::AsyncWriteExt;

use super::platforms::{BuildTarget, SwarmPlatforms};
use super::sources;
use super::start::DeployedServices;
use crate::app::{App, Failure};
use crate::commands::build;
use crate::commands::image::{pull, send};
use crate::commands::stack::history;
use crate::commands::stack::plan::IMAGE;
use crate::grammar::Matches;
use crate::output::human::{cause, short_id};
use crate::output::{print, warn};

/// Rejects options that contradict each other.
pub(super) fn check_options(matches: &Matches) -> Result<(), Failure> {
    if matches.given("from") && !matches.on("build-here") {
        return Err(Failure::new("--from needs --build-here"));
    }
    if matches.on("build") && matches.on("no-build") {
        return Err(Failure::new("conflicting options: cannot specify both --build and --no-build"));
    }
    if matches.on("build-here") && matches.on("no-build") {
        return Err(Failure::new("conflicting options: cannot specify both --build-here and --no-build"));
    }
    Ok(())
}

/// Builds the images, one after the other: they share the cache and the processors. With `--dry-run`, returns those that a build would
/// replace. `notes` gets lines of the plan, by service.
pub(super) async fn all(
    app: &App,
    matches: &Matches,
    builds: &[ServiceBuild],
    stack: &Stack,
    deployed: &DeployedServices,
    notes: &mut BTreeMap<String, Vec<String>>,
) -> Result<Vec<String>, Failure> {
    if matches.on("no-build") || builds.is_empty() {
        return Ok(Vec::new());
    }
    let engine = match matches.on("build-here") {
        true => Some(send::local_engine(app, matches.text("from")).await?),
        false => None,
    };
    if matches.on("dry-run") {
        return sources::outdated(app, builds).await;
    }
    let swarm = SwarmPlatforms::read(app).await?;
    for build in builds {
        let ServiceBuild { service, image, position, .. } = build;
        let users = || stack.services.iter().filter(|one| one.image == *image);
        let targets = swarm.targets(build, users().map(|one| (&one.body, deployed.spec(&one.name))))?;
        let before = sources::image_id(app, image).await?;
        let builder = ImageBuilder { app, engine: engine.as_ref(), swarm: &swarm, build };
        let missing = builder.all_platforms(&targets).await.map_err(|Failure { message, .. }| {
            let work = if engine.is_some() { "built and sent" } else { "built" };
            Failure::new(format!("{message}\n{position}: service {service} cannot be {work}. Nothing was deployed"))
        })?;
        for BuildTarget { platform, nodes, .. } in missing {
            let nodes = skep_explain::listed(&Vec::from_iter(nodes.clone()));
            let note = format!("cannot run on {nodes}: its image was not built for {platform}");
            users().for_each(|one| notes.entry(one.name.clone()).or_default().push(note.clone()));
        }
        let built =
            sources::image_id(app, image).await?.ok_or_else(|| format!("{image} was removed after its build: try again"))?;
        let result = if before.as_ref() == Some(&built) { "is unchanged" } else { "is new" };
        print(&format!("Image {image} {result} ({})\n", short_id(&built)))?;
    }
    Ok(Vec::new())
}

/// Builds the image of one service.
struct ImageBuilder<'a> {
    app: &'a App,
    /// The engine of `--build-here`.
    engine: Option<&'a App>,
    swarm: &'a SwarmPlatforms,
    build: &'a ServiceBuild,
}

impl ImageBuilder<'_> {
    /// Lets the name of the image stand for a new build for each target. Returns those that have failed and are not required.
    async fn all_platforms<'t>(&self, targets: &'t [BuildTarget]) -> Result<Vec<&'t BuildTarget>, Failure> {
        let ServiceBuild { service, context, .. } = self.build;
        if self.engine.is_none() && matches!(targets, [only] if only.is_default) {
            print(&format!("Building {service} from {context}\n"))?;
            return with_skep(self.app, self.build).await.map(|_| Vec::new());
        }
        let mut body = PlatformsBody { images: Vec::new() };
        let mut missing = Vec::new();
        for target in targets {
            let mut next = body.clone();
            let built = async {
                next.images.push(self.one_platform(target, body.images.is_empty()).await?);
                self.name(&next).await
            };
            match built.await {
                Ok(()) => body = next,
                Err(failure) => {
                    // The failed build may have taken the name.
                    if !body.images.is_empty() {
                        self.name(&body).await?;
                    }
                    let text = format!("{}\n{}", failure.message, target.advice(service));
                    if target.is_required {
                        // The first platform has no other one to do without, and is usually that of the manager.
                        return Err(if body.images.is_empty() { failure } else { Failure::new(text) });
                    }
                    warn(&text);
                    missing.push(target);
                }
            }
        }
        Ok(missing)
    }

    async fn one_platform(&self, target: &BuildTarget, is_first: bool) -> Result<PlatformImage, Failure> {
        let ServiceBuild { service, image, context, .. } = self.build;
        let mut build = self.build.clone();
        build.options.extend(["--platform".to_owned(), target.platform.clone()]);
        if !is_first {
            // A cache has the steps of one platform.
            build.cache_to.clear();
        }
        let manager = if self.engine.is_some() { None } else { self.swarm.builder(self.app, target).await };
        let place = manager.as_ref().map_or_else(String::new, |manager| format!(" on {}", manager.hostname));
        print(&format!("Building {service} from {context} for {}{place}\n", target.platform))?;
        let id = match (self.engine, &manager) {
            (Some(engine), _) => {
                with_any(engine, &build).await?;
                send::send(engine, self.app, image).await?
            }
            (None, Some(manager)) => with_skep(&manager.app, &build).await?,
            (None, None) => with_skep(self.app, &build).await?,
        };
        Ok(PlatformImage { architecture: target.architecture.clone(), id, node: manager.map(|manager| manager.id) })
    }

    async fn name(&self, body: &PlatformsBody) -> Result<(), Failure> {
        // With `--build-here`, further names stay on this computer.
        let tags = if self.engine.is_some() { &[][..] } else { &self.build.tags };
        for name in std::iter::once(&self.build.image).chain(tags) {
            let path = format!("/skep/v1/platforms/{}", pull::path(name));
            self.app.unversioned().call("POST", &path, Some(&json!(body))).await?;
        }
        Ok(())
    }
}

/// For `--no-build`: returns the images whose names stand for an earlier build than the one that runs. The last build is that of another owner,
/// such as the key of a pipeline, or its manager is lost.
pub(super) async fn superseded(
    app: &App,
    stack: &Stack,
    builds: &[ServiceBuild],
    before: &DeployedServices,
) -> Result<Vec<String>, Failure> {
    let history = history::changes(app.client().await?, &stack.name).await?;
    let listed: Vec<ListedImage> = app.unversioned().get_as("/skep/v1/swarm/images").await?;
    let mut images = Vec::new();
    for service in stack.services.iter().filter(|service| builds.iter().any(|build| build.image == service.image)) {
        let Some(running) = before.spec(&service.name).filter(|spec| spec["Labels"][IMAGE] == service.image.as_str()) else {
            continue;
        };
        let image = |spec: &Value| spec["TaskTemplate"]["ContainerSpec"]["Image"].clone();
        let first =
            history.iter().rev().find(|entry| entry.services.iter().any(|changed| image(&changed.spec) == image(running)));
        let Some((first, deployed)) = first.and_then(|entry| Some((entry, parse(&entry.time)?))) else { continue };
        let own = sources::inspect(app, &service.image).await?.and_then(|(_, time)| time?.duration_since(UNIX_EPOCH).ok());
        let own = own.and_then(|time| i128::try_from(time.as_nanos()).ok());
        let name = pull::tagged(&service.image);
        let is_superseded = if first.is_of_other_owner {
            own.is_none_or(|time| time < deployed)
        } else {
            let has_name = super::text(&image(running)).starts_with(&format!("{name}@"));
            has_name && last_build(&listed, &name).is_some_and(|last| last.max(own.unwrap_or(last)) < deployed)
        };
        if is_superseded {
            images.push(service.image.clone());
        }
    }
    Ok(images)
}

/// Returns the end of the second in which a manager has last built an image with this name, in nanoseconds.
fn last_build(listed: &[ListedImage], name: &str) -> Option<i128> {
    let named = listed.iter().filter(|one| one.names.iter().any(|other| other == name));
    let builders = named.filter_map(|one| one.builder.as_ref()).filter(|builder| !builder.hostname.is_empty());
    builders.map(|builder| (i128::from(builder.time) + 1) * 1_000_000_000).max()
}

/// For `--no-build`: fails if no manager has an image that only a build can provide. A public registry may have a stranger's image of that name.
/// Returns those of them that services already run. Copies have no names, so this happens when the builder is lost.
pub(super) async fn check_built(
    app: &App,
    stack: &Stack,
    builds: impl Iterator<Item = &ServiceBuild>,
    before: &DeployedServices,
) -> Result<Vec<String>, Failure> {
    let mut kept = Vec::new();
    let has_derived_name =
        |build: &&ServiceBuild| build.image == format!("{}-{}:latest", stack.name.to_lowercase(), build.service);
    for ServiceBuild { service, image, position, .. } in builds.filter(has_derived_name).collect::<Vec<_>>() {
        if sources::image_id(app, image).await?.is_some() {
            continue;
        }
        let listed: Vec<ListedImage> = app.unversioned().get_as("/skep/v1/swarm/images").await?;
        let is_built = |one: &ListedImage| one.builder.as_ref().is_some_and(|builder| !builder.hostname.is_empty());
        if listed.iter().any(|one| one.names.contains(image) && is_built(one)) {
            continue;
        }
        let runs_it = |name: &str| before.spec(name).is_some_and(|spec| spec["Labels"][IMAGE] == image.as_str());
        if !stack.services.iter().filter(|service| service.image == *image).all(|service| runs_it(&service.name)) {
            let remedy = "omit --no-build, or start the manager that has built it";
            return Err(Failure::new(format!("{position}: service {service}: no manager has a build named {image}: {remedy}")));
        }
        warn(&format!("WARNING: this manager knows no build named {image}, so {service} keeps its image"));
        kept.push(image.clone());
    }
    Ok(kept)
}

/// Returns the arguments of the command `build`.
fn words(build: &ServiceBuild) -> Vec<String> {
    let caches = build.cache_to.iter().map(|cache| format!("--cache-to={cache}"));
    build.options.iter().cloned().chain(caches).chain([build.context.clone()]).collect()
}

/// Returns some files that a build gets, and for which `is_private` is true.
pub(super) fn private_files(app: &App, build: &ServiceBuild, is_private: &dyn Fn(&Path) -> bool) -> Vec<PathBuf> {
    build::private_files(app, &words(build), build.dockerfile.as_deref(), is_private).unwrap_or_default()
}

/// Returns the ID of the image.
async fn with_skep(app: &App, build: &ServiceBuild) -> Result<String, Failure> {
    build::image(app, &words(build), build.dockerfile.as_deref()).await
}

/// Builds with Skep or Docker. Docker's daemon needs its own client, which has the same options.
async fn with_any(engine: &App, build: &ServiceBuild) -> Result<(), Failure> {
    if build::is_skep(engine).await? {
        return with_skep(engine, build).await.map(drop);
    }
    let mut docker = tokio::process::Command::new("docker");
    docker
        .env("DOCKER_HOST", engine.unversioned().host())
        .env("DOCKER_CONFIG", &engine.config.dir)
        .env_remove("DOCKER_CONTEXT");
    docker.arg("build").args(&build.options);
    if crate::output::is_reserved() {
        docker.stdout(std::io::stderr());
    }
    if build.dockerfile.is_some() {
        docker.args(["--file", "-"]);
    }
    let failed =
        |e: std::io::Error| Failure::new(format!("run docker build: {}: the local Docker needs its client", cause(&e)));
    let mut child = docker.arg(&build.context).stdin(Stdio::piped()).kill_on_drop(true).spawn().map_err(failed)?;
    if let Some(mut input) = child.stdin.take() {
        // A client that fails does not read its input, and prints the cause.
        let _ = input.write_all(build.dockerfile.as_deref().unwrap_or_default().as_bytes()).await;
    }
    let status = child.wait().await.map_err(failed)?;
    if status.success() { Ok(()) } else { Err(Failure::new(format!("docker build ended with {status}"))) }
}
