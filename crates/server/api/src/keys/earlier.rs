//! The services that a key has changed or removed since the administrator's last deploy. Its stack keeps their rights, so that the key can take back
//! its own changes. Pure.

use std::collections::BTreeMap;

use skep_types::history::ChangeKind;
use skep_types::spec::ServiceSpec;
use skep_types::stack::{Stack, StackVersion};

/// True for a version that a key has deployed. The managers set the author of these, whatever the client sends.
pub(crate) fn is_of_key(version: &StackVersion) -> bool {
    version
        .author
        .strip_prefix("key ")
        .is_some_and(|rest| rest.get(..12).is_some_and(|id| id.bytes().all(|c| c.is_ascii_hexdigit())))
}

/// Returns the specs of the administrator's last version, and those of all later ones.
pub(super) fn specs(stack: &Stack) -> Vec<ServiceSpec> {
    let mut present = BTreeMap::new();
    let mut since = Vec::new();
    for version in &stack.versions {
        for change in version.changes.iter().filter(|change| !change.is_reverted) {
            if change.kind == ChangeKind::Removed {
                present.remove(&change.spec.name);
            } else {
                present.insert(&change.spec.name, &*change.spec);
                since.push(&*change.spec);
            }
        }
        if !is_of_key(version) && !version.has_failed() {
            since = present.values().copied().collect();
        }
    }
    since.into_iter().cloned().collect()
}

#[cfg(test)]
mod tests {
    use skep_types::ServiceId;
    use skep_types::stack::VersionChange;
    use skep_types::stack_key::StackKey;

    use super::*;

    #[test]
    fn only_the_administrator_ends_a_right() {
        let key = StackKey { id: "0123456789ab".into(), ..StackKey::default() }.name();
        let mut stack = Stack::default();
        let mut deploy = |author: &str, kind, image: &str| {
            let mut spec = ServiceSpec::default();
            spec.task.container.image = image.to_owned();
            let change =
                VersionChange { service: ServiceId(1), kind, spec: Box::new(spec), is_reverted: false, is_inherited: false };
            stack.versions.push(StackVersion { author: author.to_owned(), changes: vec![change], ..StackVersion::default() });
            specs(&stack).into_iter().map(|spec| spec.task.container.image).collect::<String>()
        };
        assert_eq!(deploy("ann@laptop", ChangeKind::Created, "a"), "a");
        assert_eq!(deploy(&key, ChangeKind::Updated, "b"), "ab");
        assert_eq!(deploy(&key, ChangeKind::Removed, "b"), "ab");
        assert_eq!(deploy(&key, ChangeKind::Created, "c"), "abc");
        assert_eq!(deploy("", ChangeKind::Updated, "d"), "d");
    }
}
