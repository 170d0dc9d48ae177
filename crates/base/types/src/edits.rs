//! The differences between two versions of a data plane. Managers send them instead of the new version, and hosts store them.
//!
//! Applying edits never fails. The receiver compares the digest of the result with the sender's, which reveals a different base.

mod lists;

use std::net::Ipv4Addr;
use std::sync::{Arc, OnceLock};

use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};

use self::lists::ListEdit;
use crate::dataplane::{
    DataPlane, IngressBackend, IngressPort, IngressView, OverlayEndpoint, OverlayView, Peer, ServiceView, SharedPart,
};
use crate::entry::{ChallengeAnswer, EntryCertificate, EntryView, Route};
use crate::file::Bytes;
use crate::list::List;

/// Version of the edits and of the digests. Managers send edits only to agents with the same version, so it must be raised with each
/// change of the types in a data plane.
pub const EDITS_FORMAT: u32 = 5;

/// Changes of the endpoints and of the services of an overlay network.
type OverlayEdit = (ListEdit<OverlayEndpoint>, ListEdit<ServiceView, ListEdit<Ipv4Addr>>);

/// The change of one part. A part whose settings have changed is replaced together with its lists.
#[derive(Debug, Serialize, Deserialize)]
enum Edit {
    /// See [`DataPlane::head`].
    Head(Box<DataPlane>),
    Peers(ListEdit<Peer>),
    Networks(ListEdit<SharedPart<OverlayView>, OverlayEdit>),
    Ingress(Option<SharedPart<IngressView>>),
    Ports(ListEdit<IngressPort, ListEdit<IngressBackend>>),
    Entry(Option<SharedPart<EntryView>>),
    Routes(ListEdit<Route, ListEdit<IngressBackend>>, ListEdit<EntryCertificate>, ListEdit<ChallengeAnswer>),
}

/// The differences between two versions of a data plane. All clones share one encoding, so it is computed once for all sessions.
#[derive(Debug, Clone)]
pub struct PlaneEdits {
    edits: Arc<[Edit]>,
    encoded: Arc<OnceLock<Result<Bytes, skep_msgpack::Error>>>,
}

impl PlaneEdits {
    /// Returns the edits that turn `old` into `new`.
    #[must_use]
    pub fn between(old: &DataPlane, new: &DataPlane) -> Self {
        let mut edits = Vec::new();
        if old.head() != new.head() {
            edits.push(Edit::Head(Box::new(new.head())));
        }
        if old.peers != new.peers {
            edits.push(Edit::Peers(ListEdit::flat(&old.peers, &new.peers)));
        }
        if old.networks != new.networks {
            edits.push(Edit::Networks(ListEdit::nested(&old.networks, &new.networks, overlay_edit)));
        }
        if old.ingress != new.ingress {
            let lists = old.ingress.as_deref().zip(new.ingress.as_deref()).and_then(|(old, new)| ingress_edit(old, new));
            edits.push(lists.unwrap_or_else(|| Edit::Ingress(new.ingress.clone())));
        }
        if old.entry != new.entry {
            let lists = old.entry.as_deref().zip(new.entry.as_deref()).and_then(|(old, new)| entry_edit(old, new));
            edits.push(lists.unwrap_or_else(|| Edit::Entry(new.entry.clone())));
        }
        Self { edits: edits.into(), encoded: Arc::default() }
    }

    /// Returns the edited data plane, or `None` if it does not have this digest.
    #[must_use]
    pub fn apply(&self, base: &DataPlane, digest: u64) -> Option<DataPlane> {
        let plane = self.edits.iter().fold(base.clone(), apply).without_own_peer();
        (plane.digest() == digest).then_some(plane)
    }
}

fn overlay_edit(old: &SharedPart<OverlayView>, new: &SharedPart<OverlayView>) -> Option<OverlayEdit> {
    let service =
        |old: &ServiceView, new: &ServiceView| (old.head() == new.head()).then(|| ListEdit::flat(&old.backends, &new.backends));
    (old.head() == new.head())
        .then(|| (ListEdit::flat(&old.endpoints, &new.endpoints), ListEdit::nested(&old.services, &new.services, service)))
}

fn ingress_edit(old: &IngressView, new: &IngressView) -> Option<Edit> {
    let port = |old: &IngressPort, new: &IngressPort| {
        let head = |port: &IngressPort| IngressPort { backends: List::default(), ..port.clone() };
        (head(old) == head(new)).then(|| ListEdit::flat(&old.backends, &new.backends))
    };
    (old.head() == new.head()).then(|| Edit::Ports(ListEdit::nested(&old.ports, &new.ports, port)))
}

fn entry_edit(old: &EntryView, new: &EntryView) -> Option<Edit> {
    let EntryView { routes, certificates, answers, trusted_proxies, is_withdrawn } = new;
    let route = |old: &Route, new: &Route| {
        let head = |route: &Route| Route { backends: List::default(), ..route.clone() };
        (head(old) == head(new)).then(|| ListEdit::flat(&old.backends, &new.backends))
    };
    (old.trusted_proxies == *trusted_proxies && old.is_withdrawn == *is_withdrawn).then(|| {
        let routes = ListEdit::nested(&old.routes, routes, route);
        Edit::Routes(routes, ListEdit::flat(&old.certificates, certificates), ListEdit::flat(&old.answers, answers))
    })
}

fn apply(mut plane: DataPlane, edit: &Edit) -> DataPlane {
    match edit {
        Edit::Head(head) => {
            let DataPlane { peers, networks, ingress, entry, .. } = plane;
            return DataPlane { peers, networks, ingress, entry, ..(**head).clone() };
        }
        Edit::Peers(peers) => peers.apply(&mut plane.peers),
        Edit::Networks(networks) => networks.apply_nested(&mut plane.networks, |view, (endpoints, services)| {
            *view = view.with(|view| {
                endpoints.apply(&mut view.endpoints);
                services.apply_nested(&mut view.services, |service, backends| backends.apply(&mut service.backends));
            });
        }),
        Edit::Ingress(view) => plane.ingress.clone_from(view),
        Edit::Ports(ports) => {
            let change = |view: &mut IngressView| {
                ports.apply_nested(&mut view.ports, |port, backends| backends.apply(&mut port.backends));
            };
            plane.ingress = plane.ingress.map(|view| view.with(change));
        }
        Edit::Entry(view) => plane.entry.clone_from(view),
        Edit::Routes(routes, certificates, answers) => {
            let change = |view: &mut EntryView| {
                routes.apply_nested(&mut view.routes, |route, backends| backends.apply(&mut route.backends));
                certificates.apply(&mut view.certificates);
                answers.apply(&mut view.answers);
            };
            plane.entry = plane.entry.map(|view| view.with(change));
        }
    }
    plane
}

impl Serialize for PlaneEdits {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        if s.is_human_readable() {
            return self.edits.serialize(s);
        }
        match self.encoded.get_or_init(|| skep_msgpack::to_vec(&self.edits).map(Bytes::from)) {
            Ok(bytes) => bytes.serialize(s),
            Err(error) => Err(ser::Error::custom(error)),
        }
    }
}

impl<'de> Deserialize<'de> for PlaneEdits {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        let edits: Vec<Edit> = if d.is_human_readable() {
            Vec::deserialize(d)?
        } else {
            skep_msgpack::from_slice(&Bytes::deserialize(d)?.0).map_err(<D::Error as de::Error>::custom)?
        };
        Ok(Self { edits: edits.into(), encoded: Arc::default() })
    }
}
