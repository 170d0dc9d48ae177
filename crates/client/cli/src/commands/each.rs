//! Commands that accept several names: one request for each, whose result is printed immediately. Errors are reported
//! at the end.

use serde_json::Value;

use crate::app::{App, Failure};
use crate::client::escape;
use crate::output::print;

/// Sends a request for each name and prints the name when it has succeeded. `path` receives the percent-encoded name.
///
/// # Errors
/// Returns the failed requests, one per line; the others have been completed.
pub(crate) async fn each(
    app: &App,
    names: &[String],
    method: &str,
    body: Option<&Value>,
    path: impl Fn(&str) -> String,
) -> Result<u8, Failure> {
    each_with_output(app, names, method, body, |name| path(&escape(name)), |name, _| format!("{name}\n")).await
}

/// Sends a request for each name. `path` receives the name as it was given; `output` formats the response.
///
/// # Errors
/// Fails as [`each`] does.
pub(crate) async fn each_with_output(
    app: &App,
    names: &[String],
    method: &str,
    body: Option<&Value>,
    path: impl Fn(&str) -> String,
    output: impl Fn(&str, &Value) -> String,
) -> Result<u8, Failure> {
    let client = app.client().await?;
    let mut failed = Vec::new();
    for name in names {
        match client.call(method, &path(name), body).await {
            Ok(done) => print(&output(name, &done))?,
            Err(e) => failed.push(e.into()),
        }
    }
    Failure::all(failed)
}
