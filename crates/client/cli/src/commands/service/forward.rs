//! `service forward`: brings a port of a task to this computer, through the connection to the manager.

use std::net::Ipv4Addr;

use futures_util::stream::{FuturesUnordered, StreamExt};
use tokio::net::{TcpListener, TcpStream};

use super::inside;
use crate::app::{App, Failure};
use crate::client::{ClientError, RawConnection};
use crate::grammar::{Arity, Command, Matches};
use crate::output::human::cause;
use crate::output::{print, warn};

/// Max connections at a time. Each takes a tunnel of the manager, and over SSH a process.
const MAX_CONNECTIONS: usize = 64;

pub(super) const FORWARD: Command = Command::new(
    "forward",
    "SERVICE[.SLOT] [LOCAL_PORT:]PORT",
    "Bring a TCP port of a task to this computer, without publishing it",
    Arity::Exactly(2),
    &[],
    |a, m| Box::pin(forward(a, m)),
)
.with_examples(&["service forward shop_db 5432", "service forward shop_web.2 8080:80"]);

/// Returns the port of this computer and that of the task. The first is 0 for any free one.
fn ports(text: &str) -> Result<(u16, u16), Failure> {
    let numbers = text.strip_suffix("/tcp").unwrap_or(text);
    let (local, remote) = numbers.split_once(':').unwrap_or((numbers, numbers));
    let local = if local.is_empty() { Ok(0) } else { local.parse() };
    match (local, remote.parse()) {
        (Ok(local), Ok(remote)) if remote != 0 => Ok((local, remote)),
        _ => Err(Failure::new(format!("invalid port {text:?}: use a TCP port from 1 to 65535, such as 5432 or 15432:5432"))),
    }
}

/// Connects to the task that runs now, which is another one after an update or a failover.
async fn connect(app: &App, service: &str, port: u16) -> Result<RawConnection, Failure> {
    let task = inside::first(app, service).await?;
    match task.unversioned().hijack(&format!("/skep/v1/containers/task/ports/{port}"), None).await {
        Err(ClientError::Refused { status: 403, message, .. }) => {
            Err(Failure::new(format!("forward a port of {service}: {message}")))
        }
        result => Ok(result?),
    }
}

async fn serve(app: &App, service: &str, port: u16, mut client: TcpStream) {
    // Fails only for a connection that has ended.
    let _ = client.set_nodelay(true);
    match connect(app, service, port).await {
        // Programs often end their connections with a reset, and report a lost one themselves.
        Ok(mut task) => _ = tokio::io::copy_bidirectional(&mut client, &mut task.io).await,
        Err(failure) => warn(&failure.message),
    }
}

async fn forward(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let service = matches.arg(0);
    let (local, port) = ports(matches.arg(1))?;
    drop(connect(app, service, port).await?);
    let failed = |error: std::io::Error| {
        let next = format!("choose another port, as in :{port} for any free one");
        Failure::new(format!("listen on 127.0.0.1:{local}: {}: {next}", cause(&error)))
    };
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, local)).await.map_err(failed)?;
    print(&format!("{} leads to port {port} of {service}. Press Ctrl-C to end.\n", listener.local_addr().map_err(failed)?))?;
    let mut open = FuturesUnordered::new();
    let mut interrupt = std::pin::pin!(tokio::signal::ctrl_c());
    loop {
        tokio::select! {
            accepted = listener.accept() => {
                let (client, _) = accepted.map_err(failed)?;
                if open.len() < MAX_CONNECTIONS {
                    open.push(serve(app, service, port, client));
                } else {
                    warn(&format!("A connection was refused, because {MAX_CONNECTIONS} are open: let the program use fewer"));
                }
            }
            Some(()) = open.next() => {}
            _ = &mut interrupt => return Ok(0),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn local_port_is_the_same_another_or_any() {
        for (text, expected) in [("5432", (5432, 5432)), ("8080:80/tcp", (8080, 80)), (":80", (0, 80)), ("0:80", (0, 80))] {
            assert_eq!(ports(text).map_err(|e| e.message), Ok(expected));
        }
        for text in ["", "0", "80:", "70000", "53:53/udp", "0.0.0.0:80:80"] {
            assert!(ports(text).is_err(), "{text}");
        }
    }
}
