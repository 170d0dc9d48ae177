//! End-to-end tests of the web page and the calls that it uses: the watch stream, forecasts, logs, terminals and sessions.
//!
//! They need root and the docker client. Without them, tests report that they are skipped; in CI they fail.

#[path = "page/access.rs"]
mod access;
#[path = "page/browser.rs"]
mod browser;
#[path = "page/data_browser.rs"]
mod data_browser;
#[path = "page/deploy_browser.rs"]
mod deploy_browser;
#[path = "page/details.rs"]
mod details;
#[path = "page/details_browser.rs"]
mod details_browser;
#[path = "page/forecast.rs"]
mod forecast;
#[path = "page/identity.rs"]
mod identity;
#[path = "page/swarm.rs"]
mod swarm;
#[path = "page/watch.rs"]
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
