//! `ui`: serves the web page on this computer and forwards its requests to the daemon.

#[cfg(target_os = "linux")]
mod browser;
#[cfg(not(target_os = "linux"))]
mod desktop;
#[cfg(target_os = "linux")]
mod owner;
mod team;

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use async_trait::async_trait;
use skep_ui::{Backend, BrowserSession, Hosts, LocalSessions, ProxyStream, Site};
use tokio::net::TcpListener;

#[cfg(not(target_os = "linux"))]
use self::desktop as browser;
use crate::app::{App, Failure};
use crate::client::Client;
use crate::grammar::{Arity, Command, Matches};
use crate::log;
use crate::output::{note, print};
pub(super) use team::{LINK, RM, SESSIONS};

/// Port that is used if it is free. Browsers store the settings of a page by port, so it should be the same each time.
const PREFERRED_PORT: u16 = 7537;

/// `ui`.
pub(super) const UI: Command = Command::new(
    "ui",
    "[OPTIONS]",
    "Open the web page of the swarm in a browser",
    Arity::None,
    &["
    --no-open bool Only print the link
    --port uint Port on 127.0.0.1 (default: 7537, or a free one)"],
    |a, m| Box::pin(serve(a, m)),
)
.with_examples(&["ui", "ui --no-open --port 9000"]);

/// The daemon of the command line.
struct PageDaemon(Client);

#[async_trait]
impl Backend for PageDaemon {
    /// All sessions belong to the user of the command, so they have the rights and the identity of this user.
    async fn connect(&self, _: &BrowserSession) -> Result<Box<dyn ProxyStream>, String> {
        let io = self.0.dial().await.map_err(|e| e.to_string())?;
        log::debug(format_args!("web page: new connection to {}", self.0.host()));
        Ok(Box::new(io))
    }
}

/// Checks that the daemon answers and supports the page.
async fn check(client: &Client) -> Result<(), Failure> {
    let version = client.call("GET", "/version", None).await?;
    if !version["Platform"]["Name"].as_str().unwrap_or_default().starts_with("Skep") {
        return Err(Failure::new(format!(
            "the daemon at {} is not Skep: the web page needs Skep's API for live changes and the logs of all nodes. \
             Select another daemon with -H or --context",
            client.host()
        )));
    }
    client.open("GET", "/skep/v1/watch/all", &[]).await?;
    Ok(())
}

async fn listen(port: Option<u16>) -> Result<(TcpListener, u16), Failure> {
    let bind = async |port| {
        let listener = TcpListener::bind(SocketAddr::from((Ipv4Addr::LOCALHOST, port))).await?;
        let port = listener.local_addr()?.port();
        std::io::Result::Ok((listener, port))
    };
    let bound = match port {
        Some(port) => bind(port).await,
        None => match bind(PREFERRED_PORT).await {
            Ok(bound) => Ok(bound),
            Err(_) => bind(0).await,
        },
    };
    let address = port.map_or_else(|| "127.0.0.1".to_owned(), |port| format!("127.0.0.1:{port}"));
    bound.map_err(|e| Failure::new(format!("listen on {address}: {e}: choose another port with --port, or none")))
}

async fn serve(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let client = app.unversioned().clone();
    check(&client).await?;
    let port = matches.uint("port").map(|port| match u16::try_from(port) {
        Ok(port) if port > 0 => Ok(port),
        _ => Err(Failure::new(format!("invalid port {port}: must be between 1 and 65535"))),
    });
    let port = port.transpose()?;
    let (listener, port) = listen(port).await?;
    let sessions = Arc::new(LocalSessions::default());
    let link = format!("http://127.0.0.1:{port}/ui/#k={}", sessions.create_link()?.reveal());
    let site = Site::new(port, Hosts::Local(port), false, sessions, Arc::new(PageDaemon(client)));
    let opened = !matches.on("no-open") && browser::open(&link);
    print(&format!("{link}\n"))?;
    let next = if opened { "The browser opens this link" } else { "Open this link in a browser" };
    note(&format!("{next}. It works once, within a minute. Press Ctrl-C to stop.\n"));
    if !opened && std::env::var_os("SSH_CONNECTION").is_some() {
        note(&format!("From your own computer, first run: ssh -L {port}:127.0.0.1:{port} HOST\n"));
    }
    #[cfg(target_os = "linux")]
    let handshake = {
        let users = owner::allowed();
        move |stream| owner::check(stream, users)
    };
    // Only Linux shows the owner of a connection. Other users still need the key of the link.
    #[cfg(not(target_os = "linux"))]
    let handshake = |stream| std::future::ready(Some(stream));
    tokio::select! {
        () = skep_ui::serve(listener, site, handshake) => Ok(0),
        _ = tokio::signal::ctrl_c() => Ok(0),
    }
}
