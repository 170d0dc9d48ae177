//! Attachments of standalone containers to the swarm's overlay networks. The agent sends the requested attachments of
//! this host to the managers as one complete list and stores the addresses that they assign.

use std::collections::{BTreeSet, VecDeque};
use std::sync::{Mutex, MutexGuard};

use skep_types::NetworkId;
use skep_types::attach::{AttachmentRequest, AttachmentRequests, AttachmentResponse, HeldAddress};
use skep_types::control::{Code, ControlError};
use skep_types::sync::lock;
use tokio::sync::{Notify, oneshot};

/// Attachment of a container to a network.
#[derive(Debug)]
struct AttachmentEntry {
    desired: AttachmentRequest,
    held: Option<HeldAddress>,
    waiting: Vec<oneshot::Sender<Result<HeldAddress, ControlError>>>,
}

#[derive(Debug, Default)]
struct AttachmentState {
    /// Number of running agents: usually one, two while one replaces the other.
    agents: usize,
    /// Requested attachments, limited by the number of containers.
    entries: Vec<AttachmentEntry>,
    /// Number of the last list.
    number: u64,
    /// True if the list has changed since it was last sent.
    due: bool,
    /// List that was sent and not answered yet.
    sent: Option<AttachmentRequests>,
    /// Attachments that containers have lost, with the reason.
    lost: VecDeque<(HeldAddress, ControlError)>,
}

/// The attachments of this host. Shared by the agent and the container engine.
#[derive(Debug, Default)]
pub struct Attachments {
    inner: Mutex<AttachmentState>,
    changed: Notify,
    losses: Notify,
}

impl Attachments {
    fn lock(&self) -> MutexGuard<'_, AttachmentState> {
        // After a panic, at most one entry lacks its response. It is requested again.
        lock(&self.inner)
    }

    /// Requests an address for a container. An existing attachment is returned immediately, even without managers.
    /// Changed names are sent to the managers later. Dropping the future withdraws the request.
    ///
    /// # Errors
    /// Returns the managers' error, or 404 if this host is not in a swarm.
    pub async fn hold(&self, desired: AttachmentRequest) -> Result<HeldAddress, ControlError> {
        let (container, network) = (desired.container.clone(), desired.network.clone());
        let answer = {
            let mut inner = self.lock();
            let open = inner.agents > 0;
            let same = |e: &&mut AttachmentEntry| e.desired.container == container && e.is_on(&network);
            let (tx, rx) = oneshot::channel();
            match inner.entries.iter_mut().find(same) {
                Some(AttachmentEntry { held: Some(held), desired: known, .. }) => {
                    let held = HeldAddress { names: desired.names, ..held.clone() };
                    if known.names != held.names {
                        known.names.clone_from(&held.names);
                        inner.due = true;
                        self.changed.notify_one();
                    }
                    return Ok(held);
                }
                _ if !open => return Err(not_found(&network)),
                Some(entry) => entry.waiting.push(tx),
                None => inner.entries.push(AttachmentEntry { desired, held: None, waiting: vec![tx] }),
            }
            inner.due = true;
            rx
        };
        self.changed.notify_one();
        let mut request = PendingRequest { attachments: self, desired: Some((container, network)) };
        let answer = answer.await;
        request.desired = None;
        answer.unwrap_or_else(|_| {
            Err(ControlError::new(Code::Unavailable, "the container was stopped, or this host left the swarm"))
        })
    }

    /// Releases a container's attachment to one network or to all networks.
    pub fn release(&self, container: &str, network: Option<NetworkId>) {
        let mut inner = self.lock();
        let before = inner.entries.len();
        let on = |e: &AttachmentEntry| network.is_none_or(|n| e.held.as_ref().is_some_and(|h| h.network == n));
        inner.entries.retain(|e| e.desired.container != container || !on(e));
        if inner.entries.len() != before {
            inner.due = true;
            drop(inner);
            self.changed.notify_one();
        }
    }

    /// Restores the attachments that containers had before a restart.
    pub fn adopt(&self, held: &[HeldAddress]) {
        let mut inner = self.lock();
        for h in held {
            let desired = AttachmentRequest {
                container: h.container.clone(),
                network: h.network.to_string(),
                addr: Some(h.addr.addr),
                names: h.names.clone(),
                addr6: h.addr6,
            };
            inner.entries.push(AttachmentEntry { desired, held: Some(h.clone()), waiting: Vec::new() });
        }
        inner.due = true;
    }

    /// Waits for the next attachment that a container has lost, and returns it with the reason: the network was
    /// removed, or the managers assigned its address to another container while this host was not reachable.
    pub async fn lost(&self) -> (HeldAddress, ControlError) {
        loop {
            let next = self.lock().lost.pop_front();
            match next {
                Some(lost) => return lost,
                None => self.losses.notified().await,
            }
        }
    }

    /// Registers or unregisters an agent. Without an agent, all waiting requests fail.
    pub(crate) fn open(&self, open: bool) {
        let mut inner = self.lock();
        inner.agents = if open { inner.agents + 1 } else { inner.agents.saturating_sub(1) };
        if inner.agents == 0 {
            inner.entries.retain(|e| e.held.is_some());
        }
    }

    /// Resets the unanswered list at the start of a session: responses to earlier sessions are lost.
    pub(crate) fn begin(&self) {
        let mut inner = self.lock();
        inner.sent = None;
        inner.due |= !inner.entries.is_empty();
        drop(inner);
        self.changed.notify_one();
    }

    /// Compares the managers' list of attachments with this host's. If they differ, the list is sent again.
    pub(crate) fn compare(&self, held: &[HeldAddress]) {
        let mut inner = self.lock();
        let key = |h: &HeldAddress| (h.container.clone(), h.network, h.addr);
        let theirs: BTreeSet<_> = held.iter().map(key).collect();
        let ours: BTreeSet<_> = inner.entries.iter().filter_map(|e| e.held.as_ref()).map(key).collect();
        if inner.sent.is_none() && theirs != ours {
            inner.due = true;
            drop(inner);
            self.changed.notify_one();
        }
    }

    /// Waits until the list must be sent and returns it. At most one list is unanswered at a time.
    pub(crate) async fn next(&self) -> AttachmentRequests {
        loop {
            {
                let mut inner = self.lock();
                if inner.due && inner.sent.is_none() {
                    inner.due = false;
                    inner.number += 1;
                    let desired = inner.entries.iter().map(|e| e.desired.clone()).collect();
                    let list = AttachmentRequests { number: inner.number, desired };
                    inner.sent = Some(list.clone());
                    return list;
                }
            }
            self.changed.notified().await;
        }
    }

    /// Processes the managers' response.
    pub(crate) fn answered(&self, answer: AttachmentResponse) {
        let mut inner = self.lock();
        match answer {
            AttachmentResponse::Late { noted } => {
                // The managers have a newer list from an earlier run of this agent.
                inner.number = inner.number.max(noted);
                inner.due |= inner.sent.take().is_some();
            }
            AttachmentResponse::Given { number, given } => {
                let Some(sent) = inner.sent.take_if(|s| s.number == number) else { return };
                for (desired, given) in sent.desired.iter().zip(given) {
                    inner.settle(desired, given);
                }
            }
        }
        drop(inner);
        self.changed.notify_one();
        self.losses.notify_one();
    }
}

/// Withdraws a request when its future is dropped.
struct PendingRequest<'a> {
    attachments: &'a Attachments,
    desired: Option<(String, String)>,
}

impl Drop for PendingRequest<'_> {
    fn drop(&mut self) {
        if let Some((container, network)) = self.desired.take() {
            let mut inner = self.attachments.lock();
            inner.entries.retain(|e| e.desired.container != container || !e.is_on(&network));
            inner.due = true;
            drop(inner);
            self.attachments.changed.notify_one();
        }
    }
}

impl AttachmentEntry {
    /// True if the entry belongs to the network with this name or ID.
    fn is_on(&self, network: &str) -> bool {
        self.desired.network == network || self.held.as_ref().is_some_and(|h| h.network.to_string() == network)
    }
}

impl AttachmentState {
    fn settle(&mut self, desired: &AttachmentRequest, given: Result<HeldAddress, ControlError>) {
        // An attachment that was released in the meantime is missing in the next list.
        let Some(at) = self.entries.iter().position(|e| e.desired == *desired) else { return };
        match given {
            Ok(held) => {
                let entry = &mut self.entries[at];
                entry.desired.network = held.network.to_string();
                entry.desired.addr = Some(held.addr.addr);
                for tx in entry.waiting.drain(..) {
                    // Fails if the caller has dropped its future, which releases the attachment.
                    let _ = tx.send(Ok(held.clone()));
                }
                // The network may have been requested by ID and by name. Both refer to the same attachment.
                let same = |e: &AttachmentEntry| {
                    e.held.as_ref().is_some_and(|h| h.container == held.container && h.network == held.network)
                };
                if self.entries.iter().enumerate().any(|(i, e)| i != at && same(e)) {
                    self.entries.remove(at);
                    self.due = true;
                } else {
                    self.entries[at].held = Some(held);
                }
            }
            Err(error) => {
                let entry = self.entries.remove(at);
                for tx in entry.waiting {
                    let _ = tx.send(Err(error.clone()));
                }
                self.lost.extend(entry.held.map(|held| (held, error)));
            }
        }
    }
}

fn not_found(network: &str) -> ControlError {
    ControlError::new(Code::NotFound, format!("network {network} not found"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::sync::Arc;

    use super::*;

    fn desired(container: &str, network: &str) -> AttachmentRequest {
        AttachmentRequest {
            container: container.into(),
            network: network.into(),
            addr: None,
            names: vec![container.into()],
            addr6: None,
        }
    }

    fn held(container: &str, last: u8) -> HeldAddress {
        let addr = format!("10.0.1.{last}/24").parse().unwrap();
        HeldAddress {
            container: container.into(),
            network: NetworkId(7),
            addr,
            names: vec![container.into()],
            each_host: None,
            addr6: None,
        }
    }

    fn given(list: &AttachmentRequests, given: Vec<Result<HeldAddress, ControlError>>) -> AttachmentResponse {
        AttachmentResponse::Given { number: list.number, given }
    }

    async fn holding(attachments: &Arc<Attachments>, container: &str) -> HeldAddress {
        let (b, w) = (attachments.clone(), desired(container, "net"));
        let wait = tokio::spawn(async move { b.hold(w).await });
        let list = attachments.next().await;
        let last = u8::try_from(list.desired.len()).unwrap() + 1;
        let all = list.desired.iter().zip(2..=last).map(|(w, n)| Ok(held(&w.container, n))).collect();
        attachments.answered(given(&list, all));
        wait.await.unwrap().unwrap()
    }

    #[tokio::test]
    async fn attachment_is_assigned_once_and_released() {
        let attachments = Arc::new(Attachments::default());
        assert_eq!(attachments.hold(desired("a", "net")).await.unwrap_err().code, Code::NotFound);
        attachments.open(true);
        let a = holding(&attachments, "a").await;
        // The attachment exists, so it is returned without managers, by name or by ID.
        assert_eq!(attachments.hold(desired("a", &NetworkId(7).to_string())).await.unwrap(), a);
        attachments.release("a", Some(NetworkId(8)));
        attachments.release("a", Some(NetworkId(7)));
        assert!(attachments.next().await.desired.is_empty());
    }

    #[tokio::test]
    async fn list_is_sent_again_in_new_session_or_if_managers_differ() {
        let attachments = Arc::new(Attachments::default());
        attachments.open(true);
        let a = holding(&attachments, "a").await;
        attachments.compare(std::slice::from_ref(&a));
        assert!(!attachments.lock().due);
        attachments.compare(&[]);
        let list = attachments.next().await;
        assert_eq!(list.desired[0].addr, Some(a.addr.addr));
        // The managers have a higher number from an earlier run of this agent.
        attachments.answered(AttachmentResponse::Late { noted: 40 });
        assert_eq!(attachments.next().await.number, 41);
        // The response of the previous session is lost.
        attachments.begin();
        let list = attachments.next().await;
        attachments.answered(given(&list, vec![Ok(a.clone())]));
        assert!(!attachments.lock().due && attachments.lock().sent.is_none());
    }

    #[tokio::test]
    async fn rejected_attachments_are_reported_to_waiting_and_running_containers() {
        let attachments = Arc::new(Attachments::default());
        attachments.open(true);
        attachments.adopt(&[held("old", 9)]);
        let b = attachments.clone();
        let wait = tokio::spawn(async move { b.hold(desired("new", "net")).await });
        while attachments.lock().entries.len() < 2 {
            tokio::task::yield_now().await;
        }
        let list = attachments.next().await;
        let no = || Err(not_found("net"));
        attachments.answered(given(&list, vec![no(), no()]));
        assert_eq!(wait.await.unwrap().unwrap_err().code, Code::NotFound);
        assert_eq!(attachments.lost().await.0, held("old", 9));
        assert!(attachments.lock().entries.is_empty());
    }
}
