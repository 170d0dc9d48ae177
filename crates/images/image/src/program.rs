//! Programs in the place of images. An archive becomes an image with one layer; the store has nothing of `host:` and `dir:`.

use std::fs::File;
use std::io::{self, Read, Seek};
use std::sync::Arc;

use skep_dockerfile::RunConfig;
use skep_engine_api::{ImportParameters, TransferPool};
use skep_types::clock;
use skep_types::host::ImageInfo;
use skep_types::program::{ARCHIVES, Program};

use crate::archive::Blocking;
use crate::clean::REQUESTED;
use crate::digest::Meter;
use crate::error::{ImageError, Result};
use crate::platform::host_platform;
use crate::store::ImageStore;

/// Max bytes of a download. A server must not fill the disk before the digest shows that its file is the wrong one.
const MAX_ARCHIVE: u64 = 16 << 30;

/// Returns the name of an archive in the store. Unlike a tag, no client can give it to another image.
fn stored_name(digest: &str) -> String {
    format!("{ARCHIVES}@{digest}")
}

impl ImageStore {
    /// Like [`Self::get`], but also describes programs.
    pub(crate) fn runnable(&self, text: &str) -> Result<ImageInfo> {
        match Program::parse(text).map_err(ImageError::Rejected)? {
            None => self.get(text),
            Some(Program::Archive { digest, .. }) => self.get(&stored_name(&digest)),
            Some(program) => {
                let platform = host_platform();
                Ok(ImageInfo {
                    id: program.to_string(),
                    os: platform.os,
                    architecture: platform.architecture,
                    ..ImageInfo::default()
                })
            }
        }
    }

    /// Downloads the archive of a program if the store lacks it. Returns the ID of the image.
    pub(crate) async fn fetch_program(self: &Arc<Self>, text: &str) -> Result<String> {
        let known = self.runnable(text).map(|image| image.id);
        let Some(Program::Archive { url, digest }) = Program::of(text) else { return known };
        if let Ok(id) = known {
            return self.change(|index| {
                index.needed(&id, clock::now(), REQUESTED);
                Ok(id)
            });
        }
        let file = self.remote_file(&url).await?;
        if let Some(size) = file.size.filter(|size| *size > MAX_ARCHIVE) {
            let limit = MAX_ARCHIVE >> 30;
            return Err(ImageError::Rejected(format!(
                "download {url}: it has {size} bytes, but an archive can have {limit} GiB: use an image"
            )));
        }
        let (store, content) = (Arc::clone(self), Blocking::new(file.content));
        let done = TransferPool::ImageIn.spawn(move || store.keep_program(content, &url, &digest)).await;
        done.map_err(|e| ImageError::io("import", text, io::Error::other(e)))?
    }

    /// Nothing is unpacked before the digest has been verified.
    fn keep_program(self: &Arc<Self>, content: impl Read, url: &str, digest: &str) -> Result<String> {
        let (file, found) = self.spool(content).map_err(|e| ImageError::io("download", url, e))?;
        if found != digest {
            return Err(ImageError::Rejected(format!("wrong checksum of {url}: the file has {found}, not {digest}")));
        }
        let import = ImportParameters { comment: format!("Imported from {url}"), ..ImportParameters::default() };
        let id = self.import_from(file, &import, RunConfig::default(), host_platform())?;
        self.change(|index| {
            index.publish(stored_name(digest), id.clone());
            index.fetched.insert(id.clone(), clock::now());
            Ok(id)
        })
    }

    /// Copies a stream to a file without a name, and returns it with its digest.
    fn spool(&self, content: impl Read) -> io::Result<(File, String)> {
        let path = self.blobs.scratch();
        let mut file = File::create_new(&path)?;
        std::fs::remove_file(path)?;
        let mut content = Meter::new(content, MAX_ARCHIVE)?;
        io::copy(&mut content, &mut file)?;
        file.rewind()?;
        Ok((file, content.finish()?.1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn announced_size_above_the_limit_is_refused_before_the_download() {
        let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let text = format!("archive:http://{}/a.tar@sha256:{}", server.local_addr().unwrap(), "0".repeat(64));
        std::thread::spawn(move || {
            let (mut client, _) = server.accept().unwrap();
            assert!(client.read(&mut [0; 4096]).unwrap() > 0);
            io::Write::write_all(&mut client, b"HTTP/1.1 200 OK\r\nContent-Length: 18253611008\r\n\r\n").unwrap();
        });
        let dir = tempfile::tempdir().unwrap();
        let store = ImageStore::open(dir.path(), crate::RegistryOptions::default()).unwrap();
        let error = store.fetch_program(&text).await.unwrap_err().to_string();
        assert!(error.contains("an archive can have 16 GiB"), "{error}");
    }
}
