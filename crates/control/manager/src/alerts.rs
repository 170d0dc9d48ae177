//! Alerts to the users' webhook. The leader looks for problems, `skep_plan::alerts` decides what is reported, and all of it is stored before a
//! message is sent. A message that is on its way when the leader changes is reported as delivered to the new leader, which waits for that.

pub(crate) mod quorum;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use skep_plan::alerts::{Notices, SEND_TIMEOUT, begin_attempt, end_attempt, judge, problems, report_incidents};
use skep_raft::spawn;
use skep_state::{Op, Store};
use skep_types::NodeId;
use skep_types::alert::{
    AlertFailure, AlertFormat, AlertMessage, AlertRequest, Alerts, DEFAULT_DELAY, DELAYS, Webhook, check_url,
};
use skep_types::control::{Code, ControlError, ControlRequest, ControlResponse};
use skep_wire::ControlCall;
use tokio::time::Instant;

use crate::control::OwnCertificates;
use crate::error::{WriteError, invalid, rpc};
use crate::shared::Shared;
use crate::{ingress, leader};

/// Name of the loop in the metrics.
pub(crate) const NAME: &str = "alerts";
/// Shortest and longest interval between two looks for problems. Longer delays of the alerts need fewer.
const INTERVAL: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(5));
/// Share of the time that looking for problems may take, as a divisor. A look takes a second while a million tasks start.
const SHARE: u32 = 50;

/// Sends messages to the users' webhook.
#[async_trait]
pub trait AlertSender: Send + Sync + 'static {
    /// Sends a message. One without lines is a test.
    ///
    /// # Errors
    /// The server cannot be reached, or refuses the message.
    async fn send(&self, webhook: &Webhook, message: &AlertMessage) -> Result<(), AlertFailure>;

    /// Sends the addresses of the ready entries to a hook.
    ///
    /// # Errors
    /// Returns the cause, without the secret parts of the URL.
    async fn publish(&self, url: &str, addresses: &[std::net::Ipv4Addr]) -> Result<(), String>;
}

/// Applies new settings.
fn configure(
    alerts: &mut Alerts,
    url: Option<skep_types::Secret>,
    format: Option<AlertFormat>,
    delay: Option<Duration>,
) -> Result<(), ControlError> {
    if let Some(delay) = delay
        && !(DELAYS.0..=DELAYS.1).contains(&delay)
    {
        return Err(invalid("the time after which problems are reported must be from 1s to 24h"));
    }
    match url {
        Some(url) if url.is_empty() => {
            // The number continues, so that the result of an old attempt never belongs to a later message.
            *alerts = Alerts { last_number: alerts.last_number, ..Alerts::default() };
            return Ok(());
        }
        Some(url) => {
            check_url(&url, "the address for alerts").map_err(invalid)?;
            let delay = alerts.webhook.as_ref().map_or(DEFAULT_DELAY, |webhook| webhook.delay);
            alerts.webhook = Some(Webhook { format: AlertFormat::of(&url), url, delay });
        }
        None => {}
    }
    let missing =
        || rpc(Code::FailedPrecondition, "there are no alerts yet: set their address with `skep swarm update --alert URL`");
    let webhook = alerts.webhook.as_mut().ok_or_else(missing)?;
    webhook.format = format.unwrap_or(webhook.format);
    webhook.delay = delay.unwrap_or(webhook.delay);
    if let Some(message) = &mut alerts.message {
        // The new settings may be the remedy for a failure.
        message.next_attempt = message.time;
    }
    Ok(())
}

impl Shared {
    /// Changes the alerts in the tables. Changes run one at a time, and only the leader makes them, so none is based on old data.
    async fn edit_alerts<T>(&self, edit: impl FnOnce(&mut Alerts) -> Result<T, ControlError>) -> Result<T, ControlError> {
        let _turn = self.alerting.lock().await;
        let old = self.store().alerts().map(|alerts| (**alerts).clone()).unwrap_or_default();
        let mut new = old.clone();
        let result = edit(&mut new)?;
        if new != old {
            self.write_ops(vec![Op::PutAlerts(Box::new(new))]).await.map_err(WriteError::into_control)?;
        }
        Ok(result)
    }

    async fn send_alert(&self, webhook: &Webhook, message: &AlertMessage) -> Result<(), AlertFailure> {
        let Some(sender) = &self.config.alerts else { return Err("this manager cannot send alerts".to_owned().into()) };
        let late = |_| format!("{} did not answer within {} s", webhook.host(), SEND_TIMEOUT.as_secs());
        tokio::time::timeout(SEND_TIMEOUT, sender.send(webhook, message)).await.map_err(late)?
    }

    /// Returns the problems of nodes that are not in the tables.
    fn notices(&self, store: &Store) -> BTreeMap<NodeId, String> {
        let full = ingress::full_network(store);
        let mut notices: BTreeMap<NodeId, String> =
            store.nodes().filter_map(|node| Some((node.id, format!("has {}", ingress::message(node, full?)?)))).collect();
        let members = self.raft.members();
        let lost = members.iter().filter(|member| !member.reachable);
        let lost = lost.filter_map(|member| member.peer.node_id.parse().ok());
        // Managers that are still joining have no status, and a full disk has its own alert.
        let lost = lost
            .filter(|id| store.node(*id).is_some_and(|node| node.manager.is_some() && node.description.disk().is_writable()));
        notices.extend(lost.map(|id| (id, "cannot be reached by the other managers".to_owned())));
        notices
    }
}

/// Answers a request on the leader.
pub(crate) async fn answer(shared: &Shared, request: AlertRequest) -> Result<ControlResponse, ControlError> {
    match request {
        AlertRequest::Get => {}
        AlertRequest::Configure { url, format, delay } => {
            let edit = |alerts: &mut Alerts| {
                configure(alerts, url, format, delay)?;
                alerts.incidents_after = alerts.webhook.as_ref().and(alerts.incidents_after.or(Some(shared.store().applied())));
                Ok(())
            };
            shared.edit_alerts(edit).await?;
        }
        AlertRequest::Delivered { number, error, retry_after } => {
            let now = shared.clock.now();
            let edit = |alerts: &mut Alerts| {
                end_attempt(alerts, number, error.map(|text| AlertFailure { text, retry_after }), now);
                Ok(())
            };
            shared.edit_alerts(edit).await?;
        }
        AlertRequest::Test => {
            let mut alerts = shared.store().alerts().map(|alerts| (**alerts).clone()).unwrap_or_default();
            configure(&mut alerts, None, None, None)?;
            let now = shared.clock.now();
            let (lines, error) = (Vec::new(), String::new());
            let message = AlertMessage { number: 0, time: now, lines, more: 0, attempts: 1, next_attempt: now, error };
            if let Some(webhook) = &alerts.webhook {
                let failed = |why| rpc(Code::Unavailable, format!("send a test message from {}: {why}", shared.hostname()));
                shared.send_alert(webhook, &message).await.map_err(|failure| failed(failure.text))?;
            }
        }
    }
    let alerts = shared.store().alerts().map(|alerts| alerts.redacted()).unwrap_or_default();
    Ok(ControlResponse::Alerts(Box::new(alerts)))
}

/// Sends a message and reports the result to the leader, which may be another manager by then.
async fn deliver(shared: Arc<Shared>, webhook: Webhook, message: AlertMessage) {
    let failure = shared.send_alert(&webhook, &message).await.err();
    let retry_after = failure.as_ref().and_then(|failure| failure.retry_after);
    let error = failure.map(|failure| failure.text);
    if let Some(error) = &error {
        tracing::warn!(
            number = message.number,
            attempt = message.attempts,
            error,
            "alerts: message not delivered; trying again later"
        );
    }
    let request = ControlRequest::Alerts(AlertRequest::Delivered { number: message.number, error, retry_after });
    if let Err(error) = shared.call(ControlCall::Request(Box::new(request))).await {
        tracing::warn!(%error, "alerts: cannot store the result of a message; it may be sent again");
    }
}

/// Looks for problems while this manager is the leader.
pub(crate) async fn run(shared: &Arc<Shared>) {
    let mut took = Duration::ZERO;
    let mut certificates = OwnCertificates::default();
    loop {
        let webhook = shared.store().alerts().and_then(|alerts| alerts.webhook.clone());
        let interval = webhook.as_ref().map_or(INTERVAL.1, |webhook| (webhook.delay / 4).clamp(INTERVAL.0, INTERVAL.1));
        tokio::time::sleep_until(shared.next_turn(interval).max(Instant::now() + took * SHARE)).await;
        let store = shared.store();
        if webhook.is_none() {
            continue;
        }
        let (begin, now, nodes) = (Instant::now(), shared.clock.now(), shared.notices(&store));
        let mut known = std::mem::take(&mut certificates);
        let look = move || (problems(&store, &Notices { nodes, certificates: known.expiring(&store, now) }, now), known);
        let found = leader::compute(shared, NAME, look).await;
        // Without an answer, the problems are not over.
        let Ok((found, known)) = found else { continue };
        certificates = known;
        took = begin.elapsed();
        let judged = shared.edit_alerts(|alerts| {
            report_incidents(alerts, &shared.store(), now);
            *alerts = judge(alerts, &found, now);
            Ok(alerts.webhook.clone().zip(begin_attempt(alerts, now)))
        });
        match judged.await {
            Ok(Some((webhook, message))) => drop(spawn(deliver(shared.clone(), webhook, message))),
            Ok(None) => {}
            Err(error) => tracing::warn!(%error, "alerts: cannot store the state; trying again"),
        }
    }
}
