//! Collects the changes of a deploy's services for one transaction.

use skep_plan::deploy::{ServiceWrite, ServiceWriter};
use skep_state::{ObjectKey, Op, Store, Transaction};
use skep_types::control::{Code, ControlError};
use skep_types::{ServiceId, Time};

use crate::control::{add_service, delete_service, reads_of_files, replace_spec};
use crate::error::rpc;
use crate::shared::Shared;

/// Size of the changes at which a transaction is full. The rest of a log entry is for the deploy itself.
pub(super) const BATCH_BYTES: usize = 256 << 10;

/// Changes on top of the tables.
pub(crate) struct Batch<'a> {
    shared: &'a Shared,
    tables: Store,
    bytes: usize,
    transaction: Transaction,
}

impl<'a> Batch<'a> {
    pub(crate) fn new(shared: &'a Shared, store: &Store, now: Time) -> Self {
        Self { shared, tables: store.clone(), bytes: 0, transaction: Transaction::new(now, vec![], vec![]) }
    }

    /// Adds a change completely, or not at all.
    pub(super) fn add(&mut self, change: ServiceWrite<'_>) -> Result<(), ControlError> {
        let store = &self.tables;
        let zones = &*self.shared.config.zones;
        let now = self.transaction.time;
        let (name, mut reads) = match change {
            ServiceWrite::Create(spec) | ServiceWrite::Update(spec) | ServiceWrite::RollBack(spec) => {
                (spec.name.as_str(), reads_of_files(store, &spec.task.container))
            }
            ServiceWrite::Remove(name) => (name, Vec::new()),
        };
        let old = store.service_by_name(name);
        reads.extend(old.map(|old| (ObjectKey::Service(old.id), old.meta.version)));
        let ops = match (change, old) {
            (ServiceWrite::Create(spec), _) => add_service(store, zones, ServiceId(self.shared.clock.new_id()), spec, now)?,
            (ServiceWrite::Update(spec), Some(old)) => replace_spec(store, zones, old, spec, false, now)?,
            (ServiceWrite::RollBack(spec), Some(old)) => replace_spec(store, zones, old, spec, true, now)?,
            (ServiceWrite::Remove(_), Some(old)) => delete_service(store, old, now),
            (ServiceWrite::Remove(_), None) => Vec::new(),
            (_, None) => return Err(rpc(Code::NotFound, format!("service {name} not found"))),
        };
        self.stage(ops)?;
        self.transaction.reads.extend(reads);
        Ok(())
    }

    /// Adds operations completely, or not at all.
    pub(crate) fn stage(&mut self, ops: Vec<Op>) -> Result<(), ControlError> {
        let mut tables = self.tables.clone();
        ops.iter().try_for_each(|op| tables.stage(op, self.transaction.time)).map_err(|e| rpc(Code::FailedPrecondition, e))?;
        self.tables = tables;
        self.bytes += skep_state::encoded_size(&ops);
        self.transaction.ops.extend(ops);
        Ok(())
    }

    /// Returns the tables with the changes, and the changes.
    pub(crate) fn into_parts(self) -> (Store, Transaction) {
        (self.tables, self.transaction)
    }
}

impl ServiceWriter for Batch<'_> {
    fn tables(&self) -> &Store {
        &self.tables
    }

    fn is_full(&self) -> bool {
        self.bytes >= BATCH_BYTES
    }

    fn write(&mut self, change: ServiceWrite<'_>) -> Result<(), String> {
        self.add(change).map_err(|error| error.message)
    }
}
