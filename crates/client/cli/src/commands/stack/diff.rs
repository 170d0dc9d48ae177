//! `stack diff`: shows the changes that a deploy would make, field by field, without making them.

use skep_compose::Stack;
use skep_own_api::plan::PlannedService;

use super::compare::SpecDifference;
use super::image::{self, Resolve};
use super::managed::ManagedDeploy;
use super::plan::{self, ContentKind, DeployedObjects, ObjectStep};
use super::request::{Lookups, fixed_text};
use super::{host_port, source};
use crate::app::{App, Failure};
use crate::grammar::Matches;
use crate::output::human::{ellipsis, escaped};
use crate::output::{print, warn};

/// Maximum length of a value; longer ones are truncated.
const MAX_VALUE: usize = 200;
/// ID of secrets and configs that a deploy would create.
const NEW_ID: &str = "(new)";

/// Runs `stack diff`.
///
/// # Errors
/// Fails in the same cases as a deploy, as far as they can be detected in advance.
pub async fn diff(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let name = matches.arg(0);
    skep_compose::check_name(name)?;
    let resolve = Resolve::read(matches.text("resolve-image"))?;
    let mut stack = source::stack(&app.program, matches, name)?;
    host_port::add_host_ports(app, &mut stack).await?;
    let current = super::fetch::current(app.client().await?, &stack).await?;
    let lookups = Lookups::read(app, &stack, current, resolve, matches.on("with-registry-auth")).await?;
    let leftover = plan::leftover(&stack.services.iter().map(|s| s.name.as_str()).collect(), &lookups.current);
    let (removed, kept): (Vec<_>, Vec<_>) = leftover.into_iter().map(|(name, _)| name).partition(|_| matches.on("prune"));
    let mut out: String = removed.iter().map(|name| format!("- service {name}\n")).collect();
    out += &differences(&stack, &lookups)?;
    if out.is_empty() {
        out = format!("Nothing would change in stack: {name}\n");
    }
    print(&out)?;
    planned_warnings(app, &stack, &lookups, kept).await.iter().for_each(|warning| warn(warning));
    Ok(0)
}

/// Returns the managers' warnings, also for settings that a deploy cannot change, and for services that it would separate from their files.
async fn planned_warnings(app: &App, stack: &Stack, lookups: &Lookups, keep: Vec<String>) -> Vec<String> {
    let (mut body, _) = lookups.request(app, stack);
    body.keep = keep;
    let plan = match async { ManagedDeploy::of(app, &stack.name).await?.plan_if_possible(&body).await }.await {
        Ok(Some(plan)) => plan,
        Ok(None) => return Vec::new(),
        Err(e) => return vec![format!("WARNING: the managers have not accepted these changes in a trial: {}", e.message)],
    };
    let separation = |service: &PlannedService| match service.waits {
        0 => format!("{} would start on another node, without its files", service.name),
        _ => format!("{} would be {}", service.name, service.reason),
    };
    let separations = plan.services.iter().filter(|service| service.is_separated).map(separation);
    let own = plan.fixed.iter().map(|fixed| fixed_text(stack, fixed)).chain(separations);
    plan.warnings.iter().cloned().chain(own.map(|text| format!("WARNING: {text}"))).collect()
}

/// Returns lines for the objects and services that `stack deploy` would create or change.
fn differences(stack: &Stack, Lookups { current, images, .. }: &Lookups) -> Result<String, Failure> {
    let ids = plan::networks(stack, current)?;
    let new_networks = stack.networks.iter().filter(|network| !ids.contains_key(&network.name));
    let mut out: String = new_networks.map(|network| format!("+ network {}\n", network.name)).collect();
    let mut found = DeployedObjects::default();
    for (kind, desired, existing) in
        [(ContentKind::Secret, &stack.secrets, &current.secrets), (ContentKind::Config, &stack.configs, &current.configs)]
    {
        let word = kind.name();
        for object in desired {
            let (name, id) = match plan::object_step(kind, object, &stack.name, existing) {
                ObjectStep::Keep { name, id } => (name, id),
                ObjectStep::Create { name, version, .. } => {
                    let why = if version { " (its content has changed)" } else { "" };
                    out += &format!("+ {word} {name}{why}\n");
                    (name, NEW_ID.to_owned())
                }
                ObjectStep::Update { name, id, otherwise, .. } => {
                    let what = if otherwise.is_some() { "its current content is unknown" } else { "its labels have changed" };
                    out += &format!("~ {word} {name} ({what})\n");
                    (name, id)
                }
            };
            found.put(kind, &object.name, &name, &id);
        }
    }
    for service in &stack.services {
        let mut body = plan::resolved(&service.body, &ids, &found, current)
            .map_err(|e| Failure::new(format!("{}: service {}: {e}", service.position, service.key)))?;
        let _ = image::apply(&mut body, service, current, images);
        match plan::service(current, &service.name).map(|existing| plan::update(existing, &body).0) {
            None => out += &format!("+ service {}\n", service.name),
            Some(changes) if changes.is_empty() => {}
            Some(changes) => out += &format!("~ service {}\n{}", service.name, changes.iter().map(line).collect::<String>()),
        }
    }
    Ok(out)
}

fn line(change: &SpecDifference) -> String {
    let cut = |text: &str| ellipsis(&escaped(text), MAX_VALUE);
    let path = &change.path;
    match (&change.old, &change.new) {
        (Some(old), Some(new)) => format!("    {path}: {} -> {}\n", cut(old), cut(new)),
        (Some(old), None) => format!("  - {path}: {}\n", cut(old)),
        (None, Some(new)) => format!("  + {path}: {}\n", cut(new)),
        (None, None) => String::new(),
    }
}
