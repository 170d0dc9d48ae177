//! Downloads files for `docker import URL` and `ADD URL`.

use std::io;
use std::pin::Pin;
use std::time::SystemTime;

use async_recursion::async_recursion as boxed;
use futures_util::TryStreamExt;
use reqwest::header::{LAST_MODIFIED, USER_AGENT};
use skep_types::host::RegistryAuth;
use tokio::io::AsyncRead;
use tokio_util::io::StreamReader;

use super::client::user_agent;
use super::{Clients, outside};
use crate::error::{ImageError, Result};
use crate::store::ImageStore;

/// A file that is being downloaded.
pub struct RemoteFile {
    /// The content.
    pub content: Pin<Box<dyn AsyncRead + Send>>,
    /// Time of the last change, if the server has sent it.
    pub modified: Option<SystemTime>,
    /// Size in bytes, if the server has announced it.
    pub size: Option<u64>,
}

impl ImageStore {
    /// Starts the download of a file and returns its content as a stream. A URL without a scheme uses HTTP.
    ///
    /// # Errors
    /// The server does not answer or does not have the file.
    pub async fn download(&self, url: &str) -> Result<Pin<Box<dyn AsyncRead + Send>>> {
        Ok(self.remote_file(url).await?.content)
    }

    /// Starts the download of a file like [`Self::download`], and also returns the time of its last change.
    ///
    /// # Errors
    /// The server does not answer or does not have the file.
    #[boxed]
    pub async fn remote_file(&self, url: &str) -> Result<RemoteFile> {
        let url = if url.contains("://") { url.to_owned() } else { format!("http://{url}") };
        if !url.starts_with("http://") && !url.starts_with("https://") {
            return Err(ImageError::invalid("URL", format!("{url}: only http and https are supported")));
        }
        let parsed = reqwest::Url::parse(&url).map_err(|e| ImageError::invalid("URL", format!("parse {url:?}: {e}")))?;
        let client = if self.may_use_loopback() {
            self.clients()?.plain().clone()
        } else if outside::has_own_address(&parsed) {
            return Err(outside::refusal(&url));
        } else {
            Clients::outside()?
        };
        let request = client.get(&url).header(USER_AGENT, user_agent(&RegistryAuth::default()));
        let response = request.send().await;
        let response = response.map_err(|e| ImageError::registry("download", &url, e))?;
        if response.status() == 404 {
            return Err(ImageError::NoSuchFile(url));
        }
        if !response.status().is_success() {
            return Err(ImageError::invalid("URL", format!("{url} returned {}", response.status())));
        }
        let modified = response.headers().get(LAST_MODIFIED).and_then(|time| time.to_str().ok());
        let modified = modified.and_then(|time| httpdate::parse_http_date(time).ok());
        let size = response.content_length();
        let content: Pin<Box<dyn AsyncRead + Send>> =
            Box::pin(StreamReader::new(response.bytes_stream().map_err(io::Error::other)));
        Ok(RemoteFile { content, modified, size })
    }
}
