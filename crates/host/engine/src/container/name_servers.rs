//! Keeps the name servers of running containers up to date with the host's, and with their networks.

use std::io;
use std::path::Path;
use std::sync::Weak;
use std::time::Duration;

use skep_archive::record::{copy_of, overwrite};

use crate::Engine;
use crate::dns::{host_dns, reachable_servers};

/// Interval for reading the host's configuration.
const INTERVAL: Duration = Duration::from_secs(5);
const FILE: &str = "resolv.conf";

/// Writes a container's file in place, because it is bind-mounted. Its copy shows later whether the container has edited it.
pub(super) fn write(etc: &Path, text: &str) -> io::Result<()> {
    let file = etc.join(FILE);
    overwrite(&file, text.as_bytes())?;
    overwrite(&copy_of(&file), text.as_bytes())
}

/// Like [`write`], but keeps a file that the container has edited. `former` stands in for the copy, which earlier releases did not write.
pub(super) fn update(etc: &Path, former: String, text: &str) -> io::Result<()> {
    let file = etc.join(FILE);
    let generated = std::fs::read_to_string(copy_of(&file)).unwrap_or(former);
    if generated != text && std::fs::read(&file)? == generated.as_bytes() { write(etc, text) } else { Ok(()) }
}

impl Engine {
    /// Passes on each change of the host's name servers, until the engine is dropped.
    pub(crate) async fn follow_name_servers(engine: Weak<Self>) {
        let mut applied = None;
        loop {
            tokio::time::sleep(INTERVAL).await;
            let Some(engine) = engine.upgrade() else { return };
            let host = host_dns();
            let current = Some((reachable_servers(&host), host.clone()));
            // A program that writes the file empties it first.
            if current == applied || host.servers.is_empty() {
                continue;
            }
            applied = current;
            engine.net.refresh_resolvers().await;
            for container in engine.containers() {
                let _operation = container.ops.lock().await;
                if container.is_running()
                    && let Some(sandbox) = container.record().sandbox
                    && let Err(error) = update(&container.etc(), String::new(), &sandbox.resolv_conf(&host))
                {
                    tracing::warn!(container = %container.id, %error, "the container has the host's former name servers; retrying");
                    applied = None;
                }
            }
        }
    }
}
