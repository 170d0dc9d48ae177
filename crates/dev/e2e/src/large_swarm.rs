//! `cargo xtask bench hollow commands`: runs and checks the commands of a user on a real host among hollow nodes.
//!
//! The swarm has the services `shop_web` of the stack `shop`, the global `everywhere`, and `huge`, which fits nowhere.

use std::process::Command;
use std::time::Instant;

use serde_json::Value;

use crate::testbed::Testbed;
use crate::{Run, that, wait};

/// Port of the hosts' metrics.
pub const METRICS_PORT: u16 = 9323;
/// Max lines of an output that is not a list.
const SCREEN: usize = 70;
/// The reason why `huge` fits on no hollow node.
const LACK: &str = "7 GiB of 8 GiB not reserved";

/// The user of an observer.
struct User<'a> {
    bed: &'a Testbed,
    host: &'a str,
}

/// Prints a row of a table for each command. `replicas` are those of `shop_web`.
///
/// # Panics
/// If a command fails, or has a wrong result.
pub fn measure(bed: &Testbed, host: &str, nodes: usize, replicas: usize) {
    let user = User { bed, host };
    wait("the tables on the observer", || {
        let info = bed.api(host, "GET", "/info", None)?;
        that(info["Swarm"]["Nodes"] == nodes, &info["Swarm"]["Nodes"])
    });
    wait("`huge` to count as a problem", || {
        let run = bed.skep(host, &["why"]);
        that(run.out.contains("huge: "), run.out + &run.err)
    });
    user.lists(nodes, replicas);
    user.explanations(nodes, replicas);
    user.page(nodes);
    user.short("service scale shop_web=1", "converged");
    user.short("stack rm --detach=false shop", "Removing service shop_web");
}

/// Runs a command, and prints its time.
fn timed(name: &str, command: &mut Command) -> String {
    let began = Instant::now();
    let output = Run::of(command).ok();
    println!("| `{name}` | {:.2} s, {} kB |", began.elapsed().as_secs_f64(), output.len().div_ceil(1000));
    output
}

impl User<'_> {
    fn skep(&self, words: &str) -> String {
        timed(words, &mut self.bed.skep_command(self.host, &words.split(' ').collect::<Vec<_>>()))
    }

    /// Runs a command whose output must contain a text, and fit on a screen.
    fn short(&self, words: &str, expected: &str) {
        let output = self.skep(words);
        assert!(
            output.contains(expected) && output.lines().count() <= SCREEN && output.len() <= 200 * SCREEN,
            "{words}: {output}"
        );
    }

    fn get(&self, path: &str) -> Value {
        let socket = self.bed.host(self.host).socket(&self.bed.playground.place);
        let mut curl = Command::new("curl");
        curl.args(["-fsS", "--compressed", "--unix-socket"]).arg(socket).arg(format!("http://localhost{path}"));
        serde_json::from_str(&timed(&format!("GET {path}"), &mut curl)).expect("JSON")
    }

    fn lists(&self, nodes: usize, replicas: usize) {
        let number = |text: Option<&str>| text.and_then(|text| text.parse::<usize>().ok()).expect("a number of tasks");
        let on_nodes: Vec<_> = self.skep("node ls").lines().skip(1).map(|row| number(row.split_whitespace().last())).collect();
        let running: usize =
            self.skep("service ls --format {{.Replicas}}").lines().map(|row| number(row.split('/').next())).sum();
        assert_eq!((on_nodes.len(), on_nodes.iter().sum()), (nodes, running));
        for words in ["service ps shop_web", "stack ps shop"] {
            assert_eq!(self.skep(words).lines().filter(|row| row.contains(" hollow")).count(), replicas, "{words}");
        }
        assert!(self.skep("node ps hollow10").contains("everywhere."));
        assert_eq!(self.get("/nodes?status=true&limit=10").as_array().map(Vec::len), Some(10));
        assert!(self.skep("info").contains(&format!("Nodes: {nodes}\n")));
        let url = format!("http://{}:{METRICS_PORT}/metrics", self.bed.address(self.host));
        let metrics = timed("GET /metrics", Command::new("curl").args(["-fsS", "--noproxy", "*", &url]));
        assert!(metrics.contains(&format!("{{state=\"ready\"}} {nodes}\n")), "{metrics}");
    }

    fn explanations(&self, nodes: usize, replicas: usize) {
        self.short("swarm status", "If one host fails");
        self.short("why", LACK);
        self.short("why huge", LACK);
        self.short("why shop_web", &format!("{replicas} of {replicas} tasks running"));
        self.short(&format!("why hollow{}", nodes / 2), ": ready, ");
        let task = self.get("/tasks/shop_web.7");
        self.short(&format!("why {}", &task["ID"].as_str().expect("an ID")[..12]), "shop_web.7 is running on hollow");
    }

    /// Sends the largest requests of the web page.
    fn page(&self, nodes: usize) {
        assert!(self.get("/skep/v1/why/huge").to_string().contains(LACK));
        assert_eq!(self.get("/skep/v1/watch/all")["Nodes"].as_array().map(Vec::len), Some(nodes));
    }
}
