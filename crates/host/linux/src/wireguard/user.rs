//! `skep wireguard DIR LINK MTU`: the process that provides a WireGuard link if the kernel cannot. Like a shim, it
//! outlives the daemon. It ends when its link is deleted, and if it dies, the link disappears and no packet passes.
//!
//! It is configured through WireGuard's own protocol for such processes, on a socket in DIR.

use std::fs;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::Ipv4Addr;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use gotatun::device::DeviceBuilder;
use gotatun::device::uapi::UapiServer;
use skep_netplan::state::TunnelPeer;
use skep_types::wireguard::PublicKey;
use tokio::sync::watch;

use super::udp::UdpSockets;
use super::{KEEPALIVE, Peers, WireguardLink, tun};

/// Name of the control socket.
const SOCKET: &str = "control.sock";
/// Line that the process prints when its link is ready.
const READY: &str = "ready";
/// Timeout for answers. The process answers at once; the timeout keeps a hung one from blocking a thread forever.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Max size of an answer in bytes. A peer takes about 300 bytes, so ten thousand peers fit.
const MAX_ANSWER: u64 = 4 << 20;

/// Starts the process in the calling thread's namespace and waits until its link is ready.
pub(super) fn start(dir: &Path, name: &str, mtu: u32) -> io::Result<()> {
    fs::create_dir_all(dir)?;
    let mut command = Command::new("/proc/self/exe");
    command.arg("wireguard").arg(dir).args([name, &mtu.to_string()]);
    // The first process exits at once. The output comes from the child that stays.
    let mut first = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn()?;
    let mut output = String::new();
    let read = first.stdout.take().map(|out| out.take(1024).read_to_string(&mut output)).unwrap_or(Ok(0));
    first.wait()?;
    read?;
    match output.trim() {
        READY => Ok(()),
        "" => Err(io::Error::other("the WireGuard process exited without a message")),
        why => Err(io::Error::other(why.to_owned())),
    }
}

/// Entry point of the process. It forks, so that its parent need not wait for it, and runs until the link is gone.
/// Returns the exit code.
#[must_use]
#[allow(unsafe_code)]
pub fn main(args: &[String]) -> i32 {
    let [dir, name, mtu] = args else {
        eprintln!("skep: this command is for the daemon's own use");
        return 1;
    };
    // SAFETY: the process has one thread, so the child may run any code.
    match unsafe { nix::unistd::fork() } {
        Ok(nix::unistd::ForkResult::Parent { .. }) => return 0,
        Ok(nix::unistd::ForkResult::Child) => {}
        Err(e) => {
            println!("fork: {e}");
            return 1;
        }
    }
    match run(Path::new(dir), name, mtu.parse().unwrap_or(1420)) {
        Ok(()) => 0,
        Err(e) => {
            println!("{e}");
            1
        }
    }
}

fn run(dir: &Path, name: &str, mtu: u16) -> io::Result<()> {
    nix::unistd::setsid()?;
    let (device, headers) = tun::open(name)?;
    let path = dir.join(SOCKET);
    let _ = fs::remove_file(&path);
    let listener = UnixListener::bind(&path)?;
    fs::set_permissions(&path, std::os::unix::fs::PermissionsExt::from_mode(0o600))?;
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let (client, server) = UapiServer::new();
    let (gone, mut is_gone) = watch::channel(false);
    runtime.block_on(async move {
        let (writer, reader) = tun::split(device, headers, mtu, gone)?;
        let device = DeviceBuilder::new().with_udp(UdpSockets::new()).with_ip_pair(writer, reader).with_uapi(server).build();
        let device = device.await.map_err(|e| io::Error::other(e.to_string()))?;
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                client.clone().wrap_read_write(stream);
            }
        });
        println!("{READY}");
        detach()?;
        // The link owns the sender, so the wait ends with the link, even without a message.
        let _ = is_gone.wait_for(|gone| *gone).await;
        device.stop().await;
        Ok::<(), io::Error>(())
    })?;
    let _ = fs::remove_file(&path);
    Ok(())
}

/// Closes the output, on which the daemon waits.
fn detach() -> io::Result<()> {
    io::stdout().flush()?;
    let null = fs::OpenOptions::new().read(true).write(true).open("/dev/null")?;
    rustix::stdio::dup2_stdout(&null)?;
    Ok(())
}

/// Connection to the process.
pub(super) struct UserspaceLink {
    stream: BufReader<UnixStream>,
}

impl UserspaceLink {
    /// Returns `None` if there is no such process.
    pub(super) fn connect(dir: &Path) -> Option<Self> {
        let stream = UnixStream::connect(dir.join(SOCKET)).ok()?;
        stream.set_read_timeout(Some(TIMEOUT)).ok()?;
        Some(Self { stream: BufReader::new(stream) })
    }

    /// Sends a request and returns the lines of the answer as (key, value).
    fn request(&mut self, request: &str) -> io::Result<Vec<(String, String)>> {
        self.stream.get_mut().write_all(request.as_bytes())?;
        let mut out = Vec::new();
        let mut answer = (&mut self.stream).take(MAX_ANSWER);
        loop {
            let mut line = String::new();
            if answer.read_line(&mut line)? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            match line.trim_end().split_once('=') {
                None => break,
                Some((key, value)) => out.push((key.to_owned(), value.to_owned())),
            }
        }
        match out.iter().find(|(k, _)| k == "errno").map(|(_, v)| v.parse::<i32>()) {
            None | Some(Ok(0)) => Ok(out),
            Some(Ok(code)) => Err(io::Error::from_raw_os_error(code.saturating_abs())),
            Some(Err(e)) => Err(io::Error::other(e)),
        }
    }
}

impl WireguardLink for UserspaceLink {
    fn identify(&mut self, private: &[u8; 32], port: u16) -> io::Result<()> {
        let private = PublicKey(*private);
        self.request(&format!("set=1\nprivate_key={private}\nlisten_port={port}\n\n")).map(drop)
    }

    fn set_peer(&mut self, key: PublicKey, peer: &TunnelPeer, port: u16) -> io::Result<()> {
        let mut lines = vec!["set=1".to_owned(), format!("public_key={key}"), "replace_allowed_ips=true".to_owned()];
        lines.extend(peer.endpoint.map(|addr| format!("endpoint={addr}:{port}")));
        lines.push(format!("persistent_keepalive_interval={}", if peer.keeps_alive { KEEPALIVE } else { 0 }));
        lines.extend(peer.addresses.iter().map(|addr| format!("allowed_ip={addr}/32")));
        self.request(&(lines.join("\n") + "\n\n")).map(drop)
    }

    fn delete_peer(&mut self, key: PublicKey) -> io::Result<()> {
        self.request(&format!("set=1\npublic_key={key}\nremove=true\n\n")).map(drop)
    }

    fn peers(&mut self) -> io::Result<Peers> {
        let mut out = Peers::new();
        let mut peer = None;
        for (key, value) in self.request("get=1\n\n")? {
            match key.as_str() {
                "public_key" => peer = value.parse::<PublicKey>().ok().map(|key| out.entry(key).or_default()),
                "allowed_ip" => {
                    let addr = value.split('/').next().and_then(|a| a.parse::<Ipv4Addr>().ok());
                    peer.iter_mut().for_each(|addresses| addresses.extend(addr));
                }
                _ => {}
            }
        }
        Ok(out)
    }
}
