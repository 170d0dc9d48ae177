//! Bytes that leave a registry when many nodes need a large image at the same time.

use std::io::Read;
use std::time::{Duration, Instant};

use skep_playground::swarm::host_names;
use skep_testkit::images::{archive, busybox};
use skep_testkit::registry::Registry;

use super::command_on;
use crate::Run;
use crate::testbed::Testbed;

/// Time limit for the start of all tasks. The nodes share the processors and the disk of one machine.
const LIMIT: Duration = Duration::from_secs(900);

/// Prints the bytes. Returns true if they exceed the size of the image by at most a twentieth.
///
/// # Panics
/// If a program is missing, or the tasks do not start.
pub fn measure(nodes: u8, megabytes: u64) -> bool {
    let bed = Testbed::bare_with(nodes, |place| vec!["--insecure-registry".to_owned(), format!("{}:5000", place.machine())]);
    bed.form_with_defaults(1);
    let machine = bed.playground.place.machine();
    let registry = format!("{machine}:5000");
    let name = format!("{machine}:5000/big:1");
    let address = registry.parse().unwrap_or_else(|e| panic!("{registry}: {e}"));
    let server = Registry::start(&bed.playground.place.data.join("registry"), address);
    assert!(server.is_some(), "docker-registry is not installed");
    let (size, mut noise) = (megabytes * 1_000_000, Vec::new());
    let random = std::fs::File::open("/dev/urandom").and_then(|random| random.take(size).read_to_end(&mut noise));
    random.unwrap_or_else(|e| panic!("read random bytes: {e}"));
    let image = busybox().unwrap_or_else(|| panic!("busybox is not installed")).file("/noise", noise, 0o644);
    bed.load_on("manager", archive(&image.cmd(&["sleep", "100000"]), &name));
    bed.skep("manager", &["push", "--quiet", &name]).ok();
    bed.skep("manager", &["rmi", &name]).ok();

    let hosts = host_names(nodes);
    let nft = |host: &str, line: &str| Run::of(command_on(&bed, host, "nft").arg(line)).ok();
    let chain = "add table inet pulls; add chain inet pulls input { type filter hook input priority 0; }";
    for host in &hosts {
        nft(host, &format!("{chain}; add rule inet pulls input ip saddr {machine} tcp sport 5000 counter"));
    }
    let begin = Instant::now();
    bed.skep("manager", &["service", "create", "-d", "--name", "big", "--mode", "global", &name]).ok();
    while bed.running("manager", "big").len() < hosts.len() {
        assert!(begin.elapsed() < LIMIT, "{}", bed.skep("manager", &["service", "ps", "--no-trunc", "big"]).out);
        std::thread::sleep(Duration::from_millis(500));
    }
    let received = |host: &String| {
        let list = nft(host, "list chain inet pulls input");
        let bytes = list.split_whitespace().skip_while(|word| *word != "bytes").nth(1);
        bytes.and_then(|bytes| bytes.parse::<u64>().ok()).unwrap_or_else(|| panic!("{list}"))
    };
    let (took, sent) = (begin.elapsed(), hosts.iter().map(received).sum::<u64>());
    println!(
        "Image of {megabytes} MB on {nodes} nodes: {:.1} MB from the registry, all run after {took:.0?}\n",
        sent as f64 / 1e6
    );
    sent <= size + size / 20
}
