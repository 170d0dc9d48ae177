//! Removes the objects of previews whose time is over. `skep_plan::expiry` decides which ones.

use std::sync::Arc;
use std::time::Duration;

use skep_plan::expiry::{SteadyClock, expired, is_needed};
use skep_state::{ObjectKey, Op, Store, Transaction};
use skep_types::Time;
use tokio::time::Instant;

use crate::control::record_removal;
use crate::error::WriteError;
use crate::shared::Shared;
use crate::topics::Topic;

/// Interval at which the leader compares the clocks and looks for objects whose time is over.
const INTERVAL: Duration = Duration::from_secs(5);

/// Removes objects while this manager is the leader.
pub(crate) async fn run(shared: &Arc<Shared>) {
    let mut changed = shared.tables.topics.watch(Topic::Objects);
    let (mut clock, mut last) = (SteadyClock::new(shared.clock.now()), Instant::now());
    loop {
        changed.mark_unchanged();
        let is_idle = !is_needed(&shared.store());
        let now = Instant::now();
        clock.advance(shared.clock.now(), now - last);
        last = now;
        if let Err(error) = remove_expired(shared, &clock).await {
            tracing::warn!(%error, "previews: objects whose time is over were not removed; trying again");
        }
        // Most swarms have no previews, and an idle manager should not wake up for them.
        if is_idle && changed.changed().await.is_err() {
            return;
        }
        tokio::time::sleep_until(shared.next_turn(INTERVAL)).await;
    }
}

async fn remove_expired(shared: &Shared, clock: &SteadyClock) -> Result<(), WriteError> {
    shared
        .decide(|store| {
            let objects = expired(store, clock);
            let now = shared.clock.now();
            // If one of them gets a later time in the meantime, the decision is made again.
            let reads = objects.iter().map(|key| (*key, store.version(*key))).collect();
            Ok((Transaction::new(now, reads, removal(store, &objects, now)), ()))
        })
        .await
}

/// Returns the operations that remove the objects, with the history of their stack.
fn removal(store: &Store, objects: &[ObjectKey], now: Time) -> Vec<Op> {
    // The last service of a stack takes the history along, so each removal must see the earlier ones.
    let (mut tables, mut all) = (store.draft(), Vec::new());
    for key in objects {
        let mut ops = Vec::new();
        match key {
            ObjectKey::Service(id) => {
                let Some(service) = tables.service(*id).cloned() else { continue };
                tracing::info!(service = service.spec.name, "previews: the time of the service is over; removing it");
                ops.extend(record_removal(&tables, &service, now));
                ops.push(Op::DeleteService(*id));
            }
            ObjectKey::Network(id) => ops.push(Op::DeleteNetwork(*id)),
            ObjectKey::File(id) => ops.push(Op::DeleteFile(*id)),
            // Other objects have no end.
            ObjectKey::Cluster | ObjectKey::Node(_) | ObjectKey::Task(_) | ObjectKey::Revision(..) | ObjectKey::Set(_) => {}
        }
        for op in &ops {
            // If an operation is impossible, the tables reject the transaction, and the next round decides again.
            let _ = tables.stage(op, now);
        }
        all.extend(ops);
    }
    all
}

#[cfg(test)]
mod tests {
    use skep_types::ServiceId;
    use skep_types::history::STACK_LABEL;
    use skep_types::object::Service;
    use skep_types::spec::ServiceSpec;

    use super::*;

    #[test]
    fn stack_is_removed_with_its_history() {
        let mut store = Store::default();
        let service = |id: u128| {
            let labels = [(STACK_LABEL.to_owned(), "shop-pr-1".to_owned())].into();
            let spec = ServiceSpec { name: format!("s{id}"), labels, ..ServiceSpec::default() };
            Service::new(ServiceId(id), spec, Time(0))
        };
        let create = [1, 2].map(|id| Op::PutService(Box::new(service(id)))).to_vec();
        store.apply(1, &Transaction::new(Time(1), vec![], create)).expect("created");
        let objects = [1, 2].map(|id| ObjectKey::Service(ServiceId(id)));
        let ops = removal(&store, &objects, Time(2));
        store.apply(2, &Transaction::new(Time(2), vec![], ops)).expect("removed");
        assert_eq!((store.services().count(), store.histories().count()), (0, 0));
    }
}
