//! `up`: from a Compose file to running services. Builds images, shows what will change, deploys, and prints the addresses.
//!
//! Every step can be repeated: after an error or an interruption, the same command completes the rest.

pub(super) mod address;
mod branch;
mod build;
mod checks;
mod commit;
mod data;
pub(super) mod down;
mod files;
mod hidden;
mod image_volumes;
mod losses;
mod mounts;
mod pack;
mod paths;
mod plan;
mod platforms;
mod preview;
mod private;
mod production;
mod pulls;
mod select;
mod send;
mod sources;
mod start;
mod variables;

use std::collections::{BTreeMap, BTreeSet};
use std::io::IsTerminal;
use std::path::Path;

use serde_json::Value;
use skep_compose::{PullPolicy, ServiceBuild, Stack, swarm_name};
use skep_own_api::plan::{AddressView, FilesBody, PathAnswer, UpReport};
use skep_types::stack::STOPPED_LABEL;

use self::address::CheckedAddress;
use self::checks::{GoalContext, PlannedStack};
use self::files::ProjectFiles;
use self::mounts::Surroundings;
use self::plan::StackChange;
use self::preview::PreviewRequest;
use self::production::LiveFiles;
use self::send::Uploads;
use self::start::DeployedServices;
use super::stack::host_port::add_host_ports;
use super::stack::managed::{DeployAnswer, ManagedDeploy, show_log};
use super::stack::request::Lookups;
use super::stack::source;
use crate::app::{App, Failure};
use crate::grammar::{Arity, Command, Matches};
use crate::output::{REPORT_FORMAT, begin_report, is_reserved, print, print_json, warn};
use crate::terminal::confirm;

const FLAGS: &str = "
    --at string With --with-data: copy the files of this time, such as '10 minutes ago'
    --build bool Build the images (the default)
    --build-here bool Build with Docker or Skep on this computer, and send the missing layers
    -d --detach bool Do not follow the logs (the default)
    --down bool Remove the stack. Its volumes stay, except for those of a preview
    --dry-run bool Only show the changes. Exit code 2 if there is something to change
    --for string Time after which the preview ends, such as 12h (default 3d, at most 30d)
    --from string Address of the engine for --build-here
    --no-build bool Use the images of the last build
    --preview string Deploy a second stack with this name, which ends on its own
    --pull string When to take images from their registry: always, missing (the default) or never
    --wait bool Wait until the services run (the default)
    --with-data bool Give the preview a copy of the volumes of its stack, and no way to other systems
    --with-external bool Let the preview use external objects, and the files and passwords of its stack
    --with-registry-auth bool Send registry authentication details to Swarm agents
    -y --yes bool Agree to all questions, such as those about removed services or protections";

/// `up`.
pub(super) const UP: Command = Command::new(
    "up",
    "[OPTIONS] [STACK | SERVICE...]",
    "Build the images of a Compose file and deploy it as a stack",
    Arity::AtLeast(0),
    &[files::FLAGS, FLAGS, REPORT_FORMAT],
    |a, m| Box::pin(up(a, m)),
)
.with_examples(&[
    "up",
    "up -f compose.yaml -f production.yaml shop",
    "up web worker",
    "up --preview pr-42 --for 3d",
    "up --preview try --with-data --at '1 hour ago'",
    "up --build-here",
    "up --dry-run",
    "up --down",
]);

/// Exit code of `--dry-run` if there is something to change, or a question.
const HAS_CHANGES: u8 = 2;

async fn up(app: &App, matches: &Matches) -> Result<u8, Failure> {
    down::check_options(matches)?;
    if matches.on("down") {
        return down::down(app, matches).await;
    }
    let is_json = begin_report(matches)?;
    let mut report = UpReport::default();
    let result = carry_out(app, matches, &mut report).await;
    if is_json {
        report.error = result.as_ref().err().map(|failure| failure.message.clone());
        print_json(&report)?;
    }
    result
}

async fn carry_out(app: &App, matches: &Matches, report: &mut UpReport) -> Result<u8, Failure> {
    check_options(matches)?;
    let preview = PreviewRequest::read(matches)?;
    let (mut files, keys) = select::load(app, matches).await?;
    let name = preview.as_ref().map_or_else(|| files.name.clone(), |preview| preview.stack(&files.name));
    report.stack.clone_from(&name);
    let info = check_manager(app).await?;
    let existing = address::services(app.client().await?, &name).await?;
    match &preview {
        Some(preview) => preview::check_stack(&name, &existing).and_then(|()| preview.check_data(&name, &existing))?,
        None if existing.is_empty() => {
            check_new_name(app, matches, &files).await?;
            ask_about_second_stack(app, matches, &files).await?;
        }
        None => preview::check_ordinary(&name, &existing)?,
    }
    let ProjectFiles { project, directory, name: main, dotenv, .. } = &mut files;
    project.adapt(main)?;
    if let Some(policy) = matches.text("pull") {
        project.set_pull_policy(policy);
    }
    let has_data = preview.as_ref().is_some_and(|preview| preview.with_data);
    let original = if has_data { Some(data::Original::read(app, main, project).await?) } else { None };
    let mut shared = preview.as_ref().map(|preview| preview.change(project, main)).transpose()?.unwrap_or_default();
    let mut builds = project.take_builds(&name, directory)?;
    let mut stack = match &preview {
        Some(_) => preview::convert(project, &name, directory, &mut builds)?,
        None => source::convert("skep", project, &name, &source::Disk)?,
    };
    let selected = select::with_dependencies(project, &stack, keys)?;
    builds
        .retain(|build| stack.services.iter().any(|service| selected.contains(&service.name) && service.image == build.image));
    let originals = original.map(|original| original.mount_copies(&mut stack, &selected));
    let copies = preview.as_ref().zip(originals).map(|(preview, volumes)| preview.copies(&name, &volumes, &existing));
    let mut live = None;
    if let Some(preview) = &preview {
        let live = live.insert(LiveFiles::find(app, preview, &stack, directory).await?);
        shared.extend(preview.permit(production::shared(app, main, &stack, project, directory, dotenv, live).await?)?);
        if !preview.with_external {
            live.check(app, &stack, &builds)?;
        }
    }
    for object in shared {
        print(&format!("{name} shares {object} with others\n"))?;
    }
    if !matches.on("dry-run") {
        ManagedDeploy::of(app, &name).await?.await_turn().await?;
    }
    let manager = text(&info["Swarm"]["NodeID"]);
    let mut before = DeployedServices::read(app.client().await?, &name).await?;
    // The advice names the paths of the file, which the next step replaces.
    let hidden = hidden::questions(app, &stack, &selected, &before).await?;
    let (mut uploads, mut notes, mut context) = provide_files(app, &mut stack, &before, directory, manager, live).await?;
    context.questions.extend(hidden);
    // The mounts and nodes of a service also depend on the others.
    context.unselected = stack.services.extract_if(.., |service| !selected.contains(&service.name)).collect();
    uploads.keep_for(&stack);
    let outdated = build_images(app, matches, &builds, &before, &mut stack, &mut notes).await?;
    if !builds.is_empty() {
        // A build can take long.
        before = DeployedServices::read(app.client().await?, &name).await?;
    }
    let lookups = checks::look_up(app, matches, &stack, &before).await?;
    sources::add_labels(&mut stack, &builds, &before, &lookups, !matches.on("no-build"));
    context.questions.extend(private::questions(app, &mut stack, &builds, &before, directory, !matches.on("no-build")));
    let sends_credentials = matches.on("with-registry-auth");
    let unreadable = image_volumes::add(app, &mut stack, &before, &lookups, &outdated, sends_credentials, &mut notes).await;
    context.questions.extend(unreadable);
    context.questions.extend(pulls::questions(app, &stack, &before, &lookups).await?);
    add_host_ports(app, &mut stack).await?;
    let mut end = None;
    if let Some(preview) = &preview {
        // The time begins after the build, which can take long.
        let later = preview.end(app).await?;
        preview::add_labels(&mut stack, later);
        preview.confine(&mut stack);
        end = Some(later);
    }
    context.kept = if keys.is_empty() {
        project.inactive_services().keys().map(|key| swarm_name(&name, key)).collect()
    } else {
        before.names().map(str::to_owned).collect()
    };
    let is_built = builds.is_empty() || matches.on("no-build") || !matches.on("dry-run");
    let has_new_services = selected.iter().any(|name| before.spec(name).is_none());
    let prepared = PreparedDeploy { stack, before, lookups, uploads, copies, notes, outdated, is_built, context };
    if let Some(result) = deploy(app, matches, directory, prepared, report).await? {
        return Ok(result);
    }
    let (addresses, errors) =
        show_addresses(app, &name, preview.as_ref(), text(&info["Swarm"]["NodeAddr"]), &selected, has_new_services).await?;
    report.addresses = addresses;
    if let (Some(preview), Some(end)) = (preview, end) {
        preview::warn_without_userns(app, &name).await;
        print(&preview.summary(&name, end, &program(app)))?;
    }
    if errors.is_empty() {
        return Ok(0);
    }
    let remedy = "If that is expected, give the service deploy.update_config.failure_action: continue";
    Err(Failure::new(format!("{}\nFor details: {} stack logs {name}. {remedy}", errors.join("\n"), program(app))))
}

/// Builds the images. Returns those that a dry run would replace.
async fn build_images(
    app: &App,
    matches: &Matches,
    builds: &[ServiceBuild],
    before: &DeployedServices,
    stack: &mut Stack,
    notes: &mut BTreeMap<String, Vec<String>>,
) -> Result<Vec<String>, Failure> {
    if matches.on("no-build") {
        let mut running = build::superseded(app, stack, builds, before).await?;
        let own = builds.iter().filter(|build| !running.contains(&build.image));
        running.extend(build::check_built(app, stack, own, before).await?);
        stack
            .services
            .iter_mut()
            .filter(|service| running.contains(&service.image))
            .for_each(|service| service.pull = PullPolicy::Never);
    }
    let outdated = build::all(app, matches, builds, stack, before, notes).await?;
    for service in &mut stack.services {
        if outdated.contains(&service.image) {
            // A dry run has not built this image, and a registry could only have another one with the same name.
            service.pull = PullPolicy::Never;
        } else if !matches.on("no-build") && builds.iter().any(|build| build.image == service.image) {
            service.pull = PullPolicy::Built;
        }
    }
    Ok(outdated)
}

fn check_options(matches: &Matches) -> Result<(), Failure> {
    if let Some(policy) = matches.text("pull").filter(|policy| PullPolicy::parse(policy).is_none()) {
        return Err(Failure::new(format!("invalid --pull {policy:?}: use always, missing or never")));
    }
    if let Some(flag) = ["build", "detach", "wait"].into_iter().find(|flag| matches.switch(flag) == Some(false)) {
        return Err(Failure::new(format!("--{flag}=false is not supported: see {flag} in skep up --help")));
    }
    build::check_options(matches)
}

/// Fails if the name of a stack that does not exist is probably a mistake. It would get new, empty volumes.
async fn check_new_name(app: &App, matches: &Matches, files: &ProjectFiles) -> Result<(), Failure> {
    let name = &files.name;
    if !matches.given("project-name") && matches.args().first() == Some(name) && files.project.has_service(name) {
        let remedy = format!("Omit it for all services of the file, or use -p {name} for a stack with this name");
        return Err(Failure::new(format!("{name} is a service of the file, but the argument names a stack. {remedy}")));
    }
    match &files.former_name {
        Some(former) if !address::services(app.client().await?, former).await?.is_empty() => Err(Failure::new(format!(
            "COMPOSE_PROJECT_NAME names the stack {name}, which does not exist, but the stack {former} has the name of this project. \
             Use -p {former} for that stack and its volumes, or -p {name} for a new one"
        ))),
        _ => Ok(()),
    }
}

/// Asks if the argument creates a stack beside that of the project. It may be a mistyped service, and all jobs would run twice.
async fn ask_about_second_stack(app: &App, matches: &Matches, files: &ProjectFiles) -> Result<(), Failure> {
    let name = &files.name;
    if let Some(usual) = files.usual_name.as_ref().filter(|usual| *usual != name && !matches.given("project-name"))
        && !address::services(app.client().await?, usual).await?.is_empty()
    {
        let question = format!(
            "the file has no service {name}, so {name} becomes a second stack beside {usual}. To mean that, use -p {name}"
        );
        if matches.on("dry-run") || matches.on("yes") {
            warn(&question);
        } else {
            ask(matches, &[question])?;
        }
    }
    Ok(())
}

/// Decides how the services get the files of their bind mounts. Returns the files to send, the lines of the plan by service, and
/// the files that stay on their nodes. Only a preview has `live` files.
async fn provide_files(
    app: &App,
    stack: &mut Stack,
    deployed: &DeployedServices,
    directory: &Path,
    manager: &str,
    live: Option<LiveFiles>,
) -> Result<(Uploads, BTreeMap<String, Vec<String>>, GoalContext), Failure> {
    let (in_use, copies) = (&deployed.binds_in_use(), &deployed.copies());
    let is_bind = |mount: &Value| mount["Type"] == "bind" || mounts::bound_path(mount).is_some();
    let has_binds = stack.services.iter().flat_map(|service| mounts::mounts(&service.body)).any(is_bind);
    // A preview must neither write to the directories of its stack, nor get their data.
    let is_preview = live.is_some();
    let is_on_node = has_binds && !is_preview && send::is_on_node(app, directory).await?;
    let mut needs = mounts::decide(stack, &Surroundings { directory, is_on_node, in_use, copies, examine: &pack::examine });
    paths::require(app, &needs.required).await?;
    let mut uploads = Uploads::pack(app, stack, &needs, deployed, &live.unwrap_or_default(), is_preview).await?;
    needs.questions.append(&mut uploads.questions);
    let project = is_on_node.then(|| directory.display().to_string());
    let mut paths = BTreeMap::new();
    // A pipeline may have replaced them a moment ago, which the managers do not know yet.
    for path in needs.directories.keys().filter(|path| is_on_node && Path::new(path).starts_with(directory)) {
        paths.insert(path.clone(), [(manager.to_owned(), PathAnswer::Found(paths::describe(app, path).await?))].into());
    }
    // A key gets no answers, and deploys these mounts as they are. It would be refused if the plan had to request them.
    let read_only = needs.paths.values().flatten().filter(|path| !needs.directories.contains_key(*path));
    paths.extend(paths::ask_nodes(app, &read_only.chain(&needs.bound).cloned().collect()).await?);
    let files =
        FilesBody { manager: manager.to_owned(), project, filled: uploads.new_volumes(), paths, volumes: needs.directories };
    Ok((uploads, needs.notes, GoalContext { paths: needs.paths, questions: needs.questions, files, ..GoalContext::default() }))
}

/// A stack with all that its deploy needs.
struct PreparedDeploy {
    stack: Stack,
    before: DeployedServices,
    lookups: Lookups,
    uploads: Uploads,
    copies: Option<data::Copies>,
    /// Lines of the plan, by service.
    notes: BTreeMap<String, Vec<String>>,
    /// Images that a build would replace. Only known for `--dry-run`.
    outdated: Vec<String>,
    /// False if a dry run has left out the builds.
    is_built: bool,
    context: GoalContext,
}

/// Updates the swarm to match the stack. Returns the exit code of `--dry-run`.
async fn deploy(
    app: &App,
    matches: &Matches,
    directory: &Path,
    prepared: PreparedDeploy,
    report: &mut UpReport,
) -> Result<Option<u8>, Failure> {
    let PreparedDeploy { stack, before, lookups, uploads, copies, notes, outdated, is_built, mut context } = prepared;
    let is_selected = |name: &String| stack.services.iter().any(|one| one.name == *name);
    let mut questions: BTreeSet<String> =
        context.questions.drain(..).filter(|(name, _)| is_selected(name)).map(|(_, text)| text).collect();
    questions.extend(stack.services.iter().filter_map(|one| variables::question(&stack, one, before.spec(&one.name)?)));
    let PlannedStack { mut request, plan, is_exact, unpinned } =
        checks::plan(app, matches, &stack, &before, &lookups, context).await?;
    let is_exact = is_exact && is_built;
    let change =
        StackChange { stack: &stack, plan: &plan, is_exact, outdated: &outdated, notes: &notes, questions: &questions };
    print(&(change.text() + &pulls::newer(app, &stack, &lookups)))?;
    plan.warnings.iter().for_each(|warning| warn(warning));
    if !is_built && change.is_empty() {
        warn("Nothing was built: other base images only show without --dry-run");
    }
    let risks = change.risks();
    (report.has_changes, report.questions) = (!change.is_empty(), risks.clone());
    for service in &mut report.plan.insert(plan.clone()).services {
        (service.old_spec, service.spec) = (Value::Null, Value::Null);
    }
    if matches.on("dry-run") || matches.on("yes") {
        risks.iter().for_each(|risk| warn(risk));
    }
    if matches.on("dry-run") {
        return Ok(Some(if change.is_empty() && risks.is_empty() { 0 } else { HAS_CHANGES }));
    }
    ask(matches, &risks)?;
    let known_losses = if change.is_empty() { None } else { losses::read(app).await };
    if let Some(copies) = copies {
        copies.create(app, &stack.name).await?;
    }
    uploads.send(app, &stack).await?;
    // An unchanged stack is only a success if it runs.
    if !change.is_empty() || !stack.services.iter().all(|service| before.is_settled(&service.name)) {
        unpinned.iter().for_each(|warning| warn(warning));
        request.commit = commit::of(directory);
        let managed = ManagedDeploy::of(app, &stack.name).await?;
        // Only the document needs the deploy, and has the error if the managers do not answer.
        let latest = async || match is_reserved() {
            true if let Ok(DeployAnswer::Found(deploy)) = managed.latest().await => Some(deploy),
            _ => None,
        };
        let earlier = latest().await.map(|deploy| deploy.id);
        let result = managed.apply(request, &plan, true, false).await;
        report.deploy = latest().await.filter(|deploy| Some(&deploy.id) != earlier.as_ref());
        result?;
    }
    if let Some(known) = known_losses {
        // The data of a preview end with it, and `skep protect` leaves them out.
        if matches.text("preview").is_none() {
            losses::warn_about_new(app, &stack, &known).await;
        }
        losses::warn_about_plain_traffic(app).await;
    }
    Ok(None)
}

/// Returns a failure for each job of a stack that has failed, and has not succeeded since.
pub(super) async fn failed_jobs(app: &App, stack: &str) -> Result<Vec<Failure>, Failure> {
    let deployed = DeployedServices::read(app.client().await?, stack).await?;
    Ok(deployed
        .failed_jobs()
        .map(|name| Failure::new(format!("job {name} has failed: see {} why {name}", program(app))))
        .collect())
}

/// Runs another command.
pub(super) async fn run(app: &App, words: &[&str]) -> Result<u8, Failure> {
    let words: Vec<String> = words.iter().map(|word| (*word).to_owned()).collect();
    let (command, matches) = super::parse(&words)?;
    match command.body {
        crate::grammar::Body::Run(handler) => handler(app, &matches).await,
        _ => Err(Failure::new(format!("{} is not a command", words.join(" ")))),
    }
}

/// Returns the command with its context.
pub(super) fn program(app: &App) -> String {
    if app.context == "default" { app.program.clone() } else { format!("{} --context {}", app.program, app.context) }
}

/// Returns the description of the daemon. Fails if it cannot deploy a stack, before anything is built.
pub(super) async fn check_manager(app: &App) -> Result<Value, Failure> {
    let info = app.client().await?.call("GET", "/info", None).await?;
    let host = info["Name"].as_str().unwrap_or_default();
    let program = program(app);
    match (info["Swarm"]["LocalNodeState"].as_str(), info["Swarm"]["ControlAvailable"] == true) {
        (_, true) => Ok(info.clone()),
        (Some("active"), _) => Err(Failure::new(format!(
            "{host} is a worker: use a manager, for example `{program} --host ssh://root@MANAGER up`"
        ))),
        _ => Err(Failure::new(format!("{host} is not in a swarm: run `{program} swarm init`"))),
    }
}

/// Asks before a change that takes something away. Without a terminal, there is no one to ask.
pub(super) fn ask(matches: &Matches, risks: &[String]) -> Result<(), Failure> {
    if risks.is_empty() || matches.on("yes") {
        return Ok(());
    }
    if !std::io::stdin().is_terminal() {
        return Err(Failure::new(format!("{}\nNothing was changed. To deploy anyway, use --yes", risks.join("\n"))));
    }
    match confirm(false, &risks.join("\n"))? {
        true => Ok(()),
        false => Err(Failure::new("Nothing was changed")),
    }
}

/// Requests the addresses of the stack once, and shows the results. A service that does not answer is no error of the deploy.
pub(super) async fn show_stack_addresses(app: &App, stack: &str, node: &str) -> Result<(), Failure> {
    show_addresses(app, stack, None, node, &BTreeSet::new(), false).await.map(drop)
}

/// Returns the addresses, and the errors with which those of the `deployed` services answer.
async fn show_addresses(
    app: &App,
    stack: &str,
    preview: Option<&PreviewRequest>,
    node: &str,
    deployed: &BTreeSet<String>,
    has_new_services: bool,
) -> Result<(Vec<AddressView>, Vec<String>), Failure> {
    let mut services = address::services(app.client().await?, stack).await?;
    services.retain(|service| service["Spec"]["Labels"][STOPPED_LABEL].is_null());
    address::add_traefik_hosts(app, &mut services).await;
    let judged = address::judged(&services, deployed);
    let starting = if has_new_services { judged.clone() } else { BTreeSet::new() };
    let mut checked = address::check_all(app, address::addresses(&services, node), &starting).await;
    address::await_ports(app, &mut checked, &judged).await;
    print(&address::report(&checked, node, preview.map(|preview| preview.name.as_str())))?;
    let uncertified: BTreeSet<&str> = checked.iter().filter_map(CheckedAddress::uncertified_service).collect();
    for service in services.iter().filter(|service| uncertified.contains(text(&service["Spec"]["Name"]))) {
        print(&super::entry::problems_of(app, text(&service["Spec"]["Name"])).await)?;
    }
    let failed: BTreeSet<&str> = checked.iter().filter_map(CheckedAddress::failed_service).collect();
    for service in failed {
        warn(&format!("{service} may still be starting. With a healthcheck, skep up waits until it is ready"));
        // The log of the service also has the lines of replaced tasks.
        let task = DeployedServices::read(app.client().await?, stack).await?.running_task(service);
        show_log(app, service, task.as_deref().unwrap_or(service)).await;
    }
    let errors = address::errors(&checked, &judged);
    Ok((checked.into_iter().map(CheckedAddress::into_view).collect(), errors))
}

/// Returns a string of a JSON value.
fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use skep_compose::{FileReader, LoadOptions};

    use super::*;

    /// Returns the stack `app` of a Compose file in the directory `/x`.
    pub(super) fn stack(file: &'static str) -> Stack {
        struct Memory(&'static str);
        impl FileReader for Memory {
            fn read(&self, _: &Path, _: usize) -> Result<Option<Vec<u8>>, String> {
                Ok(Some(self.0.into()))
            }
        }
        let files = vec!["a.yml".to_owned()];
        let options =
            LoadOptions { files, directory: "/x".into(), environment: BTreeMap::new(), dotenv: None, interpolate: true };
        let mut project = skep_compose::load_as_compose(&options, &Memory(file)).unwrap();
        project.adapt("app").unwrap();
        project.stack("app", &Memory(file)).unwrap()
    }
}
