//! Logs of services and tasks: `/services/…/logs` and `/tasks/…/logs`.

use std::collections::BTreeMap;

use axum::Extension;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::header;
use axum::response::IntoResponse;
use bytes::Bytes;
use futures_util::StreamExt;
use skep_types::control::{Code, ControlRequest, ControlResponse};
use skep_types::host::{LogOptions, LogRecord};
use skep_types::logs::{LogItem, LogTarget};
use skep_types::{NodeId, ServiceId, TaskId};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::cluster::unexpected;
use crate::ApiState;
use crate::error::{ApiError, Handled};
use crate::host::containers::{LogsQuery, attributes};
use crate::query::{QueryFields, truth};
use crate::server::hijack::{FrameSource, frame};
use crate::version::ApiVersion;

/// Max size in bytes of a line that is joined from several records.
const MAX_LINE: usize = 1 << 20;
/// Max joined lines that are buffered for a client.
const QUEUE: usize = 16;

/// Joins the records of long lines, because clients print the name of the task before each record. With `follow`, the records
/// are not joined, because that would hold back the beginning of a line.
pub(crate) async fn join_lines(mut items: mpsc::Receiver<LogItem>, sender: mpsc::Sender<LogItem>) {
    let mut unfinished: BTreeMap<(TaskId, bool), (NodeId, ServiceId, LogRecord)> = BTreeMap::new();
    loop {
        let item = tokio::select! {
            item = items.recv() => item,
            () = sender.closed() => return,
        };
        let Some(item) = item else { break };
        let item = match item {
            LogItem::Record { node, service, task, record } => {
                let (key, continues) = ((task, record.stderr), record.continues());
                let line = match unfinished.remove(&key) {
                    Some((.., start)) => LogRecord { line: start.line + &record.line, ..start },
                    None => record,
                };
                if continues && line.line.len() < MAX_LINE {
                    unfinished.insert(key, (node, service, line));
                    continue;
                }
                LogItem::Record { node, service, task, record: line }
            }
            other => other,
        };
        if sender.send(item).await.is_err() {
            return;
        }
    }
    for ((task, _), (node, service, record)) in unfinished {
        // Fails if the client has disconnected.
        let _ = sender.send(LogItem::Record { node, service, task, record }).await;
    }
}

fn tail(text: &str) -> Handled<Option<usize>> {
    let n: i64 = text.parse().map_err(|_| ApiError::invalid("tail value must be a positive integer or \"all\""))?;
    usize::try_from(n).map(Some).map_err(|_| ApiError::invalid("negative tail values not supported"))
}

pub(crate) async fn service(
    State(app): State<ApiState>,
    Extension(version): Extension<ApiVersion>,
    Path(target): Path<String>,
    QueryFields(query): QueryFields<LogsQuery>,
) -> Handled {
    let options = query.options(tail)?;
    let tty = match app.cluster.call(ControlRequest::GetService { target: target.clone() }).await? {
        ControlResponse::Services(found) => found.first().is_some_and(|s| s.spec.task.container.tty),
        other => return Err(unexpected(&other)),
    };
    stream(&app, &LogTarget::Service(target), options, tty, &query, version).await
}

pub(crate) async fn task(
    State(app): State<ApiState>,
    Extension(version): Extension<ApiVersion>,
    Path(target): Path<String>,
    QueryFields(query): QueryFields<LogsQuery>,
) -> Handled {
    let options = query.options(tail)?;
    let view = match app.cluster.call(ControlRequest::GetTask { target: target.clone() }).await? {
        ControlResponse::Tasks(found) => found.into_iter().next(),
        other => return Err(unexpected(&other)),
    };
    let view = view.ok_or_else(|| ApiError::new(Code::NotFound, format!("task {target} not found")))?;
    let tty = view.spec.is_some_and(|s| s.container.tty);
    stream(&app, &LogTarget::Task(view.task.id.to_string()), options, tty, &query, version).await
}

async fn stream(
    app: &ApiState,
    target: &LogTarget,
    options: LogOptions,
    tty: bool,
    query: &LogsQuery,
    version: ApiVersion,
) -> Handled {
    let timestamps = truth(query.timestamps.as_ref());
    let details = truth(query.details.as_ref());
    let is_followed = options.follow;
    let mut items = app.cluster.logs(target, options).await?;
    if !is_followed {
        let (sender, receiver) = mpsc::channel(QUEUE);
        tokio::spawn(join_lines(items, sender));
        items = receiver;
    }
    let stream = ReceiverStream::new(items).map(move |item| {
        Ok::<_, std::convert::Infallible>(Bytes::from(match item {
            LogItem::Record { node, service, task, record } => {
                let mut line = String::with_capacity(record.line.len() + 160);
                if timestamps {
                    line += &record.time;
                    line.push(' ');
                }
                if details {
                    // Clients read the origin of the line from these attributes and print it as the prefix.
                    let swarm = "com.docker.swarm";
                    line += &format!("{swarm}.node.id={node},{swarm}.service.id={service},{swarm}.task.id={task}");
                    for attribute in attributes(&record.attrs) {
                        line.push(',');
                        line += &attribute;
                    }
                    line.push(' ');
                }
                line += &record.line;
                frame(FrameSource::of(record.stderr), tty, line.as_bytes())
            }
            // Clients print this text and exit with an error.
            LogItem::Incomplete(why) => frame(FrameSource::Daemon, tty, format!("Error grabbing logs: {why}\n").as_bytes()),
        }))
    });
    Ok(([(header::CONTENT_TYPE, version.stream_type(tty))], Body::from_stream(stream)).into_response())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn long_lines_of_tasks_are_joined() {
        let (sender, items) = mpsc::channel(QUEUE);
        let (joined, mut lines) = mpsc::channel(QUEUE);
        let long = "x".repeat(skep_types::host::MAX_LOG_RECORD);
        for (task, line) in [(1, long.as_str()), (2, "other\n"), (1, "end\n"), (2, long.as_str())] {
            let record = LogRecord { stderr: false, time: String::new(), line: line.to_owned(), attrs: BTreeMap::new() };
            let item = LogItem::Record { node: NodeId(1), service: ServiceId(1), task: TaskId(task), record };
            sender.send(item).await.expect("room");
        }
        drop(sender);
        join_lines(items, joined).await;
        for expected in ["other\n".to_owned(), format!("{long}end\n"), long] {
            let Some(LogItem::Record { record, .. }) = lines.recv().await else { panic!("a record") };
            assert_eq!(record.line, expected);
        }
    }
}
