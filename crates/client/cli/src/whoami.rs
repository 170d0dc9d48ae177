//! Web server of the demo image: reports the container that answered and the client that sent the request.
//!
//! `GET /` returns the container's host name, its version (environment variable `VERSION`), its own address and the
//! client's address. `GET /health` returns `ok`. Every UDP datagram on the same port is answered with the text of `GET
//! /`. After SIGTERM, the server can continue for a configured time, like a service that drains its connections.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::net::{TcpListener, UdpSocket};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::Semaphore;

use crate::output::say;

/// Maximum number of simultaneous connections; further ones wait in the kernel's queue.
const MAX_CONNECTIONS: usize = 1024;

/// Settings of the server.
#[derive(Debug, Clone)]
pub struct WhoamiOptions {
    /// TCP and UDP port.
    pub port: u16,
    /// Time for which the server continues after SIGTERM.
    pub slow_shutdown: Duration,
}

fn describe(own: SocketAddr, client: SocketAddr) -> String {
    let hostname = std::fs::read_to_string("/etc/hostname").unwrap_or_default();
    let version = std::env::var("VERSION").unwrap_or_else(|_| "unset".to_owned());
    format!(
        "Hostname: {}\nVersion: {version}\nAddress: {}\nClient: {}\nClientPort: {}\n",
        hostname.trim(),
        own.ip().to_canonical(),
        client.ip().to_canonical(),
        client.port()
    )
}

fn respond(request: &Request<Incoming>, own: SocketAddr, client: SocketAddr) -> Response<Full<Bytes>> {
    say(format_args!("{} {} {}", client.ip().to_canonical(), request.method(), request.uri().path()));
    let (status, body) = match request.uri().path() {
        "/" => (StatusCode::OK, describe(own, client)),
        "/health" => (StatusCode::OK, "ok\n".to_owned()),
        other => (StatusCode::NOT_FOUND, format!("page not found: {other}\n")),
    };
    let mut response = Response::new(Full::new(Bytes::from(body)));
    *response.status_mut() = status;
    response
}

async fn serve_udp(socket: UdpSocket) {
    let mut datagram = [0u8; 2048];
    while let Ok((_, client)) = socket.recv_from(&mut datagram).await {
        let own = socket.local_addr().unwrap_or(client);
        // The client may be gone; datagrams are not retried.
        let _ = socket.send_to(describe(own, client).as_bytes(), client).await;
    }
}

async fn serve_tcp(listener: TcpListener) {
    let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    loop {
        // The semaphore is never closed.
        let Ok(permit) = Arc::clone(&permits).acquire_owned().await else { return };
        let Ok((stream, client)) = listener.accept().await else { continue };
        let own = stream.local_addr().unwrap_or(client);
        tokio::spawn(async move {
            let service = service_fn(move |request| async move { Ok::<_, Infallible>(respond(&request, own, client)) });
            // With `half_close`, a client that has closed its sending side still receives the response. Errors of a
            // single connection do not affect the server.
            let _ = http1::Builder::new().half_close(true).serve_connection(TokioIo::new(stream), service).await;
            drop(permit);
        });
    }
}

/// Serves until SIGTERM or SIGINT.
///
/// # Errors
/// Fails if the port cannot be used.
pub async fn run(options: WhoamiOptions) -> std::io::Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    // The IPv6 socket accepts both address families. Hosts without IPv6 need the IPv4 socket.
    let listener = match TcpListener::bind(("::", options.port)).await {
        Ok(listener) => listener,
        Err(_) => TcpListener::bind(("0.0.0.0", options.port)).await?,
    };
    let udp = match UdpSocket::bind(("::", options.port)).await {
        Ok(udp) => udp,
        Err(_) => UdpSocket::bind(("0.0.0.0", options.port)).await?,
    };
    say(format_args!("listening on port {}", options.port));
    tokio::spawn(serve_udp(udp));
    tokio::spawn(serve_tcp(listener));
    tokio::select! {
        _ = terminate.recv() => tokio::time::sleep(options.slow_shutdown).await,
        _ = interrupt.recv() => {}
    }
    say(format_args!("stopped"));
    Ok(())
}
