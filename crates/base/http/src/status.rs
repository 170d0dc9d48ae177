//! The status with which a server answers on an open connection.

use std::pin::pin;

use bytes::Bytes;
use http_body_util::Empty;
use hyper::client::conn::http1::handshake;
use hyper::{Request, header};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};

/// Requests a path. The connection closes before the body of the response is read.
///
/// # Errors
/// The reason why there is no HTTP response.
pub async fn status(stream: impl AsyncRead + AsyncWrite + Unpin, host: &str, path: &str) -> Result<u16, String> {
    let request = Request::get(path).header(header::HOST, host).header(header::USER_AGENT, "skep");
    let request = request.body(Empty::<Bytes>::new()).map_err(|e| e.to_string())?;
    let (mut sender, connection) = handshake(TokioIo::new(stream)).await.map_err(|e| e.to_string())?;
    let mut response = pin!(sender.send_request(request));
    let response = tokio::select! {
        biased;
        response = &mut response => response,
        // The end of the connection may have arrived together with the response. Errors also reach the request.
        _ = connection => response.await,
    };
    response.map(|response| response.status().as_u16()).map_err(|e| e.to_string())
}
