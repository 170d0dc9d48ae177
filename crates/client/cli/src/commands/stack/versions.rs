//! The services of a stack after each entry of `/skep/v1/stacks/{name}/history`.

use std::collections::BTreeSet;

use skep_own_api::history::HistoryEntry;

/// Returns the names of the services after each deploy. Both lists begin with the newest deploy.
pub(super) fn services(listed: &[HistoryEntry]) -> Vec<BTreeSet<&str>> {
    let mut names = BTreeSet::new();
    // The first known change shows whether the service existed before.
    for service in listed.iter().flat_map(|deploy| deploy.services.iter().rev()) {
        match service.change.as_str() {
            "created" => names.remove(service.name.as_str()),
            _ => names.insert(service.name.as_str()),
        };
    }
    let mut all = Vec::new();
    for deploy in listed.iter().rev() {
        for service in deploy.services.iter().filter(|service| !service.reverted) {
            match service.change.as_str() {
                "removed" => names.remove(service.name.as_str()),
                _ => names.insert(service.name.as_str()),
            };
        }
        all.push(names.clone());
    }
    all.reverse();
    all
}

#[cfg(test)]
mod tests {
    use skep_own_api::history::ChangedService;

    use super::*;

    #[test]
    fn services_after_each_deploy_follow_from_changes() {
        let listed = |services: &[[&str; 2]]| {
            let service = |[name, change]: &[&str; 2]| ChangedService {
                name: (*name).to_owned(),
                change: (*change).to_owned(),
                ..ChangedService::default()
            };
            HistoryEntry { services: services.iter().map(service).collect(), ..HistoryEntry::default() }
        };
        let all =
            [listed(&[["web", "updated"], ["old", "removed"]]), listed(&[["db", "updated"]]), listed(&[["web", "created"]])];
        let names: Vec<String> = services(&all).into_iter().map(|names| Vec::from_iter(names).join(" ")).collect();
        assert_eq!(names, ["db web", "db old web", "db old web"]);
    }
}
