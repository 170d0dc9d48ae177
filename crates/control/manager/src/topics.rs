//! Wakes loops only for the kind of change that concerns them. Most transactions change nothing but tasks.

use skep_state::{Op, Transaction};
use tokio::sync::watch;

/// A kind of change of the tables.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Topic {
    /// The cluster object.
    Cluster,
    /// A node.
    Nodes,
    /// A deploy.
    Deploys,
    /// Any other object except tasks, such as a service, secret or certificate.
    Objects,
}

/// The subscribers of each [`Topic`].
#[derive(Debug, Default)]
pub(crate) struct Topics([watch::Sender<()>; 4]);

impl Topics {
    /// Notifies of the changes after this call.
    pub(crate) fn watch(&self, topic: Topic) -> watch::Receiver<()> {
        self.0[topic as usize].subscribe()
    }

    /// Reports a transaction that was applied.
    pub(crate) fn publish(&self, transaction: &Transaction) {
        let topics = transaction.ops.iter().filter_map(|op| match op {
            Op::PutTask(_) | Op::DeleteTask(_) | Op::Status { .. } => None,
            Op::PutCluster(_) => Some(Topic::Cluster),
            Op::PutNode(_) | Op::DeleteNode(_) | Op::NodeState { .. } => Some(Topic::Nodes),
            _ => Some(Topic::Objects),
        });
        for topic in topics.chain(transaction.deploys.first().map(|_| Topic::Deploys)) {
            self.0[topic as usize].send_replace(());
        }
    }

    /// Reports that a snapshot has replaced the tables.
    pub(crate) fn publish_all(&self) {
        self.0.iter().for_each(|topic| topic.send_replace(()));
    }
}
