//! `docker stop`, `kill` and `restart`.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use skep_host_api::shim::{self, Response, SOCKET_FILE};
use skep_units::signal;

use super::Container;
use super::attach::call_shim;
use super::driver::DriverOperation;
use super::launch::require_files;
use super::lifecycle::{Ending, Request, SIGKILL};
use crate::Engine;
use crate::error::{Code, Result, conflict, internal, invalid};

/// Default time in seconds between the stop signal and SIGKILL.
pub(crate) const DEFAULT_STOP_TIMEOUT: i64 = 10;
/// Default stop signal.
const SIGTERM: i32 = 15;
/// Max time for a shim to send a signal.
const SIGNAL_LIMIT: Duration = Duration::from_secs(10);

/// Parses a signal given as `TERM`, `SIGTERM` or `15`.
///
/// # Errors
/// 400 for an unknown signal.
pub(crate) fn signal_number(text: &str) -> Result<i32> {
    signal::parse(text).ok_or_else(|| invalid(format!("invalid signal: {text}")))
}

/// Returns the stop signal of a container. Images may name an unknown signal; SIGTERM is used instead.
fn own_signal(text: &str) -> i32 {
    signal_number(text).unwrap_or(SIGTERM)
}

impl Container {
    pub(crate) fn stop_signal(&self) -> i32 {
        own_signal(&self.info().config.stop_signal)
    }

    /// Returns how to end the container: with its own stop signal and timeout, unless others are given. `default` applies to a
    /// container without a timeout. A negative timeout waits without limit.
    pub(super) fn ending(&self, timeout: Option<i64>, signal: Option<&str>, default: &AtomicI64) -> Result<Ending> {
        let config = self.info().config;
        let signal = match signal {
            Some(requested) => signal_number(requested)?,
            None => own_signal(&config.stop_signal),
        };
        let seconds = timeout.or(config.stop_timeout).unwrap_or_else(|| default.load(Ordering::Relaxed));
        Ok(Ending { signal, grace: u64::try_from(seconds).ok() })
    }
}

impl Engine {
    /// Stops a container: sends its stop signal, and SIGKILL after `timeout` seconds. A negative timeout waits without
    /// limit.
    ///
    /// # Errors
    /// 304 if the container is not running, 404, 500.
    pub fn stop<'a>(
        self: &'a Arc<Self>,
        target: &'a str,
        timeout: Option<i64>,
        signal: Option<&'a str>,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let container = self.find(target)?;
            self.change(&container, Request::Stop(container.ending(timeout, signal, &self.stop_timeout)?)).await
        })
    }

    /// Sends a signal, SIGKILL by default.
    ///
    /// # Errors
    /// 400, 404, or 409 if the container is not running.
    pub fn kill<'a>(self: &'a Arc<Self>, target: &'a str, signal: Option<&'a str>) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let container = self.find(target)?;
            let number = signal_number(signal.filter(|s| !s.is_empty()).unwrap_or("KILL"))?;
            let stopped = || conflict(format!("cannot kill container: {target}: container {} is not running", container.id));
            if !container.is_running() {
                return Err(stopped());
            }
            if number == SIGKILL {
                let killed = self.change(&container, Request::Stop(Ending::KILL)).await;
                return killed.map_err(|e| if e.code == Code::NotModified { stopped() } else { e });
            }
            self.call(&container, DriverOperation::Signal(number)).await
        })
    }

    /// Stops a container and starts it again.
    ///
    /// # Errors
    /// The errors of [`Engine::stop`] and [`Engine::start`].
    pub fn restart<'a>(
        self: &'a Arc<Self>,
        target: &'a str,
        timeout: Option<i64>,
        signal: Option<&'a str>,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let container = self.find(target)?;
            require_files(&container.record(), &[])?;
            self.change(&container, Request::Restart(container.ending(timeout, signal, &self.stop_timeout)?)).await
        })
    }

    /// Sends a signal to a container's first process, and resumes the container if it is paused.
    ///
    /// # Errors
    /// `TimedOut` if the shim does not respond; other errors also if the process has just ended.
    pub(super) async fn signal(&self, container: &Container, number: i32) -> std::io::Result<()> {
        let request = shim::ShimRequest::Kill { signal: number };
        let response = tokio::time::timeout(SIGNAL_LIMIT, call_shim(&container.bundle, &request)).await??;
        self.container_event(container, "kill", [("signal".to_owned(), number.to_string())]);
        self.thaw(container);
        match response {
            Response::Failed { message, .. } => Err(std::io::Error::other(message)),
            _ => Ok(()),
        }
    }

    /// Sends the signal of `docker kill`. The stop signal also keeps the restart policy from starting the container again.
    pub(super) async fn kill_with(&self, container: &Container, number: i32) -> Result<()> {
        if number == container.stop_signal() {
            container.update(false, |r| r.stopped_by_user = true)?;
        }
        match self.signal(container, number).await {
            // The shim removes its socket when the container has ended.
            Err(_) if !container.bundle.join(SOCKET_FILE).exists() => Ok(()),
            sent => sent.map_err(|e| internal(&format!("signal container {}", container.id), e)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signals_are_parsed_by_name_and_number() {
        for (text, number) in [("TERM", 15), ("sigkill", 9), ("9", 9), ("SIGRTMIN+3", 37), ("RTMAX-1", 63), ("SYS", 31)] {
            assert_eq!(signal_number(text), Ok(number), "{text}");
        }
        for text in ["", "0", "65", "FOO", "RTMIN-1", "RTMIN+", "-1"] {
            assert!(signal_number(text).is_err(), "{text}");
            assert_eq!(own_signal(text), SIGTERM, "{text}");
        }
        assert_eq!(own_signal("SIGINT"), 2);
    }
}
