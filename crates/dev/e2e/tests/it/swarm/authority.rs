//! Pebble as a certificate authority, with a name server.

use std::path::PathBuf;
use std::process::Command;

use serde_json::json;
use skep_e2e::testbed::Testbed;
use skep_e2e::{Run, that, wait};
use skep_testkit::program;

use crate::swarm::third_party::Running;

pub(crate) fn curl(args: &[&str]) -> Run {
    Run::of(Command::new("curl").args(["-sS", "--noproxy", "*", "--max-time", "5"]).args(args))
}

/// A certificate authority outside of the hosts.
pub(crate) struct Authority {
    dir: PathBuf,
    /// Address of this machine on the network of the hosts.
    pub(crate) machine: String,
    /// Address of the ACME directory.
    pub(crate) url: String,
    _names: Running,
    program: Option<Running>,
}

impl Authority {
    /// Starts the authority. For its name server, all names lead to `target`. Returns `None` if Pebble is not installed.
    pub(crate) fn start(bed: &Testbed, target: &str) -> Option<Self> {
        let (_, dns) = (program("pebble")?, program("pebble-challtestsrv")?);
        let (dir, machine) = (bed.playground.place.data.clone(), bed.playground.place.machine().to_string());
        let file = |name: &str| dir.join(name).display().to_string();
        let write = |name: &str, text: String| std::fs::write(file(name), text).expect("written");
        let own = rcgen::generate_simple_self_signed([machine.clone()]).expect("a certificate");
        write("ca.pem", own.cert.pem());
        write("ca.key", own.signing_key.serialize_pem());
        let (resolver, management) = (format!("{machine}:8053"), format!("{machine}:8055"));
        let mut names = Command::new(dns);
        names.args(["-defaultIPv4", target, "-defaultIPv6", "", "-dns01", &resolver, "-management", &management]);
        names.args(["-http01", "", "-https01", "", "-tlsalpn01", ""]);
        let names = Running::start(&dir.join("dns.log"), &mut names);
        let url = format!("https://{machine}:14000/dir");
        let mut authority = Self { dir, machine, url, _names: names, program: None };
        authority.restart(None);
        Some(authority)
    }

    /// Starts Pebble, which then knows no account. With the ID and the key of a `binding`, it requires external account binding.
    pub(crate) fn restart(&mut self, binding: Option<(&str, &str)>) {
        self.program = None;
        let (machine, keys) = (&self.machine, binding.map(|(id, key)| json!({id: key})));
        let config = json!({"pebble": {
            "listenAddress": format!("{machine}:14000"), "managementListenAddress": format!("{machine}:15000"),
            "certificate": self.file("ca.pem"), "privateKey": self.file("ca.key"), "httpPort": 80, "tlsPort": 443, "ocspResponderURL": "",
            "externalAccountBindingRequired": binding.is_some(), "externalAccountMACKeys": keys,
        }});
        std::fs::write(self.file("pebble.json"), config.to_string()).expect("written");
        let mut pebble = Command::new(program("pebble").expect("found at the start"));
        pebble
            .args(["-config", &self.file("pebble.json"), "-dnsserver", &format!("{machine}:8053")])
            .env("PEBBLE_VA_NOSLEEP", "1");
        self.program = Some(Running::start(&self.dir.join("pebble.log"), &mut pebble));
        wait("the certificate authority", || {
            let directory = curl(&["--cacert", &self.file("ca.pem"), &self.url]);
            that(directory.out.contains("newOrder"), format!("{directory:?}"))
        });
    }

    pub(crate) fn file(&self, name: &str) -> String {
        self.dir.join(name).display().to_string()
    }

    /// Lets the swarm use the authority, with further options of `entry set`.
    pub(crate) fn choose(&self, bed: &Testbed, further: &[&str]) {
        let args = ["entry", "set", "--ca", &self.url, "--ca-root", &self.file("ca.pem")];
        let _ = bed.skep("manager", &[&args, further].concat()).ok();
    }

    /// Stores the root certificate in a file for `curl`.
    pub(crate) fn fetch_root(&self) -> String {
        let root = curl(&["--cacert", &self.file("ca.pem"), &format!("https://{}:15000/roots/0", self.machine)]).ok();
        let file = self.file("root.pem");
        std::fs::write(&file, root).expect("written");
        file
    }
}
