//! Images: transfer in one stream, and their IDs in both engines.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufWriter, ErrorKind};

use serde_json::Value;
use skep_cli::app::Failure;
use skep_cli::client::{Client, ClientError, query};
use skep_cli::commands::image::pull;
use tokio::io::AsyncWriteExt;
use tokio::net::unix::pipe;

use super::container::{is_empty, normalized};
use super::inventory::{Inventory, text};
use super::plan::{ImportItem, tags};
use super::source::Docker;
use super::stopped::Stopped;

/// Bytes that are buffered between the engines.
const BUFFER: usize = 1 << 20;
/// Max length of the names in one request. HTTP libraries limit the address to 64 KiB.
const MAX_NAMES: usize = 32 << 10;
/// Start of the description of a problem that concerns every image.
pub(super) const ALL_IMAGES: &str = "images: ";
/// Error that would be the same for every other image.
const FULL: &str = "no space left on device";
/// Max number of an image's tags in one request, so that it stays below [`MAX_NAMES`]: a tag has at most 1.2 KB there.
const MAX_TAGS: usize = 25;

async fn inspect(client: &Client, name: &str) -> Result<Value, ClientError> {
    client.call("GET", &format!("/images/{}/json", pull::path(name)), None).await
}

/// True if two inspected images have the same layers and settings.
fn has_same_content(one: &Value, other: &Value) -> bool {
    let config = |image: &Value| {
        let keys = ["Env", "Cmd", "Entrypoint", "WorkingDir", "User", "Labels", "ExposedPorts", "Volumes"];
        keys.map(|key| normalized(&image["Config"][key])).map(|value| if is_empty(&value) { Value::Null } else { value })
    };
    let layers = &one["RootFS"]["Layers"];
    layers.as_array().is_some_and(|layers| !layers.is_empty())
        && *layers == other["RootFS"]["Layers"]
        && config(one) == config(other)
}

/// True if no name refers to the image.
fn is_untagged(image: &Value) -> bool {
    tags(image).next().is_none()
}

/// Replaces image IDs of Docker by those of Skep where they mean the same image. With the containerd image store, Docker
/// uses the digest of the manifest as the ID, not the digest of the configuration.
pub(super) async fn unify(docker: &mut Inventory, skep: &Inventory, clients: (&Client, &Client)) -> Result<(), Failure> {
    let known: BTreeSet<&str> = skep.images.iter().map(|image| text(&image["Id"])).collect();
    let by_tag: BTreeMap<&str, &str> =
        skep.images.iter().flat_map(|image| tags(image).map(|tag| (tag, text(&image["Id"])))).collect();
    let unknown: Vec<&Value> = docker.images.iter().filter(|image| !known.contains(text(&image["Id"]))).collect();
    let mut untagged = Vec::new();
    if unknown.iter().any(|image| is_untagged(image)) {
        for image in skep.images.iter().filter(|image| is_untagged(image)) {
            untagged.push((text(&image["Id"]), inspect(clients.1, text(&image["Id"])).await?));
        }
    }
    let mut same = BTreeMap::new();
    for image in unknown {
        let id = text(&image["Id"]);
        let found = if is_untagged(image) {
            let original = inspect(clients.0, id).await?;
            untagged.iter().find(|(_, other)| has_same_content(&original, other)).map(|(id, _)| *id)
        } else {
            let Some((tag, other)) = tags(image).find_map(|tag| Some((tag, *by_tag.get(tag)?))) else { continue };
            has_same_content(&inspect(clients.0, tag).await?, &inspect(clients.1, tag).await?).then_some(other)
        };
        if let Some(other) = found {
            same.insert(id.to_owned(), other);
        }
    }
    let images = docker.images.iter_mut().map(|image| &mut image["Id"]);
    for id in images.chain(docker.containers.iter_mut().map(|container| &mut container["Image"])) {
        if let Some(other) = same.get(text(id)) {
            *id = (*other).into();
        }
    }
    Ok(())
}

/// An image to copy: its ID and the tags that Skep does not have yet.
pub(super) type MissingImage = (String, Vec<String>);

/// Returns the names of images as a part of a request.
fn named((id, tags): &MissingImage) -> String {
    let names = if tags.is_empty() { std::slice::from_ref(id) } else { tags.as_slice() };
    let names: Vec<(&str, &str)> = names.iter().map(|name| ("names", name.as_str())).collect();
    query("", &names).trim_start_matches('?').to_owned()
}

/// Divides images into requests of limited length.
fn batches(images: &[MissingImage]) -> Vec<&[MissingImage]> {
    let (mut batches, mut start, mut length) = (Vec::new(), 0, 0);
    for (index, image) in images.iter().enumerate() {
        let added = named(image).len() + 1;
        if length + added > MAX_NAMES && index > start {
            batches.push(&images[start..index]);
            (start, length) = (index, 0);
        }
        length += added;
    }
    if !images.is_empty() {
        batches.push(&images[start..]);
    }
    batches
}

/// Copies images. Layers that several of them share are sent once.
async fn transfer(docker: &Docker, skep: &Client, images: &[MissingImage]) -> Result<(), Failure> {
    let (read, loaded) = match docker {
        Docker::Running(client) => {
            let names: Vec<String> = images.iter().map(named).collect();
            let mut stream = client.open("GET", &format!("/images/get?{}", names.join("&")), &[]).await?;
            let (mut writer, reader) = tokio::io::duplex(BUFFER);
            let read = async move {
                while let Some(chunk) = stream.next().await? {
                    if writer.write_all(&chunk).await.is_err() {
                        // The reason is in the response to the upload.
                        break;
                    }
                }
                Ok::<_, Failure>(())
            };
            tokio::join!(read, pull::load(skep, reader))
        }
        Docker::Stopped(stopped) => {
            let failed = |e: std::io::Error| Failure::new(e.to_string());
            let (reader, writer) = std::io::pipe().map_err(failed)?;
            let reader = pipe::Receiver::from_owned_fd(reader.into()).map_err(failed)?;
            let (root, images) = (stopped.root.clone(), images.to_vec());
            let write = tokio::task::spawn_blocking(move || {
                match Stopped::save(&root, &images, &mut BufWriter::with_capacity(BUFFER, writer)) {
                    // The reason is in the response to the upload.
                    Err(e) if e.kind() == ErrorKind::BrokenPipe => Ok(()),
                    written => written.map_err(failed),
                }
            });
            let (written, loaded) = tokio::join!(write, pull::load(skep, reader));
            (written.map_err(|e| Failure::new(e.to_string()))?, loaded)
        }
    };
    read.and(loaded)
}

/// Copies the missing images and adds missing tags. Returns a description of each problem.
pub(super) async fn migrate(items: &[&ImportItem], skep: &Inventory, docker: &Docker, client: &Client) -> Vec<String> {
    let known: BTreeSet<&str> = skep.images.iter().map(|image| text(&image["Id"])).collect();
    let (mut missing, mut problems) = (Vec::new(), Vec::new());
    for item in items {
        let id = text(&item.body["Id"]);
        let tags: Vec<String> = item.body["Tags"].as_array().into_iter().flatten().map(|tag| text(tag).to_owned()).collect();
        if !known.contains(id) {
            if tags.is_empty() {
                missing.push((id.to_owned(), tags));
            } else {
                missing.extend(tags.chunks(MAX_TAGS).map(|tags| (id.to_owned(), tags.to_vec())));
            }
            continue;
        }
        for tag in tags {
            let (repo, name) = pull::split(&tag);
            let path = query(&format!("/images/{id}/tag"), &[("repo", repo), ("tag", name)]);
            if let Err(e) = client.call("POST", &path, None).await {
                problems.push(format!("image {tag}: {e}"));
            }
        }
    }
    for batch in batches(&missing) {
        let Err(failure) = transfer(docker, client, batch).await else { continue };
        if failure.message.to_lowercase().contains(FULL) {
            problems.push(format!("{ALL_IMAGES}{}", failure.message));
            break;
        }
        let problem =
            |(id, tags): &MissingImage, failure: &Failure| format!("image {}: {}", tags.last().unwrap_or(id), failure.message);
        if let [image] = batch {
            problems.push(problem(image, &failure));
            continue;
        }
        // One damaged image must not keep the others from being copied.
        for image in batch {
            if let Err(failure) = transfer(docker, client, std::slice::from_ref(image)).await {
                problems.push(problem(image, &failure));
            }
        }
    }
    problems
}

/// Returns the name by which a container refers to its image: the original name, or the ID if the name belongs to another
/// image.
pub(super) async fn reference(client: &Client, name: &str, id: &str) -> String {
    match inspect(client, name).await {
        Ok(image) if image["Id"] == id => name.to_owned(),
        _ => id.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn many_images_are_divided_into_several_requests() {
        let image = |number| (format!("sha256:{number}"), vec![format!("registry.example.com/team/image:{number}")]);
        let images: Vec<MissingImage> = (0..1000).map(image).collect();
        let batches = batches(&images);
        let length = |batch: &&[MissingImage]| batch.iter().map(|image| named(image).len() + 1).sum::<usize>();
        assert!(batches.len() > 1 && batches.iter().map(length).all(|length| length <= MAX_NAMES), "{}", batches.len());
        assert_eq!(batches.concat(), images);
    }

    #[test]
    fn images_are_compared_by_content_if_their_ids_differ() {
        let image =
            |id: &str, layer: &str, env: Value| json!({"Id": id, "RootFS": {"Layers": [layer]}, "Config": {"Env": env}});
        assert!(has_same_content(&image("manifest", "a", Value::Null), &image("config", "a", json!([]))));
        assert!(!has_same_content(&image("manifest", "a", Value::Null), &image("config", "b", Value::Null)));
        assert!(!has_same_content(&image("manifest", "a", json!(["A=1"])), &image("config", "a", Value::Null)));
        assert!(!has_same_content(&json!({}), &json!({})));
    }
}
