//! The removal of a stack: its services, and then the networks, secrets and configs that no one else uses.

use std::collections::BTreeSet;
use std::sync::Arc;

use skep_options::uses_file;
use skep_state::{ServiceTag, Store};
use skep_types::file::FileKind;
use skep_types::history::STACK_LABEL;
use skep_types::object::Service;
use skep_types::spec::Labels;
use skep_types::stack::RUN_STACK_LABEL;
use skep_types::stack_plan::{Notice, Question, StackObject, StackPlan};

use super::is_migrating;

pub(super) fn plan(store: &Store, stack: &str, plan: &mut StackPlan) {
    let has = |labels: &Labels, label| labels.get(label).is_some_and(|name| name == stack);
    // They use the networks, secrets and configs of the stack.
    let jobs = store.services().filter(|service| has(&service.spec.labels, RUN_STACK_LABEL));
    let own: BTreeSet<&String> = store.services_of_stack(stack).chain(jobs).map(|service| &service.spec.name).collect();
    plan.removals = own.iter().copied().cloned().collect();
    let migrations = store.services_of_stack(stack).filter(|service| is_migrating(store, service));
    plan.questions.extend(migrations.map(|service| (service.spec.name.clone(), Question::StopsMigration)));

    let is_foreign = |service: &&Arc<Service>| !own.contains(&service.spec.name);
    let mut add = |object, name: &String, user: Option<&Arc<Service>>, has_container: bool| {
        if user.is_some() || has_container {
            let service = user.filter(|user| !user.is_hidden()).map(|user| user.spec.name.clone());
            plan.notices.push((name.clone(), Notice::InUse { object, service }));
        } else {
            plan.ending.push((object, name.clone()));
        }
    };
    let files = [FileKind::Secret, FileKind::Config].into_iter().flat_map(|kind| store.files(kind));
    for file in files.filter(|file| has(&file.spec.labels, STACK_LABEL)) {
        let (kind, name) = (file.spec.kind, &file.spec.name);
        let uses_it = |service: &&Arc<Service>| uses_file(service, file);
        add(StackObject::File(kind, file.id), name, store.services_naming(file).filter(is_foreign).find(uses_it), false);
    }
    for network in store.networks().filter(|network| has(&network.spec.labels, STACK_LABEL)) {
        let uses_it = |service: &&Arc<Service>| service.spec.task.networks.iter().any(|one| one.target == network.id);
        let user = store.services_with(ServiceTag::Network(network.id)).filter(is_foreign).find(uses_it);
        add(StackObject::Network(network.id), &network.spec.name, user, store.attached(network.id).next().is_some());
    }
}
