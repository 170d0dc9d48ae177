//! Access to the web page: links, sessions, and the rights of viewers.

use std::io::{BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};

use serde_json::{Value, json};
use skep_e2e::testbed::Testbed;
use skep_e2e::{Run, that, wait};

use crate::page::needs;

/// Credentials of a session as request headers.
pub(crate) struct Session {
    cookie: String,
    key: String,
}

/// A response: status, headers and body.
pub(crate) struct Answer(pub(crate) u16, String, pub(crate) String);

impl Answer {
    fn of(mut curl: Command) -> Self {
        let answer = Run::of(curl.args(["--silent", "--insecure", "--include", "--http1.1", "--max-time", "30"])).ok();
        let (head, body) = answer.split_once("\r\n\r\n").unwrap_or((&answer, ""));
        let status = head.split(' ').nth(1).and_then(|status| status.parse().ok()).unwrap_or_default();
        Self(status, head.to_owned(), body.to_owned())
    }

    pub(crate) fn json(&self) -> Value {
        serde_json::from_str(&self.2).unwrap_or_else(|e| panic!("{e}: {} {}", self.1, self.2))
    }
}

fn request(method: &str, url: &str, headers: &[&str]) -> Answer {
    let mut curl = Command::new("curl");
    curl.args(["--request", method, url]);
    for header in headers {
        curl.args(["--header", header]);
    }
    Answer::of(curl)
}

/// Splits a link into the address of the server and the key.
pub(crate) fn parts(link: &str) -> (&str, &str) {
    link.split_once("/ui/#k=").unwrap_or_else(|| panic!("no link: {link}"))
}

fn open(server: &str, key: &str) -> Answer {
    let mut curl = Command::new("curl");
    curl.args(["--data", &json!({"Key": key}).to_string(), &format!("{server}/ui/session")]);
    Answer::of(curl)
}

/// Opens a link and returns the credentials.
pub(crate) fn session(server: &str, key: &str) -> Session {
    let opened = open(server, key);
    assert_eq!(opened.0, 200, "{}{}", opened.1, opened.2);
    let cookie = opened.1.lines().find_map(|line| line.strip_prefix("set-cookie: ")).expect("a cookie");
    assert!(cookie.contains("HttpOnly") && cookie.contains("SameSite=Strict"), "{cookie}");
    let cookie = format!("Cookie: {}", cookie.split(';').next().unwrap_or_default());
    Session { cookie, key: format!("X-Skep-Key: {}", opened.json()["Key"].as_str().expect("a key")) }
}

impl Session {
    pub(crate) fn send(&self, method: &str, url: &str) -> Answer {
        request(method, url, &[&self.cookie, &self.key])
    }

    /// Asserts that a text contains neither of the two secrets.
    fn is_absent(&self, text: &str) {
        for header in [&self.cookie, &self.key] {
            let secret = header.rsplit(['=', ' ']).next().expect("a value");
            assert!(!text.contains(secret), "{header} is in {text}");
        }
    }
}

/// A running `skep ui`, which ends with this value.
struct LocalPage {
    process: Child,
    link: String,
}

impl LocalPage {
    fn start(bed: &Testbed) -> Self {
        let mut command = bed.skep_command("manager", &["--debug", "ui", "--no-open"]);
        let mut process = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("started");
        let mut link = String::new();
        let output = process.stdout.take().expect("standard output");
        BufReader::new(output).read_line(&mut link).expect("a link");
        Self { process, link: link.trim().to_owned() }
    }

    /// Ends the process as Ctrl-C does, and returns its messages.
    fn stop(mut self) -> String {
        let pid = rustix::process::Pid::from_child(&self.process);
        rustix::process::kill_process(pid, rustix::process::Signal::INT).expect("interrupted");
        let mut messages = String::new();
        let mut errors = self.process.stderr.take().expect("standard error");
        std::io::Read::read_to_string(&mut errors, &mut messages).expect("messages");
        assert!(self.process.wait().expect("an end").success(), "{messages}");
        messages
    }
}

impl Drop for LocalPage {
    fn drop(&mut self) {
        // After `stop`, the process has already ended.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[test]
fn local_page_needs_its_link_and_both_credentials() {
    needs!();
    let bed = Testbed::bare(1, &[]);
    let page = LocalPage::start(&bed);
    let link = page.link.clone();
    let (server, key) = parts(&link);
    let mut other = Command::new("curl");
    other.uid(65534).gid(65534).arg(format!("{server}/ui/"));
    let refused = Answer::of(other);
    assert!(refused.0 == 403 && refused.2.contains("another user"), "{}", refused.1);
    let session = session(server, key);
    assert_eq!(open(server, key).0, 401, "a link works once");

    let info = format!("{server}/info");
    assert_eq!(session.send("GET", &info).json()["OSType"], "linux");
    assert_eq!(request("GET", &info, &[&session.cookie]).0, 401, "no key");
    assert_eq!(request("GET", &info, &[&session.key]).0, 401, "no cookie");
    let both = [session.cookie.as_str(), session.key.as_str()];
    assert_eq!(request("GET", &info, &[&both[..], &["Host: page.example:7537"]].concat()).0, 421);
    assert_eq!(request("GET", &info, &[&both[..], &["Origin: http://127.0.0.1:1"]].concat()).0, 403);
    let document = request("GET", &format!("{server}/ui/services/web"), &[]);
    assert!(document.0 == 200 && document.1.contains("script-src 'self';"), "{}", document.1);
    let messages = page.stop();
    assert!(messages.contains("web page: new connection") && !messages.contains(key), "{messages}");
    session.is_absent(&messages);
}

#[test]
fn page_names_a_daemon_that_lacks_it() {
    needs!();
    let bed = Testbed::bare(1, &[]);
    bed.skep("manager", &["-H", "unix:///nowhere.sock", "ui", "--no-open"]).fails("Cannot connect");
    bed.skep("manager", &["ui", "--no-open", "--port", "70000"]).fails("between 1 and 65535");
    bed.skep("manager", &["ui", "link"]).fails("--ui ADDRESS:PORT");
}

#[test]
fn team_link_works_once_and_its_session_on_every_manager() {
    needs!();
    let bed = Testbed::bare(3, &["--ui=:8443".to_owned()]);
    bed.form_with_defaults(3);
    let server = |host: &str| format!("https://{}:8443", bed.address(host));
    let link = bed.skep("manager", &["ui", "link", "--quiet"]).ok();
    let (host, key) = parts(&link);
    assert_eq!(host, server("manager"));
    let session = session(&server("worker1"), key);
    for host in ["manager", "worker1", "worker2"] {
        assert_eq!(open(&server(host), key).0, 401, "{host} accepts a used link");
        let shown = wait("the session on each manager", || {
            let shown = session.send("GET", &format!("{}/ui/session", server(host)));
            that(shown.0 == 200, format!("{host}: {}", shown.1)).map(|()| shown)
        });
        assert_eq!(shown.json()["Role"], "viewer");
    }
    let _ = bed.d("manager", "service create -d --name web --env PASSWORD=hunter2 none:1").ok();
    viewer_has_no_secrets(&session, &server("worker2"));

    let id = bed.skep("worker2", &["ui", "sessions", "--quiet"]).ok();
    let _ = bed.skep("worker2", &["ui", "rm", &id]).ok();
    wait("the end of the session", || {
        let answer = session.send("GET", &format!("{}/services", server("manager")));
        that(answer.0 == 401, answer.1)
    });
    for host in ["manager", "worker1", "worker2"] {
        let log = bed.log(host);
        assert!(!log.contains(key), "{host} logs the key of a link");
        session.is_absent(&log);
    }
}

fn viewer_has_no_secrets(viewer: &Session, server: &str) {
    let services = viewer.send("GET", &format!("{server}/services"));
    assert!(services.2.contains("PASSWORD=•••") && !services.2.contains("hunter2"), "{}", services.2);
    for path in ["swarm", "swarm/unlockkey", "skep/v1/swarm/backup", "v1.50/swarm", "skep/v1/ui/sessions"] {
        assert_eq!(viewer.send("GET", &format!("{server}/{path}")).0, 403, "{path}");
    }
    assert_eq!(viewer.send("DELETE", &format!("{server}/services/web")).0, 403);
    assert_eq!(viewer.send("POST", &format!("{server}/skep/v1/ui/links")).0, 403);
}
