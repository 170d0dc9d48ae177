//! The log of a task, whose container may not exist yet.

use std::sync::Arc;
use std::time::Duration;

use skep_engine_api::TaskEngine;
use skep_types::TaskId;
use skep_types::container::TASK_LABEL;
use skep_types::host::{LogOptions, LogRecord};
use tokio::sync::mpsc;

/// Interval for checking whether a container exists whose log is being followed.
const POLL: Duration = Duration::from_millis(100);
/// Max log records that are read ahead.
const QUEUE: usize = 64;

/// Returns the records. Reading ends when the receiver is dropped, even if the task writes nothing.
pub(crate) fn stream(engine: Arc<dyn TaskEngine>, task: TaskId, options: LogOptions) -> mpsc::Receiver<LogRecord> {
    let (sender, receiver) = mpsc::channel(QUEUE);
    tokio::spawn(async move {
        tokio::select! {
            () = send_all(&*engine, task, options, &sender) => {}
            () = sender.closed() => {}
        }
    });
    receiver
}

async fn send_all(engine: &dyn TaskEngine, task: TaskId, options: LogOptions, sender: &mpsc::Sender<LogRecord>) {
    let label = task.to_string();
    let container = loop {
        match engine.labelled(TASK_LABEL, &label) {
            Some(info) if !options.follow || info.started_at.0 != 0 => break info,
            None if !options.follow => return,
            // The task is still being prepared and has no log.
            _ => tokio::time::sleep(POLL).await,
        }
    };
    // The log driver may not support reading, which means that there are no records.
    let Ok(mut records) = engine.logs(&container.id, options).await else { return };
    while let Some(record) = records.recv().await
        && sender.send(record).await.is_ok()
    {}
}
