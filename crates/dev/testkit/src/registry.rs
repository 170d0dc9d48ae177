//! Runs the distribution's `docker-registry` for tests that push and pull images.

use std::net::SocketAddrV4;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use crate::{http, program, wait};

/// A running registry. It is stopped when this value is dropped.
#[derive(Debug)]
pub struct Registry {
    address: SocketAddrV4,
    process: Child,
}

impl Registry {
    /// Starts a registry with its data in `dir` and waits until it responds. `None` if the package is not installed.
    ///
    /// # Panics
    /// Panics with the registry's log if it cannot be started.
    #[must_use]
    pub fn start(dir: &Path, address: SocketAddrV4) -> Option<Self> {
        Self::launch(dir, address, "")
    }

    /// Like [`Registry::start`], but clients must log in as the user `me` with the password `sesame`.
    ///
    /// # Panics
    /// Panics with the registry's log if it cannot be started.
    #[must_use]
    pub fn start_locked(dir: &Path, address: SocketAddrV4) -> Option<Self> {
        let file = dir.join("htpasswd");
        // The registry accepts only bcrypt hashes.
        let line = "me:$2y$05$abcdefghijklmnopqrstuuKcS.CYWVYVaLiiCKrrc0A5s3mGesJ9O\n";
        std::fs::create_dir_all(dir)
            .and_then(|()| std::fs::write(&file, line))
            .unwrap_or_else(|e| panic!("write {}: {e}", file.display()));
        Self::launch(dir, address, &format!("auth:\n  htpasswd:\n    realm: test\n    path: {}\n", file.display()))
    }

    /// Like [`Registry::start`], with TLS. `certificate` and `key` are files in PEM format.
    ///
    /// # Panics
    /// Panics with the registry's log if it cannot be started.
    #[must_use]
    pub fn start_tls(dir: &Path, address: SocketAddrV4, certificate: &Path, key: &Path) -> Option<Self> {
        let (certificate, key) = (certificate.display(), key.display());
        Self::launch(dir, address, &format!("  tls:\n    certificate: {certificate}\n    key: {key}\n"))
    }

    /// Like [`Registry::start`], but clients need a token from the server at the URL `realm`. `issuer` is the name of that server and of
    /// this registry, and `certificate` a file in PEM format.
    ///
    /// # Panics
    /// Panics with the registry's log if it cannot be started.
    #[must_use]
    pub fn start_with_tokens(dir: &Path, address: SocketAddrV4, realm: &str, issuer: &str, certificate: &Path) -> Option<Self> {
        let certificate = certificate.display();
        let auth =
            format!("    realm: {realm}\n    service: {issuer}\n    issuer: {issuer}\n    rootcertbundle: {certificate}\n");
        Self::launch(dir, address, &format!("auth:\n  token:\n{auth}"))
    }

    fn launch(dir: &Path, address: SocketAddrV4, more: &str) -> Option<Self> {
        let binary = program("docker-registry")?;
        let config = format!(
            "version: 0.1\nlog:\n  level: warn\nstorage:\n  filesystem:\n    rootdirectory: {}\n  delete:\n    enabled: true\nhttp:\n  addr: {address}\n{more}",
            dir.join("data").display()
        );
        let (file, log) = (dir.join("config.yml"), dir.join("log"));
        let spawn = || {
            std::fs::create_dir_all(dir)?;
            std::fs::write(&file, config)?;
            let errors = std::fs::File::create(&log)?;
            Command::new(binary).arg("serve").arg(&file).stdin(Stdio::null()).stdout(Stdio::null()).stderr(errors).spawn()
        };
        let process = spawn().unwrap_or_else(|e| panic!("start a registry in {}: {e}", dir.display()));
        let mut made = Self { address, process };
        wait("the registry to answer", || {
            let ended = made.process.try_wait().ok().flatten();
            let said = || std::fs::read_to_string(&log).unwrap_or_default();
            assert!(ended.is_none(), "the registry ended with {ended:?}: {}", said());
            let page = http::Client::default().get(&format!("http://{address}/v2/"))?;
            // A registry with TLS rejects this request with 400.
            if matches!(page.status, 200 | 400 | 401) { Ok(()) } else { Err(format!("{}", page.status)) }
        });
        Some(made)
    }

    /// Returns the name of an image in this registry: `ADDRESS/NAME`.
    #[must_use]
    pub fn name(&self, image: &str) -> String {
        format!("{}/{image}", self.address)
    }
}

impl Drop for Registry {
    fn drop(&mut self) {
        // Errors do not matter: the process may have ended already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;
    use crate::skip;

    #[test]
    fn registry_stops_when_dropped() {
        let dir = tempfile::tempdir().unwrap();
        let (port, _reservation) = http::reserve_port().unwrap();
        let address = SocketAddrV4::new(Ipv4Addr::LOCALHOST, port);
        let Some(registry) = Registry::start(dir.path(), address) else { return skip("needs docker-registry") };
        assert_eq!(registry.name("a:b"), format!("127.0.0.1:{port}/a:b"));
        let catalog = format!("http://{address}/v2/_catalog");
        assert!(http::get(&catalog).unwrap().contains("repositories"));
        drop(registry);
        wait("the registry to be gone", || http::get(&catalog).err().map(drop).ok_or("it answers".to_owned()));
    }
}
