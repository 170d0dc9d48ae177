//! The state of a move is stored with a user of its volumes. For a volume without users, such as one of the swarm socket between two
//! containers, that is a carrier: a hidden job that mounts the volume, and never gets a task.

use std::sync::Arc;
use std::time::Duration;

use skep_state::Op;
use skep_types::object::Service;
use skep_types::spec::{EndpointMode, Mount, MountKind, ServiceMode, ServiceSpec};
use skep_types::swarm_host::carrier_name;
use skep_types::{ServiceId, Time};

/// Time for which clients can read the result of the move.
const RESULT: Duration = Duration::from_secs(60);

/// Returns a carrier for a volume.
#[must_use]
pub fn new(id: ServiceId, volume: &str, now: Time) -> Service {
    let mode = ServiceMode::ReplicatedJob { max_concurrent: 1, total_completions: 0 };
    let mut spec = ServiceSpec { name: carrier_name(id), mode, ..ServiceSpec::default() };
    spec.endpoint.mode = EndpointMode::Dnsrr;
    spec.task.is_container = true;
    spec.task.container.mounts = vec![Mount { kind: MountKind::Volume, source: volume.to_owned(), ..Mount::default() }];
    Service::new(id, spec, now)
}

/// Returns the operation that stores the revision of a carrier.
#[must_use]
pub fn revision(carrier: &Service) -> Op {
    Op::PutRevision { service: carrier.id, revision: carrier.revision, spec: Arc::new(carrier.spec.task.clone()) }
}

/// Leaves the volume to others when its move has ended.
pub(super) fn release(carrier: &mut Service) -> Op {
    carrier.spec.task.container.mounts.clear();
    revision(carrier)
}

/// True if a carrier can be deleted.
pub(crate) fn is_over(carrier: &Service, now: Time) -> bool {
    carrier.volume_move.as_deref().is_none_or(|state| state.is_confirmed && now.since(state.since) >= RESULT)
}
