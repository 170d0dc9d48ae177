//! A real S3 server beside the hosts: that of rclone.

use std::net::TcpStream;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use skep_e2e::testbed::Testbed;
use skep_e2e::wait;

pub(super) struct ObjectStore {
    server: Child,
    /// The directory of the bucket `backups`.
    pub(super) bucket: PathBuf,
    pub(super) url: String,
}

/// Returns a program of conda-forge.
pub(super) fn program(name: &str) -> PathBuf {
    skep_e2e::from_conda(name).unwrap_or_else(|| panic!("needs {name} of conda-forge in SKEP_CONDA"))
}

impl ObjectStore {
    pub(super) fn start(bed: &Testbed) -> Self {
        let (root, addr) = (bed.disk().join("store"), format!("{}:9000", bed.playground.place.address(1)));
        std::fs::create_dir_all(root.join("backups")).unwrap_or_else(|e| panic!("{e}"));
        let mut command = Command::new(program("rclone"));
        command
            .args(["serve", "s3", "--addr", &addr, "--auth-key", "keeper,honey", "--etag-hash", ""])
            .arg(&root)
            .stderr(Stdio::null());
        let server = command.spawn().unwrap_or_else(|e| panic!("{e}"));
        let store = Self { server, bucket: root.join("backups"), url: format!("http://{addr}") };
        wait("the object store", || TcpStream::connect(&addr).map_err(|e| e.to_string()));
        store
    }

    /// Returns the start of a command line whose programs can use the store.
    pub(super) fn exports(&self) -> String {
        format!("export AWS_ACCESS_KEY_ID=keeper AWS_SECRET_ACCESS_KEY=honey AWS_ENDPOINT_URL={};", self.url)
    }

    pub(super) fn protect(&self, bed: &Testbed) {
        let _ = bed.sh("manager", &format!("{} skep protect --to s3://backups/swarm --key key --yes", self.exports())).ok();
    }

    /// Returns the number and the bytes of the objects below a prefix.
    pub(super) fn usage(&self, prefix: &str) -> (u64, u64) {
        let found = Command::new("find").arg(self.bucket.join(prefix)).args(["-type", "f", "-printf", "%s\n"]).output();
        let sizes = String::from_utf8_lossy(&found.map(|found| found.stdout).unwrap_or_default()).into_owned();
        sizes.lines().flat_map(str::parse::<u64>).fold((0, 0), |(count, bytes), size| (count + 1, bytes + size))
    }

    /// Lets the server hang, or continue.
    pub(super) fn pause(&self, is_paused: bool) {
        let signal = if is_paused { rustix::process::Signal::STOP } else { rustix::process::Signal::CONT };
        rustix::process::kill_process(rustix::process::Pid::from_child(&self.server), signal).unwrap_or_else(|e| panic!("{e}"));
    }
}

impl Drop for ObjectStore {
    fn drop(&mut self) {
        let _ = self.server.kill().and_then(|()| self.server.wait());
    }
}
