//! Hosts that run for a long time without an operator: vanishing clients, full and failing disks, and changes of the host.

mod damage;
mod disk;
mod guards;
mod host;
mod processes;
mod reports;
mod standby;
mod streams;

use skep_e2e::testbed::Testbed;
use skep_testkit::images::{archive, busybox};

/// Returns hosts with busybox that are in no swarm. `None` if the test must be skipped.
fn hosts(count: u8) -> Option<Testbed> {
    let (None, Some(image)) = (skep_e2e::missing(), busybox()) else {
        skep_testkit::skip(skep_e2e::missing().unwrap_or("needs the static busybox"));
        return None;
    };
    let bed = Testbed::bare(count, &[]);
    bed.load(archive(&image, "busybox:latest"));
    Some(bed)
}

/// Like [`hosts`], for a swarm with one manager.
fn swarm(count: u8) -> Option<Testbed> {
    hosts(count).inspect(|bed| bed.form(1))
}

/// Creates the service `shop` on the manager, whose page is the variable `V`.
const SHOP: &str = "skep service create -q --name shop --init --constraint node.role==manager -e V=private -l skep.host=shop.test \
                    -l skep.host.port=8000 -l skep.host.plain=allow busybox sh -c 'echo $V >/tmp/index.html; httpd -f -p 8000 -h /tmp'";

/// Waits until the entry of a host returns this page of [`SHOP`].
fn await_page(bed: &Testbed, host: &str, page: &str) {
    bed.await_text(host, &format!("curl -sS -m 5 --noproxy '*' -H 'Host: shop.test' {}", bed.address(host)), page);
}
