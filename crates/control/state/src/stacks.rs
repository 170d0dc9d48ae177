//! The table of stacks. A stack ends with its last service, because its specs can contain passwords.

use std::sync::Arc;

use skep_types::history::STACK_LABEL;
use skep_types::object::Service;
use skep_types::stack::StoredStack;

use crate::{Change, ServiceTag, Store, Transaction};

impl Store {
    /// Returns the stored versions of a stack. It has some after its first deploy by the managers.
    #[must_use]
    pub fn stack(&self, name: &str) -> Option<&Arc<StoredStack>> {
        self.stacks.get(name)
    }

    /// All stacks with stored versions.
    pub fn stacks(&self) -> impl Iterator<Item = &Arc<StoredStack>> {
        self.stacks.values()
    }

    /// The services of a stack.
    pub fn services_of_stack<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a Arc<Service>> + use<'a> {
        self.services_with(ServiceTag::Stack(name.to_owned()))
    }

    /// Writes the stacks of a transaction whose other parts were applied, and deletes those that have ended.
    pub(crate) fn write_stacks(&mut self, transaction: &Transaction, changes: &[Change]) {
        self.stacks.extend(transaction.stacks.iter().map(|stack| (stack.name.clone(), Arc::clone(stack))));
        if self.stacks.is_empty() {
            return;
        }
        let of_services = changes.iter().filter_map(|change| match change {
            Change::Service { old: Some(old), .. } => old.spec.labels.get(STACK_LABEL),
            _ => None,
        });
        for name in of_services.chain(transaction.deploys.iter().map(|(name, _)| name)) {
            // A deploy may remove all services before it creates others.
            let is_deploying = self.deploy(name).is_some_and(|deploy| !deploy.record.state.is_final());
            if !is_deploying && self.services_of_stack(name).next().is_none() {
                self.stacks.remove(name);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use skep_types::deploy::{Deploy, DeployState};
    use skep_types::spec::ServiceSpec;
    use skep_types::{ServiceId, Time};

    use super::*;
    use crate::{Dump, Op};

    #[test]
    fn stack_survives_a_snapshot_and_ends_with_its_last_service_and_deploy() {
        let spec =
            ServiceSpec { name: "web".into(), labels: [(STACK_LABEL.into(), "shop".into())].into(), ..Default::default() };
        let create = Op::PutService(Box::new(Service::new(ServiceId(1), spec, Time(1))));
        let stack = Arc::new(StoredStack {
            name: "shop".into(),
            images: Vec::new(),
            pulled: Vec::new(),
            after: [].into(),
            packed: vec![1, 2].into(),
        });
        let mut store = Store::default();
        store.apply(1, &Transaction { ops: vec![create], stacks: vec![stack], ..Default::default() }).expect("applied");
        let bytes = store.dump().to_vec().expect("written");
        let mut restored = Store::restore(Dump::read(&mut &*bytes).expect("read")).expect("restored");
        assert!(restored.is_same(&store) && restored.stack("shop").is_some());

        let remove = Transaction { ops: vec![Op::DeleteService(ServiceId(1))], ..Default::default() };
        restored.apply(2, &remove).expect("applied");
        assert!(restored.stack("shop").is_none());

        let deploys = |state| {
            let mut deploy = Deploy::default();
            deploy.record.state = state;
            vec![("shop".to_owned(), Some(Arc::new(deploy)))]
        };
        store.apply(2, &Transaction { deploys: deploys(DeployState::Running), ..remove }).expect("applied");
        assert!(store.stack("shop").is_some());
        store.apply(3, &Transaction { deploys: deploys(DeployState::Failed), ..Default::default() }).expect("applied");
        assert!(store.stack("shop").is_none());
    }
}
