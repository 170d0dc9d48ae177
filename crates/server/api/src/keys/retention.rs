//! Decides whether a key may give a service its retention of backups. Pure.
//!
//! A backup that exists is safe from any label, because it keeps the retention under which it was made. These rules are for later ones.

use skep_options::{EXPIRES, backup, migrations, protect};
use skep_types::spec::{Labels, ServiceSpec};

use super::rules::Checked;

/// The scheduled backups of a service.
struct Backups {
    to: String,
    /// Their names in the target.
    names: Vec<String>,
    /// Empty to keep all.
    keep: String,
    /// True if a label of the service requests them. Otherwise they give way to those of a service that shares the volumes.
    is_own: bool,
}

impl Backups {
    /// Reads the labels as the managers complete them.
    fn of(spec: &ServiceSpec, swarm: Option<protect::Target<'_>>) -> Option<Self> {
        let mut labels = spec.labels.clone();
        let added = migrations::take_added(&mut labels);
        let target = if labels.contains_key(EXPIRES) { None } else { swarm };
        let given = |labels: &Labels| target.map(|target| target.missing(labels)).unwrap_or_default();
        labels.extend(migrations::changed(added, &given(&labels)));
        let is_own = backup::first_label(&labels).is_some();
        // A target of its own changes what the swarm gives.
        labels.extend(given(&labels));
        let get = |label: &str| skep_options::value(&labels, label).unwrap_or_default().trim().to_owned();
        let to = get(backup::TO).trim_end_matches('/').to_owned();
        let names = match get(backup::DUMP).is_empty() {
            true => backup::volumes(&spec.task.container).map(str::to_owned).collect(),
            false => vec![backup::dump_name(&spec.name)],
        };
        (!to.is_empty() && !backup::is_off(&labels)).then(|| Self { to, names, keep: get(backup::KEEP), is_own })
    }
}

/// Refuses a retention that is shorter than the one that a volume has, or would get without a label. `known` are the specs that the stack
/// has or can return to.
pub(super) fn check<'a>(
    spec: &ServiceSpec,
    known: impl Iterator<Item = &'a ServiceSpec>,
    swarm: Option<protect::Target<'_>>,
) -> Checked {
    let Some(new) = Backups::of(spec, swarm) else { return Ok(()) };
    let compared =
        |old: &ServiceSpec| Backups::of(old, swarm).filter(|its| if new.is_own { its.is_own } else { old.name == spec.name });
    let known: Vec<Backups> = known.filter_map(compared).filter(|old| old.to == new.to).collect();
    for name in &new.names {
        let mut allowed: Vec<&str> = known.iter().filter(|old| old.names.contains(name)).map(|old| old.keep.as_str()).collect();
        if allowed.is_empty() {
            let is_of_swarm = swarm.is_some_and(|target| target.to == new.to);
            allowed = if is_of_swarm { vec![protect::KEEP] } else { known.iter().map(|old| old.keep.as_str()).collect() };
        }
        if let Some(present) = allowed.first()
            && !allowed.iter().any(|keep| backup::keeps_as_long(&new.keep, keep))
        {
            let present = if present.is_empty() { "all backups" } else { present };
            return Err(format!(
                "this key cannot shorten the retention of {name} from {present} to {}: an administrator must deploy this change",
                new.keep
            ));
        }
    }
    Ok(())
}
