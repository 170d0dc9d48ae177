//! The page in a browser, with a real swarm: what happens on the hosts appears without reloading, and actions reach them.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdin, ChildStdout, Stdio};

use serde_json::{Value, json};
use skep_e2e::testbed::Testbed;

use crate::page::browser::node;
use crate::page::details_browser::{Site, on_host};
use crate::page::needs;

/// A browser that has opened the page of a swarm.
struct Page {
    _site: Site,
    browser: Child,
    input: Option<ChildStdin>,
    output: BufReader<ChildStdout>,
}

impl Page {
    /// Returns `None` if this machine has no browser.
    fn open(bed: &Testbed, host: &str) -> Option<Self> {
        let mut browser = on_host(bed, host, &node()?);
        let mut browser =
            browser.arg("test/live.mjs").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("start node");
        let site = Site::open(bed, host);
        let link = site.link.clone();
        let output = BufReader::new(browser.stdout.take().expect("its output"));
        let input = browser.stdin.take();
        let mut page = Self { _site: site, browser, input, output };
        page.run("link", &link);
        Some(page)
    }

    fn answer(&mut self) -> Value {
        let mut line = String::new();
        self.output.read_line(&mut line).expect("an answer of the browser");
        serde_json::from_str(&line).unwrap_or_else(|e| panic!("answer of the browser {line:?}: {e}"))
    }

    /// Runs a command of `test/live.mjs` and returns the milliseconds that it took.
    fn run(&mut self, command: &str, value: &str) -> u64 {
        let input = self.input.as_mut().expect("the browser is open");
        writeln!(input, "{}", json!({ command: value })).expect("send a command to the browser");
        let answer = self.answer();
        assert!(answer["error"].is_null(), "{}", answer["error"].as_str().unwrap_or_default());
        answer["ms"].as_u64().unwrap_or_default()
    }

    /// Closes the browser. Its console must be empty.
    fn close(mut self) {
        self.input = None;
        assert_eq!(self.answer()["messages"], json!([]));
    }
}

impl Drop for Page {
    fn drop(&mut self) {
        // Without input, the browser closes itself.
        self.input = None;
        let _ = self.browser.wait();
    }
}

#[test]
fn host_that_loses_power_is_shown_as_down_and_its_tasks_elsewhere() {
    needs!();
    let bed = Testbed::swarm_with_defaults(3, 3);
    bed.load_demo("web:1", "1");
    let _ = bed.d("manager", "service create -d --name web --replicas 6 web:1").ok();
    let _ = bed.await_running("manager", "web", 6);
    let Some(mut page) = Page::open(&bed, "manager") else { return };
    page.run("sees", "6 of 6 tasks");
    page.run("goto", "/ui/nodes");
    page.run("sees", "worker2");
    bed.power_off("worker2");
    println!("shown as down after {} ms", page.run("sees", "^down for"));
    page.run("goto", "/ui/");
    println!("its tasks run elsewhere after {} ms more", page.run("sees", "2 tasks now run on other nodes"));
    page.close();
}

#[test]
fn rolling_update_moves_its_progress_bar() {
    needs!();
    let bed = Testbed::swarm(1, 1);
    bed.load_demo("web:1", "1");
    bed.load_demo("web:2", "2");
    let _ = bed.d("manager", "service create -d --name web --replicas 4 --update-delay 1h web:1").ok();
    let _ = bed.await_running("manager", "web", 4);
    let Some(mut page) = Page::open(&bed, "manager") else { return };
    page.run("goto", "/ui/services");
    page.run("sees", "4/4");
    let _ = bed.d("manager", "service update -d --image web:2 web").ok();
    page.run("sees", "updating, 1 of 4");
    // A new setting ends the delay.
    let _ = bed.d("manager", "service update -d --update-parallelism 2 web").ok();
    page.run("sees", "updating, [23] of 4");
    let _ = bed.d("manager", "service update -d --update-delay 0s web").ok();
    page.run("gone", "updating");
    page.run("sees", "web:2");
    page.close();
}

#[test]
fn node_is_drained_from_the_page_as_forecast() {
    needs!();
    let bed = Testbed::swarm(2, 1);
    bed.load_demo("web:1", "1");
    let _ = bed.d("manager", "service create -d --name web --replicas 4 web:1").ok();
    let _ = bed.await_running("manager", "web", 4);
    let Some(mut page) = Page::open(&bed, "manager") else { return };
    page.run("goto", "/ui/nodes/worker1");
    page.run("sees", "web\\.\\d");
    page.run("click", "^Drain…$");
    page.run("sees", "2 tasks move to 1 node");
    page.run("click", "^Drain$");
    page.run("sees", "worker · drained");
    bed.await_node("manager", &bed.node_id("worker1"), "Ready Drain");
    page.close();
}
