//! A daemon for unit tests, which returns prepared responses and records the requests.

use std::convert::Infallible;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use tokio::net::UnixListener;

use crate::app::App;
use crate::client::DaemonAddress;
use crate::config::ClientConfig;

/// Response to a request: method and path without the API version, HTTP status, body.
pub(crate) type Prepared = (&'static str, u16, &'static str);

/// A daemon on a temporary Unix socket. It stops with the test's runtime.
pub(crate) struct Daemon {
    dir: tempfile::TempDir,
    requests: Arc<Mutex<Vec<(String, String)>>>,
}

impl Daemon {
    /// Starts the daemon. Requests without a prepared response get status 404.
    pub(crate) fn start(responses: &'static [Prepared]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let listener = UnixListener::bind(dir.path().join("socket")).unwrap();
        let requests = Arc::new(Mutex::new(Vec::new()));
        let recorded = Arc::clone(&requests);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let recorded = Arc::clone(&recorded);
                let service = service_fn(move |request| respond(request, responses, Arc::clone(&recorded)));
                tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
            }
        });
        Self { dir, requests }
    }

    /// Returns the state of a command that uses this daemon.
    pub(crate) fn app(&self, program: &str, config: ClientConfig) -> App {
        App::new(program, config, DaemonAddress::Unix(self.dir.path().join("socket")))
    }

    /// Returns the method and path of all requests except pings.
    pub(crate) fn requests(&self) -> Vec<String> {
        self.requests.lock().unwrap().iter().map(|(request, _)| request.clone()).collect()
    }

    /// Returns the body of a request.
    pub(crate) fn body(&self, request: &str) -> serde_json::Value {
        let requests = self.requests.lock().unwrap();
        let found = requests.iter().find(|(r, _)| r == request).unwrap_or_else(|| panic!("no {request}: {requests:?}"));
        serde_json::from_str(&found.1).unwrap()
    }
}

async fn respond(
    request: Request<Incoming>,
    responses: &[Prepared],
    recorded: Arc<Mutex<Vec<(String, String)>>>,
) -> Result<Response<Full<Bytes>>, Infallible> {
    let path = request.uri().path();
    let path = match path.strip_prefix("/v1.").and_then(|rest| rest.split_once('/')) {
        Some((_, path)) => format!("/{path}"),
        None => path.to_owned(),
    };
    if path == "/_ping" {
        return Ok(Response::builder().header("Api-Version", "1.50").body(Full::from("OK")).unwrap());
    }
    let line = format!("{} {path}", request.method());
    let body = request.into_body().collect().await.map(|b| b.to_bytes()).unwrap_or_default();
    recorded.lock().unwrap().push((line.clone(), String::from_utf8_lossy(&body).into_owned()));
    let (status, body) = match responses.iter().find(|(prepared, ..)| *prepared == line) {
        Some((_, status, body)) => (*status, *body),
        None => (404, "{\"message\": \"not found\"}"),
    };
    Ok(Response::builder().status(status).body(Full::from(body)).unwrap())
}
