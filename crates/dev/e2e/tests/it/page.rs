//! End-to-end tests of the web page and the calls that it uses: the watch stream, forecasts, logs, terminals and sessions.
//!
//! They need root and the docker client. Without them, tests report that they are skipped; in CI they fail.

mod access;
mod browser;
mod canaries;
mod data_browser;
mod deploy_browser;
mod details;
mod details_browser;
mod forecast;
mod identity;
mod swarm;
mod watch;

pub(crate) use skep_e2e::websocket;

/// Returns from the test if hosts cannot run here.
macro_rules! needs {
    () => {
        if let Some(why) = skep_e2e::missing() {
            return skep_testkit::skip(why);
        }
    };
}
pub(crate) use needs;
