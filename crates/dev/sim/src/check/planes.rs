//! Checks the data planes of the agents, and lets some agents have another format of edits.

use skep_types::dataplane::DataPlane;
use skep_types::edits::PlaneEdits;
use skep_types::entry::EntryView;
use skep_types::session::{AgentMessage, ManagerMessage};

use crate::world::World;

/// The host that loses some edits, and must recover from that.
const FORGETFUL: usize = 13;
/// It loses one of this many in a session.
const LOST_EDITS: u32 = 10;

/// True if the agent of a host has another format of edits.
fn has_other_format(host: usize) -> bool {
    host % 4 == 2
}

/// Returns a message as the release of this host would have sent it.
pub(crate) fn as_sent_by(host: usize, mut message: AgentMessage) -> AgentMessage {
    if let AgentMessage::Hello { edits, .. } = &mut message
        && has_other_format(host)
    {
        *edits = 0;
    }
    message
}

/// Follows the messages of one session. An agent would hide edits that do not fit by opening another one.
#[derive(Default)]
pub(crate) struct SessionPlane {
    /// `None` if the session continues with the data plane of an earlier one.
    plane: Option<DataPlane>,
    edits: u32,
}

impl SessionPlane {
    /// Checks a message to a host, and possibly damages it.
    pub(crate) fn pass(&mut self, host: usize, message: &mut ManagerMessage) -> Result<(), String> {
        match message {
            ManagerMessage::DataPlane(plane) => self.plane = Some((**plane).clone()),
            ManagerMessage::Edits(..) if has_other_format(host) => {
                return Err(format!("host {host} gets edits, but cannot read them"));
            }
            ManagerMessage::Edits(edits, digest) => {
                let Some(base) = self.plane.take() else {
                    // A new node starts from the empty data plane.
                    self.plane = edits.apply(&DataPlane::default(), *digest);
                    return Ok(());
                };
                self.plane =
                    Some(edits.apply(&base, *digest).ok_or_else(|| format!("host {host}: {edits:?} do not fit {base:?}"))?);
                self.edits += 1;
                if host == FORGETFUL && self.edits.is_multiple_of(LOST_EDITS) {
                    *edits = PlaneEdits::between(&base, &base);
                }
            }
            _ => {}
        }
        Ok(())
    }
}

/// Checks that each connected host has applied the data plane that follows from the leader's tables.
pub(crate) fn planes_are_complete(world: &World) -> Result<(), String> {
    let store = world.leader().ok_or("there is no leader")?.store();
    let managers = store.managers().filter_map(|node| Some(node.manager.as_ref()?.addr.as_str())).collect();
    let mut complete = skep_manager::complete_planes(store.clone());
    for (i, host) in world.hosts.iter().enumerate().filter(|(_, host)| host.is_up() && !host.is_lost(&managers)) {
        let Some(node) = host.node().filter(|node| store.node(*node).is_some()) else { continue };
        let applied = host.executor.plane().unwrap_or_default();
        let expected = complete(node);
        if applied != expected {
            return Err(format!("host {i} lacks {:?}", PlaneEdits::between(&applied, &expected)));
        }
        let is_withdrawn = expected.underlay.is_withdrawn;
        if host.executor.routes() != expected.entry.map(|view| EntryView { is_withdrawn, ..EntryView::clone(&view) }) {
            return Err(format!("the entry of host {i} has old routes"));
        }
    }
    Ok(())
}
