//! `image send`: transfers an image from the engine on this computer to the daemon of the context.
//!
//! The daemon names the layers that it lacks, and how much of each has already arrived. The same command therefore continues an
//! interrupted transfer.

use std::io::{self, IsTerminal, Read, Write};

use bytes::Bytes;
use flate2::write::GzEncoder;
use serde_json::Value;
use skep_own_api::images::{MissingLayer, StoredImage};
use tokio::sync::mpsc;

use super::export::{ArchivedFile, ExportedImage};
use super::pull;
use crate::app::{App, Failure};
use crate::client::{Client, ClientError, query};
use crate::grammar::Matches;
use crate::output::human::{short_id, size};
use crate::output::{note, print};
use crate::response::typed;

/// Uncompressed bytes in one request. An interruption loses at most one piece, and each piece costs one round trip.
const PIECE: u64 = 4 << 20;
/// Pieces that are compressed while another one is sent. More would only take memory.
const AHEAD: usize = 2;
/// Level 2 of 9: higher levels take several times as long for a few percent.
const LEVEL: u32 = 2;

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn shown(bytes: u64) -> String {
    size(i64::try_from(bytes).unwrap_or(i64::MAX))
}

pub(super) async fn command(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let engine = local_engine(app, matches.text("from")).await?;
    let host = app.unversioned().host();
    if engine.unversioned().host() == host {
        let next = format!("name the swarm, as in `{} --context NAME image send {}`", app.program, matches.arg(0));
        return Err(Failure::new(format!("{host} is both the source and the target: {next}")));
    }
    send(&engine, app, matches.arg(0)).await?;
    Ok(0)
}

/// Connects to the engine with the images: the one at `address`, or that of this computer.
pub(crate) async fn local_engine(app: &App, address: Option<&str>) -> Result<App, Failure> {
    let engine = app.at_engine(address)?;
    if let Err(error) = engine.unversioned().ping().await {
        let cause = match error {
            ClientError::Unreachable { cause, .. } => cause,
            other => other.to_string(),
        };
        let next = "start Docker or Skep on this computer, or name its socket with --from";
        return Err(Failure::new(format!("connect to the local engine at {}: {cause}: {next}", engine.unversioned().host())));
    }
    Ok(engine)
}

async fn inspect(client: &Client, image: &str) -> Result<Option<Value>, Failure> {
    match client.call("GET", &format!("/images/{}/json", pull::path(image)), None).await {
        Ok(found) => Ok(Some(found)),
        Err(ClientError::Refused { status: 404, .. }) => Ok(None),
        Err(e) => Err(e.into()),
    }
}

/// Sends an image and gives it the same name there. Returns its ID.
pub(crate) async fn send(engine: &App, app: &App, image: &str) -> Result<String, Failure> {
    let source = engine.client().await?;
    let target = app.client().await?;
    let name = pull::tagged(image);
    if name.contains('@') || name.starts_with("sha256:") {
        return Err(Failure::new(format!("cannot send {image}: it needs a name with a tag, such as api:1")));
    }
    let Some(found) = inspect(source, &name).await? else {
        let host = source.host();
        return Err(Failure::new(format!(
            "the engine at {host} has no image {name}: build it, or name another engine with --from"
        )));
    };
    check_platform(target, &name, text(&found["Architecture"])).await?;
    let id = text(&found["Id"]);
    if inspect(target, id).await?.is_some() {
        let (repo, tag) = pull::split(&name);
        target.call("POST", &query(&format!("/images/{id}/tag"), &[("repo", repo), ("tag", tag)]), None).await?;
        print(&format!("{} already has {name} ({})\n", target.host(), short_id(id)))?;
        return Ok(id.to_owned());
    }
    let exported = ExportedImage::from_engine(source, &name).await?;
    transfer(app.unversioned(), &name, &exported).await.map_err(|error| match error {
        TransferError::Daemon(ClientError::Refused { status: 404, .. }) => {
            let next = "its daemon does not support this. Use `save` and `load`";
            Failure::new(format!("cannot send {name} to {}: {next}", target.host()))
        }
        TransferError::Daemon(error @ ClientError::Refused { .. }) => error.into(),
        TransferError::Daemon(error) => {
            Failure::new(format!("{error}\n{name} was not sent completely. The same command continues where it stopped"))
        }
        TransferError::Local(failure) => failure,
    })
}

/// Fails if neither the daemon nor a node of its swarm can run the image.
async fn check_platform(target: &Client, name: &str, architecture: &str) -> Result<(), Failure> {
    let version = target.call("GET", "/version", None).await?;
    let own = text(&version["Arch"]);
    if architecture.is_empty() || architecture == own {
        return Ok(());
    }
    // Only managers know the nodes. Other daemons accept any image, as with `load`.
    let Ok(nodes) = target.call("GET", "/nodes", None).await else { return Ok(()) };
    if has_architecture(&nodes, architecture) {
        return Ok(());
    }
    let next = format!("build it with --platform linux/{own}");
    Err(Failure::new(format!("{name} is for linux/{architecture}, and no node has this platform: {next}")))
}

fn has_architecture(nodes: &Value, architecture: &str) -> bool {
    let mut all = nodes.as_array().into_iter().flatten().map(|node| text(&node["Description"]["Platform"]["Architecture"]));
    all.any(|reported| skep_units::architecture(reported) == architecture)
}

enum TransferError {
    Daemon(ClientError),
    Local(Failure),
}

impl From<ClientError> for TransferError {
    fn from(error: ClientError) -> Self {
        Self::Daemon(error)
    }
}

impl From<Failure> for TransferError {
    fn from(failure: Failure) -> Self {
        Self::Local(failure)
    }
}

async fn transfer(target: &Client, name: &str, image: &ExportedImage) -> Result<String, TransferError> {
    let with_config = async |path: &str| {
        let response = target.exchange("POST", &query(path, &[("name", name)]), &[], image.config.clone()).await?;
        let invalid = |e| Failure::new(format!("send {name}: the response of {} is not valid JSON: {e}", target.host()));
        Ok::<Value, TransferError>(serde_json::from_slice(&response).map_err(invalid)?)
    };
    let missing: Vec<MissingLayer> = typed("the missing layers", with_config("/skep/v1/uploads/missing").await?)?;
    let (mut count, mut total) = (0, 0);
    for layer in &missing {
        let (diff_id, offset) = (layer.diff_id.as_str(), layer.offset);
        let unknown =
            || Failure::new(format!("send {name}: the daemon requests {diff_id:?}, which is not a layer of the image"));
        let sent = send_layer(target, diff_id, image.layers.get(diff_id).ok_or_else(unknown)?.clone(), offset).await?;
        let earlier = if offset > 0 { format!(", continued after {}", shown(offset)) } else { String::new() };
        print(&format!("{}: sent {}{earlier}\n", short_id(diff_id), shown(sent)))?;
        count += 1;
        total += sent;
    }
    let created: StoredImage = typed("the sent image", with_config("/skep/v1/uploads/image").await?)?;
    let (id, all) = (created.id.as_str(), image.layers.len());
    print(&format!("Sent {name} ({}) to {}: {count} of {all} layers, {}\n", short_id(id), target.host(), shown(total)))?;
    Ok(id.to_owned())
}

/// Sends a layer from an offset in its uncompressed archive. Returns the number of bytes after compression.
async fn send_layer(target: &Client, diff_id: &str, layer: ArchivedFile, offset: u64) -> Result<u64, TransferError> {
    let (sender, mut pieces) = mpsc::channel(AHEAD);
    let work = tokio::task::spawn_blocking(move || split(layer, offset, |piece| sender.blocking_send(piece).is_ok()));
    let show = |line: &str| {
        if io::stderr().is_terminal() {
            note(&format!("\x1b[2K{line}\r"));
        }
    };
    let mut sent = 0;
    while let Some((offset, piece)) = pieces.recv().await {
        show(&format!("{}: sending, {}", short_id(diff_id), shown(sent)));
        sent += piece.len() as u64;
        let path = format!("/skep/v1/uploads/layers/{}?offset={offset}", crate::client::escape(diff_id));
        let response = target.exchange("PATCH", &path, &[("Content-Encoding", "gzip")], piece).await;
        show("");
        response?;
    }
    let read = work.await.unwrap_or_else(|e| Err(io::Error::other(e)));
    read.map_err(|e| Failure::new(format!("read layer {diff_id} of the local engine: {e}")))?;
    Ok(sent)
}

/// Passes the compressed pieces of a layer and their offsets to `deliver`, until it returns false. The last piece may be empty.
fn split(layer: impl Read + Send, mut offset: u64, mut deliver: impl FnMut((u64, Bytes)) -> bool) -> io::Result<()> {
    let mut archive = skep_archive::decompress(layer)?;
    // If the daemon has more bytes than the layer, it rejects them when it verifies the digest.
    io::copy(&mut (&mut archive).take(offset), &mut io::sink())?;
    loop {
        let mut piece = Vec::new();
        let length = (&mut archive).take(PIECE).read_to_end(&mut piece)? as u64;
        let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::new(LEVEL));
        encoder.write_all(&piece)?;
        if !deliver((offset, encoder.finish()?.into())) || length < PIECE {
            return Ok(());
        }
        offset += length;
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn offsets_count_uncompressed_bytes_however_the_engine_stores_a_layer() {
        let layer: Vec<u8> = (0..PIECE + 300).map(|n| (n % 251) as u8).collect();
        let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::fast());
        encoder.write_all(&layer).unwrap();
        for stored in [layer.clone(), encoder.finish().unwrap()] {
            let (mut offsets, mut received) = (Vec::new(), Vec::new());
            let receive = |(offset, piece): (u64, Bytes)| {
                offsets.push(offset);
                skep_archive::decompress(&piece[..]).unwrap().read_to_end(&mut received).is_ok()
            };
            split(stored.as_slice(), 100, receive).unwrap();
            assert_eq!(offsets, [100, PIECE + 100]);
            assert!(received == layer[100..]);
        }
    }

    #[test]
    fn architectures_of_nodes_have_the_names_of_the_kernel() {
        let nodes = json!(["x86_64", "riscv64"].map(|name| json!({"Description": {"Platform": {"Architecture": name}}})));
        assert_eq!(["amd64", "riscv64", "arm64"].map(|name| has_architecture(&nodes, name)), [true, true, false]);
    }
}
