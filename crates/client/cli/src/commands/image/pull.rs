//! `pull` and `push`, and parsing of image names.

use tokio::io::AsyncRead;

use super::show::show;
use crate::app::{App, Failure};
use crate::client::{Client, escape, query};
use crate::config::auth;
use crate::grammar::Matches;
use crate::output::print;

/// Appends the default tag to an image name that has neither tag nor digest.
#[must_use]
pub fn tagged(image: &str) -> String {
    match split(image) {
        (name, "") if !skep_compose::is_program(image) => format!("{name}:latest"),
        _ => image.to_owned(),
    }
}

/// Splits an image name from its tag or digest, which is empty if there is none.
#[must_use]
pub fn split(image: &str) -> (&str, &str) {
    if skep_compose::is_program(image) {
        return (image, "");
    }
    if let Some(parts) = image.split_once('@') {
        return parts;
    }
    match image.rsplit_once(':') {
        Some((name, tag)) if !tag.contains('/') => (name, tag),
        _ => (image, ""),
    }
}

/// Returns the full name of an image, including its registry.
pub(crate) fn canonical(image: &str) -> String {
    let image = tagged(image);
    match image.split_once('/') {
        Some((host, _)) if host.contains(['.', ':']) || host == "localhost" => image,
        Some(_) => format!("docker.io/{image}"),
        None => format!("docker.io/library/{image}"),
    }
}

/// Returns an image name as part of an API path: slashes are not encoded.
#[must_use]
pub fn path(image: &str) -> String {
    image.split('/').map(escape).collect::<Vec<_>>().join("/")
}

/// Pulls an image. If `to_stderr` is set, progress is shown on standard error.
///
/// # Errors
/// Fails if the image cannot be pulled.
pub async fn pull(
    app: &App,
    client: &Client,
    image: &str,
    platform: &str,
    quiet: bool,
    to_stderr: bool,
) -> Result<(), Failure> {
    let tagged_image = tagged(image);
    let (name, tag) = split(&tagged_image);
    let auth = auth::header(&app.config, image);
    let path = query("/images/create", &[("fromImage", name), ("tag", tag), ("platform", platform)]);
    let stream = client.open("POST", &path, &[("X-Registry-Auth", &auth)]).await?;
    show(stream, to_stderr, quiet).await
}

pub(super) async fn pull_command(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let client = app.client().await?;
    let (image, quiet) = (matches.arg(0), matches.on("quiet"));
    if matches.on("all-tags") {
        if !split(image).1.is_empty() {
            return Err(Failure::new("tag can't be used with --all-tags/-a"));
        }
        let auth = auth::header(&app.config, image);
        let stream =
            client.open("POST", &query("/images/create", &[("fromImage", image)]), &[("X-Registry-Auth", &auth)]).await?;
        show(stream, false, quiet).await?;
        return Ok(0);
    }
    if split(image).1.is_empty() && !quiet {
        print("Using default tag: latest\n")?;
    }
    pull(app, client, image, matches.text_or_empty("platform"), quiet, false).await?;
    print(&format!("{}\n", canonical(image)))?;
    Ok(0)
}

/// Pushes an image with one of its names. The progress is shown on standard error.
pub(crate) async fn push_image(app: &App, client: &Client, image: &str, quiet: bool) -> Result<(), Failure> {
    let tagged = tagged(image);
    upload(app, client, split(&tagged), "", (true, quiet)).await
}

async fn upload(
    app: &App,
    client: &Client,
    (name, tag): (&str, &str),
    platform: &str,
    (to_stderr, quiet): (bool, bool),
) -> Result<(), Failure> {
    let auth = auth::header(&app.config, name);
    let target = query(&format!("/images/{}/push", path(name)), &[("tag", tag), ("platform", platform)]);
    let stream = client.open("POST", &target, &[("X-Registry-Auth", &auth)]).await?;
    show(stream, to_stderr, quiet).await
}

pub(super) async fn push(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let client = app.client().await?;
    let (image, quiet) = (matches.arg(0), matches.on("quiet"));
    let (name, tag) = split(image);
    if tag.is_empty() && !quiet && !matches.on("all-tags") {
        print("Using default tag: latest\n")?;
    }
    let tag = match (tag, matches.on("all-tags")) {
        ("", false) => "latest",
        ("", true) => "",
        (_, true) => return Err(Failure::new("tag can't be used with --all-tags/-a")),
        (tag, false) => tag,
    };
    upload(app, client, (name, tag), matches.text_or_empty("platform"), (false, quiet)).await?;
    if quiet {
        print(&format!("{}\n", canonical(image)))?;
    }
    Ok(0)
}

/// Loads an archive of images into Skep.
pub async fn load(client: &Client, archive: impl AsyncRead + Send + Unpin + 'static) -> Result<(), Failure> {
    let mut response = client.send_from("/images/load?quiet=1", archive).await?;
    while let Some(message) = response.json().await? {
        if let Some(error) = message["error"].as_str() {
            return Err(Failure::new(error));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn image_names_are_split_and_completed() {
        assert_eq!(split("nginx"), ("nginx", ""));
        assert_eq!(split("localhost:5000/a"), ("localhost:5000/a", ""));
        assert_eq!(split("localhost:5000/a:1"), ("localhost:5000/a", "1"));
        assert_eq!(split("a@sha256:0"), ("a", "sha256:0"));
        assert_eq!(canonical("nginx"), "docker.io/library/nginx:latest");
        assert_eq!(canonical("me/a:1"), "docker.io/me/a:1");
        assert_eq!(canonical("reg.example/a"), "reg.example/a:latest");
    }
}
