//! The log of requests. The process of the entry keeps the latest ones and sends them to the daemon, which keeps them, too: the process
//! has no access to files, and either of the two can be restarted without the other.

use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use hyper::header::{HOST, HeaderValue};
use hyper::{Method, StatusCode, Uri};
use serde::{Deserialize, Serialize};
use skep_types::entry::LoggedRequests;
use skep_types::host::{LogOptions, LogRecord};
use skep_types::sync::lock;
use skep_types::{TaskId, Time};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use crate::proxy::Answer;
use crate::routes::host_name;
use crate::serving::Serving;
use crate::upload::ClientRequest;

/// Max size of the log in bytes, in the process and in the daemon. This is enough for about 8,000 requests, and small compared with the
/// memory of the process.
const MAX_BYTES: usize = 2 << 20;
/// Size of a record without its texts.
const RECORD: usize = 160;
/// Max length of a path in the log.
const MAX_PATH: usize = 300;
/// Time for which records are collected before they are sent to the daemon.
const GATHER: Duration = Duration::from_millis(100);
/// Max records that wait for a reader.
const QUEUE: usize = 64;
/// Status of a request whose client has disconnected before the response began. nginx introduced this number.
const CLIENT_GONE: u16 = 499;

/// A request with its result.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RequestRecord {
    time: Time,
    client: IpAddr,
    method: String,
    host: String,
    /// Path without the query, which can contain passwords.
    path: String,
    status: u16,
    /// Time until the response began, in µs.
    duration: u64,
    /// The task that has answered, or has failed to.
    task: Option<TaskId>,
}

impl RequestRecord {
    fn size(&self) -> usize {
        RECORD + self.method.len() + self.host.len() + self.path.len()
    }

    /// Returns the record in the format in which managers collect logs.
    fn to_log(&self) -> LogRecord {
        let mut attrs: BTreeMap<String, String> = [
            ("Client", self.client.to_string()),
            ("Method", self.method.clone()),
            ("Host", self.host.clone()),
            ("Path", self.path.clone()),
            ("Status", self.status.to_string()),
            ("Duration", self.duration.to_string()),
        ]
        .into_iter()
        .map(|(key, value)| (key.to_owned(), value))
        .collect();
        attrs.extend(self.task.map(|task| ("Task".to_owned(), task.to_string())));
        LogRecord { stderr: false, time: self.time.rfc3339(), line: String::new(), attrs }
    }
}

#[derive(Debug, Default)]
struct Records {
    records: VecDeque<RequestRecord>,
    bytes: usize,
    /// Number of all records until now, including those that were dropped.
    total: u64,
}

/// The latest requests.
#[derive(Debug, Default)]
pub(crate) struct RequestLog {
    records: Mutex<Records>,
    total: watch::Sender<u64>,
}

impl RequestLog {
    fn lock(&self) -> MutexGuard<'_, Records> {
        // Each operation leaves the records consistent, so a poisoned lock can be used.
        lock(&self.records)
    }

    /// Adds records, and drops the oldest if there are too many.
    pub(crate) fn extend(&self, new: impl IntoIterator<Item = RequestRecord>) {
        let mut log = self.lock();
        for record in new {
            log.bytes += record.size();
            log.records.push_back(record);
            log.total += 1;
            while log.bytes > MAX_BYTES
                && let Some(oldest) = log.records.pop_front()
            {
                log.bytes -= oldest.size();
            }
        }
        self.total.send_replace(log.total);
    }

    /// Adds the records of a process that sends all that it has, some of which may be known.
    pub(crate) fn extend_with_all(&self, mut records: Vec<RequestRecord>) {
        let last = self.lock().records.back().map(|record| record.time);
        records.retain(|record| last.is_none_or(|last| record.time > last));
        self.extend(records);
    }

    /// Returns the records after the first `position` ones, and the next position.
    pub(crate) fn after(&self, position: u64) -> (Vec<RequestRecord>, u64) {
        let log = self.lock();
        let new = usize::try_from(log.total.saturating_sub(position)).unwrap_or(usize::MAX);
        let known = log.records.len().saturating_sub(new);
        (log.records.range(known..).cloned().collect(), log.total)
    }

    /// Waits until there are records after this position.
    pub(crate) async fn more(&self, position: u64) {
        // The sender lives as long as this log.
        let _ = self.total.subscribe().wait_for(|total| *total > position).await;
        tokio::time::sleep(GATHER).await;
    }

    /// Returns the requests to a host name, or all of them if it is empty.
    pub(crate) fn read(self: Arc<Self>, host: String, options: LogOptions) -> mpsc::Receiver<LogRecord> {
        let (sender, receiver) = mpsc::channel(QUEUE);
        tokio::spawn(async move {
            let (records, mut position) = self.after(0);
            let mut found = selected(&records, &host, &options);
            let tail = options.tail.unwrap_or(usize::MAX);
            found.drain(..found.len().saturating_sub(tail));
            loop {
                for record in found {
                    if sender.send(record).await.is_err() {
                        return;
                    }
                }
                if !options.follow {
                    return;
                }
                tokio::select! {
                    () = self.more(position) => {}
                    () = sender.closed() => return,
                }
                let (records, next) = self.after(position);
                (found, position) = (selected(&records, &host, &options), next);
            }
        });
        receiver
    }
}

/// Returns the records that a reader wants.
fn selected(records: &[RequestRecord], host: &str, options: &LogOptions) -> Vec<LogRecord> {
    let of_host = records.iter().filter(|record| host.is_empty() || record.host == host).map(RequestRecord::to_log);
    // All times have the same format, so their order is that of the texts.
    let is_in_time = |record: &LogRecord| {
        options.since.as_ref().is_none_or(|since| record.time >= *since)
            && options.until.as_ref().is_none_or(|until| record.time <= *until)
    };
    of_host.filter(is_in_time).collect()
}

/// A request that has no response yet. If the client disconnects before, this is recorded.
pub(crate) struct CurrentLine<'a> {
    serving: &'a Serving,
    client: IpAddr,
    method: Method,
    host: Option<HeaderValue>,
    uri: Uri,
    begun: Instant,
    /// At least one route logs successful requests. If none does, only errors need a lookup of their route.
    logs_successes: bool,
    is_answered: bool,
}

impl<'a> CurrentLine<'a> {
    pub(crate) fn begin(serving: &'a Serving, client: IpAddr, request: &ClientRequest, logs_successes: bool) -> Self {
        Self {
            serving,
            client,
            method: request.method().clone(),
            host: request.headers().get(HOST).cloned(),
            uri: request.uri().clone(),
            begun: Instant::now(),
            logs_successes,
            is_answered: false,
        }
    }

    pub(crate) fn end(mut self, response: &Answer) {
        self.is_answered = true;
        self.record(response.status().as_u16(), response.body().task);
    }

    /// Adds the request to the log if its service wants that. Requests for unknown host names are never recorded.
    fn record(&self, status: u16, task: Option<TaskId>) {
        let is_error = status >= StatusCode::INTERNAL_SERVER_ERROR.as_u16();
        if !is_error && !self.logs_successes {
            return;
        }
        let authority = self.uri.authority().map(|authority| authority.as_str());
        let host = authority.or_else(|| self.host.as_ref()?.to_str().ok()).and_then(host_name);
        let (Some(host), current) = (host, self.serving.current()) else { return };
        let Some(site) = current.routes.find(&host, self.uri.path()) else { return };
        if site.rules.log == LoggedRequests::Off || site.rules.log == LoggedRequests::Errors && !is_error {
            return;
        }
        self.serving.requests.extend([RequestRecord {
            time: skep_types::clock::now(),
            client: self.client,
            method: self.method.as_str().chars().take(20).collect(),
            host: host.into_owned(),
            path: self.uri.path().chars().take(MAX_PATH).collect(),
            status,
            duration: u64::try_from(self.begun.elapsed().as_micros()).unwrap_or(u64::MAX),
            task,
        }]);
    }
}

impl Drop for CurrentLine<'_> {
    fn drop(&mut self) {
        if !self.is_answered {
            self.record(CLIENT_GONE, None);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(time: i64, host: &str) -> RequestRecord {
        RequestRecord {
            time: Time(time),
            client: [192, 0, 2, 1].into(),
            method: "GET".to_owned(),
            host: host.to_owned(),
            path: "/".to_owned(),
            status: 200,
            duration: 1500,
            task: Some(TaskId(7)),
        }
    }

    fn times(records: &[RequestRecord]) -> Vec<i64> {
        records.iter().map(|record| record.time.0).collect()
    }

    #[test]
    fn log_keeps_the_latest_requests_within_its_limit() {
        let log = RequestLog::default();
        let size = record(1, "a.test").size();
        let count = i64::try_from(MAX_BYTES / size).unwrap();
        log.extend((1..=count + 5).map(|time| record(time, "a.test")));
        let (records, total) = log.after(0);
        assert_eq!(
            (records.first().unwrap().time, records.len(), total),
            (Time(6), MAX_BYTES / size, records.len() as u64 + 5)
        );
        assert!(log.after(total).0.is_empty());
        assert_eq!(times(&log.after(total - 2).0), [count + 4, count + 5]);
        // A process that is found again sends everything.
        log.extend_with_all(vec![record(count + 5, "a.test"), record(count + 6, "a.test")]);
        assert_eq!(times(&log.after(total).0), [count + 6]);
    }

    #[tokio::test(start_paused = true)]
    async fn readers_get_earlier_and_later_requests_of_their_host_name() {
        let log = Arc::new(RequestLog::default());
        log.extend([record(1, "a.test"), record(2, "b.test"), record(3, "a.test"), record(4, "a.test")]);
        let options = |follow, tail| LogOptions { follow, tail, ..LogOptions::default() };
        let mut all = Arc::clone(&log).read(String::new(), options(false, None));
        let mut count = 0;
        while all.recv().await.is_some() {
            count += 1;
        }
        assert_eq!(count, 4);
        let mut last = Arc::clone(&log).read("a.test".to_owned(), options(true, Some(1)));
        assert_eq!(last.recv().await.unwrap().time, Time(4).rfc3339());
        log.extend([record(5, "b.test"), record(6, "a.test")]);
        let next = last.recv().await.unwrap();
        assert_eq!((next.time.as_str(), next.attrs["Duration"].as_str()), (Time(6).rfc3339().as_str(), "1500"));
        let since = LogOptions { since: Some(Time(3).rfc3339()), ..options(false, None) };
        assert_eq!(selected(&log.after(0).0, "a.test", &since).len(), 3);
    }
}
