//! Builds of clients that read the progress over HTTP, in BuildKit's format (`POST /build?version=2`).

use std::sync::Arc;

use futures_util::StreamExt;
use prost::Message;
use skep_build::{BuildClient, BuildFailure, BuildResultUse, Builder, Built, Order};
use skep_engine_api::BuildMessage;
use tokio::sync::mpsc;

use crate::failure::DockerfileText;
use crate::status::updates;

/// Max events and messages that wait for the client. The build waits when the queues are full.
const QUEUE: usize = 256;

/// Starts a build. Dropping the receiver cancels it.
pub(crate) fn build(
    builder: Arc<Builder>,
    order: Order,
    output: BuildResultUse,
    client: Arc<dyn BuildClient>,
) -> mpsc::Receiver<BuildMessage> {
    let (messages, receiver) = mpsc::channel(QUEUE);
    tokio::spawn(async move {
        let (reporter, events) = mpsc::channel(QUEUE);
        let building = async {
            let planned = builder.plan(order, Arc::clone(&client), reporter.clone()).await?;
            // The progress ends when the last reporter is dropped.
            builder.run(vec![planned], vec![output], client, reporter).await
        };
        let reporting = async {
            let mut updates = updates(events, DockerfileText::default());
            while let Some(Ok(update)) = updates.next().await {
                // The client may have disconnected.
                let _ = messages.send(BuildMessage::Progress(update.encode_to_vec())).await;
            }
        };
        let done: Result<Built, BuildFailure> = tokio::select! {
            (done, ()) = async { tokio::join!(building, reporting) } => done,
            () = messages.closed() => return,
        };
        let last = match done {
            Ok(built) => BuildMessage::Built(built.image),
            Err(failure) => BuildMessage::Failed(failure.message),
        };
        let _ = messages.send(last).await;
    });
    receiver
}
