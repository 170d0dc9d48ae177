//! Records the load of services on the leader, so that users can try other settings of autoscaling with the load of the last day. A new leader
//! starts a new record.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use skep_plan::scale::{LoadRecord, measure, next_evaluation};
use skep_state::Store;
use skep_types::ServiceId;
use skep_types::object::Service;
use skep_types::sync::lock;

use crate::shared::Shared;

/// Max services with a record. Their records take 9 MB after a day.
const MAX_SERVICES: usize = 200;
/// Max tasks whose load is recorded. The sums of this many take some milliseconds.
const MAX_TASKS: u64 = 20_000;

/// The recorded load of each service.
#[derive(Debug, Default)]
pub(crate) struct LoadRecords(Mutex<BTreeMap<ServiceId, LoadRecord>>);

impl LoadRecords {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<ServiceId, LoadRecord>> {
        // Each change leaves the records usable.
        lock(&self.0)
    }

    /// Returns the record of a service. It is empty if there is none.
    pub(crate) fn get(&self, service: ServiceId) -> LoadRecord {
        self.lock().get(&service).cloned().unwrap_or_default()
    }
}

/// Returns the services to record: those that follow their load first, within the limits.
fn recorded(store: &Store) -> Vec<Arc<Service>> {
    let mut services: Vec<&Arc<Service>> = store.services().filter(|service| service.spec.mode.replicas() > 0).collect();
    services.sort_by_key(|service| (service.scale.is_none(), service.id));
    let mut tasks = 0;
    let fits = |service: &&&Arc<Service>| {
        tasks += service.spec.mode.replicas();
        tasks <= MAX_TASKS
    };
    services.iter().take_while(fits).take(MAX_SERVICES).map(|service| Arc::clone(service)).collect()
}

pub(crate) async fn run(shared: &Shared) {
    loop {
        let now = shared.clock.now();
        tokio::time::sleep(next_evaluation(now).since(now)).await;
        let (store, readings) = (shared.store(), shared.loads.readings());
        // A stopped service keeps its record.
        shared.records.lock().retain(|id, _| store.service(*id).is_some());
        for service in recorded(&store) {
            let now = shared.clock.now();
            let loads = measure(&store, &service, &readings, now);
            {
                let mut records = shared.records.lock();
                if records.len() < MAX_SERVICES || records.contains_key(&service.id) {
                    records.entry(service.id).or_default().add(service.spec.mode.replicas(), loads, now);
                }
            }
            // Many services must not delay other work of the leader.
            tokio::task::yield_now().await;
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use skep_state::{Op, Transaction};
    use skep_types::Time;
    use skep_types::scale::ScaleStatus;
    use skep_types::spec::{ServiceMode, ServiceSpec};

    use super::*;

    #[test]
    fn number_of_recorded_services_is_bounded() {
        let tables = |count: u128, replicas, scaled: u128| {
            let service = |id| {
                let spec = ServiceSpec {
                    name: format!("s{id}"),
                    mode: ServiceMode::Replicated { replicas },
                    ..ServiceSpec::default()
                };
                let scale = (id == scaled).then(Box::<ScaleStatus>::default);
                Op::PutService(Box::new(Service { scale, ..Service::new(ServiceId(id), spec, Time(1)) }))
            };
            let mut store = Store::default();
            store.apply(1, &Transaction::new(Time(1), vec![], (1..=count).map(service).collect())).unwrap();
            recorded(&store).iter().map(|service| service.id.0).collect::<Vec<_>>()
        };
        assert_eq!(tables(3, 1, 3), [3, 1, 2]);
        assert_eq!(tables(300, 1, 300).len(), MAX_SERVICES);
        assert_eq!(tables(5, 9_000, 4), [4, 1]);
        assert_eq!(tables(3, 0, 1), [0; 0]);
    }
}
