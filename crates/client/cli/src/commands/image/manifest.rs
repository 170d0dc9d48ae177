//! `manifest inspect`: the manifest of an image in its registry. The daemon contacts the registry, so that its mirrors and
//! certificates apply.

use bytes::Bytes;

use crate::app::{App, Failure};
use crate::client::{ClientError, escape};
use crate::config::auth;
use crate::grammar::{Arity, Command, Matches};
use crate::output::indent::indent;
use crate::output::print;

const INSPECT: &str = "--insecure bool Allow communication with an insecure registry";

/// The command group.
pub const GROUP: Command = Command::group(
    "manifest",
    "Show manifests of images in registries",
    &[Command::new("inspect", "[OPTIONS] IMAGE", "Display the manifest of an image", Arity::Exactly(1), &[INSPECT], |a, m| {
        Box::pin(inspect(a, m))
    })
    .with_examples(&["manifest inspect nginx:1.27"])],
);

async fn inspect(app: &App, matches: &Matches) -> Result<u8, Failure> {
    if matches.on("insecure") {
        let next = "add the registry to \"insecure-registries\" in /etc/docker/daemon.json, then run `systemctl reload skep`";
        return Err(Failure::new(format!("--insecure is not supported, because the daemon asks the registry: {next}")));
    }
    let image = matches.arg(0);
    let auth = auth::header(&app.config, image);
    let path = format!("/skep/v1/manifests/{}", escape(image));
    let headers = [("X-Registry-Auth", auth.as_str())];
    match app.unversioned().exchange("GET", &path, &headers, Bytes::new()).await {
        Ok(manifest) => {
            print(&format!("{}\n", indent(String::from_utf8_lossy(&manifest).trim(), "", "   ")))?;
            Ok(0)
        }
        Err(ClientError::Refused { status: 404, message, .. }) if app.program != "docker" => {
            Err(Failure::new(format!("no manifest of {image}: {message}")))
        }
        Err(ClientError::Refused { status: 404, .. }) => Err(Failure::new(format!("no such manifest: {image}"))),
        Err(e) => Err(e.into()),
    }
}

#[cfg(test)]
mod tests {
    use crate::commands::tests::read;

    #[test]
    fn manifest_inspect_accepts_an_image() {
        assert_eq!(read("manifest inspect nginx:1.27").arg(0), "nginx:1.27");
    }
}
