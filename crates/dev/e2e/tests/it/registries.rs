//! Images that pass through Debian's `docker-registry`: with TLS, without, with a password, with tokens, as a mirror, and over a
//! connection that breaks.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddrV4, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex};

use skep_e2e::testbed::Testbed;
use skep_e2e::{missing, that, wait};
use skep_image::ImageBuilder;
use skep_testkit::registry::Registry;
use skep_testkit::skip;

mod tokens;

use tokens::Tokens;

/// Ports on the machine: registries without TLS, with TLS, with a password and with tokens, the server for these tokens, and two
/// forwards to the first registry. The daemon accepts the second forward as insecure, but not the first.
const PLAIN: u16 = 5000;
const TLS: u16 = 5001;
const LOCKED: u16 = 5002;
const STRICT_FORWARD: u16 = 5003;
const FORWARD: u16 = 5004;
const TOKEN: u16 = 5005;
const TOKEN_SERVER: u16 = 5006;
/// Size of the test image's file in bytes.
const SIZE: u32 = 12 << 20;
/// Number of interrupted pulls.
const INTERRUPTIONS: u64 = 50;

/// Directory with certificates for one registry, removed at the end of the test.
struct Certificates(PathBuf);

impl Certificates {
    /// Creates an authority and a certificate for an address. Returns the files of the certificate and its key.
    fn make(dir: &Path, address: Ipv4Addr) -> (String, PathBuf, PathBuf) {
        let key = rcgen::KeyPair::generate().expect("a key");
        let mut params = rcgen::CertificateParams::new(Vec::new()).expect("parameters");
        params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        let authority = params.self_signed(&key).expect("signed").pem();
        let issuer = rcgen::Issuer::new(params, key);
        let key = rcgen::KeyPair::generate().expect("a key");
        let params = rcgen::CertificateParams::new(vec![address.to_string()]).expect("parameters");
        let files = (dir.join("registry.pem"), dir.join("registry.key"));
        std::fs::write(&files.0, params.signed_by(&key, &issuer).expect("signed").pem()).expect("written");
        std::fs::write(&files.1, key.serialize_pem()).expect("written");
        (authority, files.0, files.1)
    }

    /// Trusts an authority for a registry, as an administrator does.
    fn trust(registry: &str, authority: &str) -> Self {
        let dir = Path::new("/etc/docker/certs.d").join(registry);
        std::fs::create_dir_all(&dir).expect("made");
        std::fs::write(dir.join("ca.crt"), authority).expect("written");
        Self(dir)
    }
}

impl Drop for Certificates {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
        // Directories of the machine's administrator are not empty.
        for dir in self.0.ancestors().skip(1).take(2) {
            let _ = std::fs::remove_dir(dir);
        }
    }
}

/// Forwards connections and breaks each of the first ones after a number of bytes.
struct Forward {
    /// Number of bytes that the registry has sent.
    sent: Arc<AtomicU64>,
    /// Number of bytes after which all connections stall.
    limit: Arc<(Mutex<u64>, Condvar)>,
}

/// Waits until a connection may send, and returns the number of bytes.
fn pass(limit: &(Mutex<u64>, Condvar), sent: &AtomicU64, expected: usize) -> usize {
    let left = |limit: &u64| limit.saturating_sub(sent.load(Ordering::Relaxed));
    let guard = limit.0.lock().expect("no panic");
    let limit = limit.1.wait_while(guard, |limit| left(limit) == 0).expect("no panic");
    let count = usize::try_from(left(&limit)).map_or(expected, |left| left.min(expected));
    sent.fetch_add(count as u64, Ordering::Relaxed);
    count
}

impl Forward {
    fn start(from: SocketAddrV4, to: SocketAddrV4, cuts: Vec<u64>) -> Self {
        let listener = TcpListener::bind(from).expect("a free port");
        let (sent, limit) = (Arc::new(AtomicU64::new(0)), Arc::new((Mutex::new(u64::MAX), Condvar::new())));
        let (count, gate) = (Arc::clone(&sent), Arc::clone(&limit));
        // The threads end with the process.
        std::thread::spawn(move || {
            let mut cuts = cuts.into_iter();
            for client in listener.incoming().flatten() {
                let Ok(server) = TcpStream::connect(to) else { continue };
                let (mut up, mut back) = (server.try_clone().expect("a copy"), client.try_clone().expect("a copy"));
                let (mut client, mut server, count, gate) = (client, server, Arc::clone(&count), Arc::clone(&gate));
                let mut left = cuts.next().unwrap_or(u64::MAX);
                std::thread::spawn(move || std::io::copy(&mut client, &mut up));
                std::thread::spawn(move || {
                    let mut piece = [0; 16 << 10];
                    while let Ok(n @ 1..) = server.read(&mut piece) {
                        let n = n.min(usize::try_from(left).unwrap_or(n));
                        let mut rest = &piece[..n];
                        while !rest.is_empty() {
                            let (now, later) = rest.split_at(pass(&gate, &count, rest.len()));
                            if back.write_all(now).is_err() {
                                break;
                            }
                            rest = later;
                        }
                        if !rest.is_empty() {
                            break;
                        }
                        left -= n as u64;
                        if left == 0 {
                            break;
                        }
                    }
                    let _ = back.shutdown(std::net::Shutdown::Both);
                    let _ = server.shutdown(std::net::Shutdown::Both);
                });
            }
        });
        Self { sent, limit }
    }

    /// Makes connections stall after this number of bytes in total.
    fn limit(&self, bytes: u64) {
        *self.limit.0.lock().expect("no panic") = bytes;
        self.limit.1.notify_all();
    }

    fn sent(&self) -> u64 {
        self.sent.load(Ordering::Relaxed)
    }
}

/// Returns bytes that cannot be compressed.
fn noise() -> Vec<u8> {
    let mut state = 0x9e37_79b9_7f4a_7c15_u64;
    let next = |_| {
        // xorshift64
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state.to_le_bytes()
    };
    (0..SIZE / 8).flat_map(next).collect()
}

/// Returns the number of files in the directories of the image store.
fn stored(bed: &Testbed) -> usize {
    let root = bed.host("manager").data_root(&bed.playground.place).join("image");
    ["blobs/sha256", "layers", "tmp"].iter().map(|dir| std::fs::read_dir(root.join(dir)).map_or(0, Iterator::count)).sum()
}

#[test]
fn images_pass_through_every_kind_of_registry() {
    if let Some(why) = missing() {
        return skip(why);
    }
    let bed = Testbed::bare_with(1, |place| {
        let insecure = [PLAIN, LOCKED, FORWARD, TOKEN].map(|port| format!("--insecure-registry={}:{port}", place.machine()));
        insecure.into_iter().chain([format!("--registry-mirror=http://{}:{PLAIN}", place.machine())]).collect()
    });
    // A host without the package ca-certificates.
    bed.stop_daemon("manager");
    let none = [("SSL_CERT_FILE", "/dev/null"), ("SSL_CERT_DIR", "/dev/null")];
    bed.host("manager").spawn_daemon_with(&bed.playground.place, &none).expect("started");
    wait("the daemon to answer", || that(bed.d("manager", "ps").code == 0, "not yet"));
    let (machine, data) = (bed.playground.place.machine(), bed.playground.place.data.join("registries"));
    let at = |port| SocketAddrV4::new(machine, port);
    std::fs::create_dir_all(&data).expect("made");
    let (authority, certificate, key) = Certificates::make(&data, machine);
    let Some(_plain) = Registry::start(&data.join("plain"), at(PLAIN)) else { return skip("needs docker-registry") };
    let _tls = Registry::start_tls(&data.join("tls"), at(TLS), &certificate, &key);
    let _locked = Registry::start_locked(&data.join("locked"), at(LOCKED));
    let d = |line: &str| bed.d("manager", line);

    let mut archive = Vec::new();
    ImageBuilder::new().file("/large", noise(), 0o644).cmd(&["/x"]).write("app:1", &mut archive).expect("packed");
    bed.load_on("manager", archive);
    let id = d("images -q --no-trunc app:1").ok();

    // A registry with its own certificate authority.
    let tls = format!("{machine}:{TLS}");
    let _ = d(&format!("tag app:1 {tls}/team/app:1")).ok();
    let _ = d(&format!("tag app:1 {tls}/team/app:2")).ok();
    let unknown = d(&format!("push {tls}/team/app:1"));
    assert!(unknown.err.contains("certificate signed by unknown authority"), "{}", unknown.err);
    assert!(unknown.err.contains(&format!("/etc/docker/certs.d/{tls}/ca.crt")), "{}", unknown.err);
    let _trust = Certificates::trust(&tls, &authority);
    let pushed = d(&format!("push -a {tls}/team/app")).ok();
    assert!(pushed.contains("1: digest: sha256:") && pushed.contains("2: digest: sha256:"), "{pushed}");
    let shown = bed.api("manager", "GET", "/images/app:1/json", None).expect("there");
    let digest = shown["Descriptor"]["digest"].as_str().expect("a digest").to_owned();
    let _ = d(&format!("rmi {tls}/team/app:1 {tls}/team/app:2 app:1")).ok();
    assert_eq!(stored(&bed), 0, "no name is left");
    let _ = d(&format!("pull {tls}/team/app@{digest}")).ok();
    assert_eq!(d(&format!("images -q --no-trunc {tls}/team/app@{digest}")).ok(), id);
    let pulled = d(&format!("pull -a {tls}/team/app")).ok();
    assert!(pulled.contains("1: Pulling from team/app") && pulled.contains("2: Pulling from team/app"), "{pulled}");
    assert_eq!(d(&format!("images -q --no-trunc {tls}/team/app")).ok(), [id.as_str(); 2].join("\n"));

    // A registry with a password.
    let locked = format!("{machine}:{LOCKED}");
    let _ = d(&format!("tag {tls}/team/app:1 {locked}/app:1")).ok();
    assert_ne!(d(&format!("push {locked}/app:1")).code, 0);
    let _ = d(&format!("login -u me -p sesame {locked}")).ok();
    let _ = d(&format!("push {locked}/app:1")).ok();
    let _ = d(&format!("logout {locked}")).ok();
    assert_ne!(d(&format!("pull {locked}/app:1")).code, 0);

    // A mirror of Docker Hub without TLS, and a client that expects TLS.
    let _ = d(&format!("tag {tls}/team/app:1 {machine}:{PLAIN}/library/app:1")).ok();
    let _ = d(&format!("push {machine}:{PLAIN}/library/app:1")).ok();
    let all = d("images -q").ok();
    let _ = d(&format!("rmi -f {}", all.lines().next().expect("an image"))).ok();
    let _ = d("pull app:1").ok();
    assert_eq!(d("images -q --no-trunc app:1").ok(), id);
    let _strict = Forward::start(at(STRICT_FORWARD), at(PLAIN), Vec::new());
    let refused = d(&format!("pull {machine}:{STRICT_FORWARD}/library/app:1"));
    assert!(refused.err.contains("server gave HTTP response to HTTPS client"), "{}", refused.err);
    assert!(refused.err.contains("\"insecure-registries\": ["), "{}", refused.err);
    let _ = d("rmi app:1").ok();

    // The connection breaks several times during one pull. The first one only checks whether the registry uses TLS.
    let cuts = vec![10_000, 900_000, 5, 3_000_000, 70_000, 1_000_000];
    let forward = Forward::start(at(FORWARD), at(PLAIN), cuts);
    let name = format!("{machine}:{FORWARD}/library/app:1");
    let _ = d(&format!("pull {name}")).ok();
    assert_eq!(d(&format!("images -q --no-trunc {name}")).ok(), id);
    assert!(forward.sent() < 2 * u64::from(SIZE), "downloads continue where they stopped");
    let _ = d(&format!("rmi {name}")).ok();

    tokens_are_requested(&bed, &data, &name, &id);
    interrupted_pulls_leave_nothing_behind(&bed, &forward, &name, &id);
}

/// A registry with a token server: all clients may pull, and a login is needed to push.
fn tokens_are_requested(bed: &Testbed, data: &Path, image: &str, id: &str) {
    let (machine, d) = (bed.playground.place.machine(), |line: &str| bed.d("manager", line));
    let server = Tokens::start(data, SocketAddrV4::new(machine, TOKEN_SERVER));
    let (dir, address) = (data.join("token"), SocketAddrV4::new(machine, TOKEN));
    let Some(registry) = Registry::start_with_tokens(&dir, address, &server.realm, tokens::NAME, &server.certificate) else {
        return skip("needs docker-registry");
    };
    let name = registry.name("team/app:1");
    let _ = d(&format!("pull {image}")).ok();
    let _ = d(&format!("tag {image} {name}")).ok();
    let refused = d(&format!("push {name}"));
    assert!(refused.code != 0 && refused.err.contains("denied"), "{}", refused.err);
    let wrong = d(&format!("login -u me -p wrong {address}"));
    assert!(wrong.code != 0 && wrong.err.contains("incorrect username or password"), "{}", wrong.err);
    let _ = d(&format!("login -u me -p sesame {address}")).ok();
    let _ = d(&format!("push {name}")).ok();
    let _ = d(&format!("logout {address}")).ok();
    let _ = d(&format!("rmi {name} {image}")).ok();
    let _ = d(&format!("pull {name}")).ok();
    assert_eq!(d(&format!("images -q --no-trunc {name}")).ok(), id);
    let _ = d(&format!("rmi {name}")).ok();
    let seen = server.seen.lock().expect("no panic").clone();
    assert!(["anonymous", "password", "identity"].iter().all(|way| seen.contains(way)), "{seen:?}");
}

/// The daemon is killed, or the client leaves, at random points of a pull.
fn interrupted_pulls_leave_nothing_behind(bed: &Testbed, forward: &Forward, name: &str, id: &str) {
    let d = |line: &str| bed.d("manager", line);
    let seed = u64::from(std::process::id());
    for number in 0..INTERRUPTIONS {
        // The multiplier is the golden ratio, which spreads the points evenly.
        let point = (seed + number).wrapping_mul(0x9e37_79b9_7f4a_7c15) % u64::from(SIZE);
        let end = forward.sent() + 1 + point;
        forward.limit(end);
        let mut client = bed.start_docker("manager", &format!("pull {name}"));
        wait(&format!("byte {point} of the download"), || that(forward.sent() == end, forward.sent()));
        if number % 5 == 0 {
            bed.kill_daemon("manager");
            bed.start_daemon("manager");
        }
        client.kill().expect("killed");
        let _ = client.wait();
        wait("the rest of the pull to be deleted", || that(stored(bed) == 0, format!("{} files", stored(bed))));
    }
    // Not between the pulls: the rest of one could pass the point of the next.
    forward.limit(u64::MAX);
    let _ = d(&format!("pull {name}")).ok();
    assert_eq!(d(&format!("images -q --no-trunc {name}")).ok(), id);
}
