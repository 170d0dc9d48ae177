//! Requests to all nodes, by host name and through the published port.

use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::time::Duration;

use super::HOSTS;
use crate::testbed::Testbed;
use crate::web;

/// Pause between two rounds of requests. At this rate, the entries' logs of requests are full before the second half of a run.
const PAUSE: Duration = Duration::from_millis(20);

#[derive(Default)]
pub(super) struct Visits {
    pub(super) answered: u64,
    pub(super) errors: Vec<String>,
}

impl Visits {
    /// Requests the page in both ways from each node.
    pub(super) fn round(&mut self, bed: &Testbed) {
        let request = b"GET / HTTP/1.1\r\nHost: shop.test\r\nConnection: close\r\n\r\n";
        for (host, port) in HOSTS.into_iter().flat_map(|host| [(host, 80), (host, 8080)]) {
            match web::exchange(&bed.address(host), port, request, |text| text.ends_with("</p>")) {
                Ok(page) if page.starts_with("HTTP/1.1 200") && page.ends_with("</p>") => self.answered += 1,
                other => self.errors.push(format!("{host}:{port}: {other:?}")),
            }
        }
    }
}

/// Sends requests until `work` returns.
pub(super) fn during<T>(bed: &Testbed, work: impl FnOnce() -> T) -> (T, Visits) {
    let mut visits = Visits::default();
    let result = std::thread::scope(|scope| {
        let (_working, end) = sync_channel::<()>(0);
        let visits = &mut visits;
        scope.spawn(move || {
            while end.recv_timeout(PAUSE) == Err(RecvTimeoutError::Timeout) {
                visits.round(bed);
            }
        });
        work()
    });
    (result, visits)
}
