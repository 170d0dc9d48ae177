//! `run`, `create`, `start`, `attach` and `exec`, with the exit codes of Docker's client.

use serde_json::Value;

use super::body::{attached, body};
use super::port_owner;
use super::session::{AttachSession, DetachDetector, SessionEnd, resize};
use crate::app::{App, Failure, FailureKind};
use crate::client::{Client, RequestRefusal, ResponseStream, escape, query};
use crate::commands::image;
use crate::grammar::Matches;
use crate::output::{print, warn};
use crate::platform::{self, Signal};

/// Signals that are forwarded to the container's process.
const SIGNALS: [(&str, Signal); 6] = [
    ("INT", Signal::Interrupt),
    ("TERM", Signal::Terminate),
    ("HUP", Signal::Hangup),
    ("QUIT", Signal::Quit),
    ("USR1", Signal::User1),
    ("USR2", Signal::User2),
];

/// Adds the program's name and a hint to an error of `run` or `create`, and sets the exit code of Docker's client.
fn run_failure(app: &App, matches: &Matches, failure: Failure) -> Failure {
    if failure.message.is_empty() {
        return failure;
    }
    let code = if failure.kind == FailureKind::Daemon { start_error_code(&failure.message) } else { 125 };
    Failure::with_code(
        code,
        format!("{0}: {1}\n\nRun '{0} {2} --help' for more information", app.program, failure.message, matches.path),
    )
}

/// Returns the exit code for an error of the daemon: 127 if the command does not exist, 126 if it cannot be executed, 125
/// otherwise. Docker's client derives the code from the same texts, because the API has no error codes.
fn start_error_code(message: &str) -> u8 {
    let message = message.to_ascii_lowercase();
    let contains = |texts: &[&str]| texts.iter().any(|text| message.contains(text));
    if contains(&["executable file not found", "no such file or directory", "system cannot find the file"]) {
        127
    } else if contains(&["permission denied", "is a directory"]) {
        126
    } else {
        125
    }
}

/// Adds the proxy variables from the configuration file. `--env` has precedence.
fn add_proxies(body: &mut Value, matches: &Matches, app: &App) {
    let is_given = |name: &str| matches.list("env").iter().any(|e| e.split('=').next() == Some(name));
    let mut variables = app.config.proxy_variables(&app.unversioned().host());
    variables.retain(|(name, _)| !is_given(name));
    if variables.is_empty() {
        return;
    }
    let env = &mut body["Env"];
    let mut all = env.as_array().cloned().unwrap_or_default();
    all.extend(variables.into_iter().map(|(name, value)| Value::from(format!("{name}={value}"))));
    *env = all.into();
}

/// Creates the container and returns its ID. Pulls the image first if necessary.
async fn create_container(app: &App, client: &Client, matches: &Matches, detach: bool) -> Result<String, Failure> {
    let mut body = body(matches, detach)?;
    add_proxies(&mut body, matches, app);
    if matches.on("tty")
        && let Some(size) = crate::terminal::size()
    {
        body["HostConfig"]["ConsoleSize"] = serde_json::json!(size);
    }
    let image = matches.arg(0);
    let policy = matches.text("pull").unwrap_or("missing");
    if !matches!(policy, "always" | "missing" | "never") {
        return Err(Failure::with_code(
            125,
            format!("invalid pull option: '{policy}': must be one of \"always\", \"missing\" or \"never\""),
        ));
    }
    if let Some(file) = matches.text("cidfile")
        && std::path::Path::new(file).exists()
    {
        return Err(Failure::new(format!(
            "container ID file found, make sure the other container isn't running or delete {file}"
        )));
    }
    if policy == "always" {
        image::pull::pull(app, client, image, matches.text_or_empty("platform"), matches.on("quiet"), true).await?;
    }
    let path = query(
        "/containers/create",
        &[("name", matches.text_or_empty("name")), ("platform", matches.text_or_empty("platform"))],
    );
    let made = match client.call("POST", &path, Some(&body)).await {
        Err(e) if policy == "missing" && e.refusal() == Some(RequestRefusal::ImageNotFound) => {
            warn(&format!("Unable to find image '{}' locally", image::pull::tagged(image)));
            image::pull::pull(app, client, image, matches.text_or_empty("platform"), matches.on("quiet"), true).await?;
            client.call("POST", &path, Some(&body)).await?
        }
        other => other?,
    };
    for warning in made["Warnings"].as_array().into_iter().flatten().filter_map(Value::as_str) {
        warn(&format!("WARNING: {warning}"));
    }
    let id = made["Id"].as_str().unwrap_or_default().to_owned();
    if let Some(file) = matches.text("cidfile") {
        std::fs::write(file, &id).map_err(|e| Failure::new(format!("failed to write the container ID to the file: {e}")))?;
    }
    Ok(id)
}

pub(super) async fn create(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let client = app.client().await.map_err(|e| run_failure(app, matches, e))?;
    // `start` decides whether to attach to the container.
    let id = create_container(app, client, matches, false).await.map_err(|e| run_failure(app, matches, e))?;
    print(&format!("{id}\n"))?;
    Ok(0)
}

pub(super) async fn run(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let client = app.client().await.map_err(|e| run_failure(app, matches, e))?;
    let detach = matches.on("detach");
    if detach && matches.given("attach") {
        return Err(run_failure(app, matches, Failure::new("conflicting options: cannot specify both --attach and --detach")));
    }
    if matches.on("tty") && matches.on("interactive") && !detach && !std::io::IsTerminal::is_terminal(&std::io::stdin()) {
        return Err(Failure::new("the input device is not a TTY"));
    }
    let keys = DetachDetector::parse(detach_keys(app, matches)).map_err(|e| run_failure(app, matches, e))?;
    let id = create_container(app, client, matches, detach).await.map_err(|e| run_failure(app, matches, e))?;
    let start = format!("/containers/{id}/start");
    if detach {
        return match client.call("POST", &start, None).await {
            Ok(_) => print(&format!("{id}\n")).map(|()| 0),
            Err(e) => Err(run_failure(app, matches, port_owner::explain(app, client, e.into()).await)),
        };
    }
    let input = attached(matches, "stdin", false);
    let streams = (input, attached(matches, "stdout", false), attached(matches, "stderr", false));
    let attachment = RunAttachment {
        id: &id,
        streams,
        tty: matches.on("tty"),
        keys,
        proxy: matches.switch("sig-proxy").unwrap_or(true),
        removed: matches.on("rm"),
    };
    match attachment.start(client, Some(&start)).await {
        Ok(code) => Ok(code),
        Err(e) => Err(run_failure(app, matches, port_owner::explain(app, client, e).await)),
    }
}

fn detach_keys<'a>(app: &'a App, matches: &'a Matches) -> &'a str {
    matches.text("detach-keys").or_else(|| app.config.text("detachKeys")).unwrap_or_default()
}

/// Options for attaching to a container.
struct RunAttachment<'a> {
    id: &'a str,
    /// Standard input, output and error.
    streams: (bool, bool, bool),
    tty: bool,
    keys: DetachDetector,
    /// True if signals are forwarded.
    proxy: bool,
    /// True if the container is removed when it exits. The command then waits for the removal.
    removed: bool,
}

impl RunAttachment<'_> {
    /// Attaches to the container, starts it if `start` is given, and waits until it exits. Returns its exit code.
    async fn start(self, client: &Client, start: Option<&str>) -> Result<u8, Failure> {
        let flag = |on: bool| if on { "1" } else { "" };
        let (stdin, stdout, stderr) = self.streams;
        let attach = query(
            &format!("/containers/{}/attach", self.id),
            &[("stream", "1"), ("stdin", flag(stdin)), ("stdout", flag(stdout)), ("stderr", flag(stderr))],
        );
        // Open both connections before the start, so that no output is lost and the exit is not missed.
        let raw = client.hijack(&attach, None).await?;
        let condition = match (self.removed, start) {
            (true, _) => "removed",
            (false, Some(_)) => "next-exit",
            (false, None) => "",
        };
        let wait = query(&format!("/containers/{}/wait", self.id), &[("condition", condition)]);
        let waiting = client.open("POST", &wait, &[]).await?;
        let resize_path = format!("/containers/{}/resize", self.id);
        let session = AttachSession { client, input: stdin, tty: self.tty, resize: resize_path.clone(), keys: self.keys };
        let kept = session.raw_mode()?;
        if let Some(start) = start {
            client.call("POST", start, None).await?;
        }
        if self.tty {
            resize(client, &resize_path).await;
        }
        let ended = {
            let proxied = forward_signals(client, self.id, self.proxy && !self.tty);
            tokio::select! {
                ended = session.run(raw) => ended?,
                () = proxied => SessionEnd::Output,
            }
        };
        drop(kept);
        if ended == SessionEnd::Detached {
            return Ok(0);
        }
        exit_code(waiting).await
    }
}

/// Forwards signals to the container. Never returns.
async fn forward_signals(client: &Client, id: &str, on: bool) {
    if !on {
        return std::future::pending().await;
    }
    let (sender, mut received) = tokio::sync::mpsc::channel::<&str>(SIGNALS.len());
    for (name, kind) in SIGNALS {
        let sender = sender.clone();
        if let Ok(mut caught) = platform::listen(kind) {
            tokio::spawn(async move {
                while caught.recv().await.is_some() {
                    if sender.send(name).await.is_err() {
                        return;
                    }
                }
            });
        }
    }
    while let Some(name) = received.recv().await {
        // The container may have exited in the meantime.
        let _ = client.call("POST", &format!("/containers/{}/kill?signal={name}", escape(id)), None).await;
    }
}

/// Returns the exit code from the response of a wait request.
async fn exit_code(mut waiting: ResponseStream) -> Result<u8, Failure> {
    let Some(answer) = waiting.json().await? else {
        return Err(Failure::with_code(125, "the daemon did not report the exit code of the container"));
    };
    if let Some(error) = answer["Error"]["Message"].as_str().filter(|e| !e.is_empty()) {
        return Err(Failure::with_code(125, format!("error waiting for container: {error}")));
    }
    Ok(u8::try_from(answer["StatusCode"].as_i64().unwrap_or(0)).unwrap_or(255))
}

pub(super) async fn start(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let client = app.client().await?;
    if matches.on("attach") || matches.on("interactive") {
        if matches.args().len() > 1 {
            return Err(Failure::new("you cannot start and attach multiple containers at once"));
        }
        let found = client.call("GET", &format!("/containers/{}/json", escape(matches.arg(0))), None).await?;
        let id = found["Id"].as_str().unwrap_or_default();
        let config = &found["Config"];
        let attachment = RunAttachment {
            id,
            streams: (matches.on("interactive") && config["OpenStdin"] == true, true, true),
            tty: config["Tty"] == true,
            keys: DetachDetector::parse(detach_keys(app, matches))?,
            proxy: true,
            removed: found["HostConfig"]["AutoRemove"] == true,
        };
        return attachment.start(client, Some(&format!("/containers/{id}/start"))).await;
    }
    let mut failed = Vec::new();
    for name in matches.args() {
        match client.call("POST", &format!("/containers/{}/start", escape(name)), None).await {
            Ok(_) => print(&format!("{name}\n"))?,
            Err(e) => {
                warn(&port_owner::explain(app, client, e.into()).await.message);
                failed.push(name.clone());
            }
        }
    }
    if failed.is_empty() {
        Ok(0)
    } else {
        Err(Failure::new(format!("Error: failed to start containers: {}", failed.join(", "))))
    }
}

pub(crate) async fn attach(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let client = app.client().await?;
    let found = client.call("GET", &format!("/containers/{}/json", escape(matches.arg(0))), None).await?;
    if found["State"]["Running"] != true {
        return Err(Failure::new("cannot attach to a stopped container, start it first"));
    }
    if found["State"]["Paused"] == true {
        return Err(Failure::new("cannot attach to a paused container, unpause it first"));
    }
    let config = &found["Config"];
    let attachment = RunAttachment {
        id: found["Id"].as_str().unwrap_or_default(),
        streams: (!matches.on("no-stdin") && config["OpenStdin"] == true, true, true),
        tty: config["Tty"] == true,
        keys: DetachDetector::parse(detach_keys(app, matches))?,
        proxy: matches.switch("sig-proxy").unwrap_or(true),
        removed: false,
    };
    attachment.start(client, None).await
}

pub(crate) async fn exec(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let client = app.client().await?;
    let (detach, tty, input) = (matches.on("detach"), matches.on("tty"), matches.on("interactive") && !matches.on("detach"));
    if tty && input && !std::io::IsTerminal::is_terminal(&std::io::stdin()) {
        return Err(Failure::new("the input device is not a TTY"));
    }
    let env = crate::options::environment(matches.list("env-file"), matches.list("env"))?;
    let mut body = serde_json::json!({
        "AttachStdin": input, "AttachStdout": !detach, "AttachStderr": !detach, "Tty": tty, "Detach": detach, "Env": env,
        "Cmd": &matches.args()[1..], "Privileged": matches.on("privileged"), "User": matches.text_or_empty("user"),
        "WorkingDir": matches.text_or_empty("workdir"), "DetachKeys": matches.text_or_empty("detach-keys"),
    });
    if tty && let Some(size) = crate::terminal::size() {
        body["ConsoleSize"] = serde_json::json!(size);
    }
    let made = client.call("POST", &format!("/containers/{}/exec", escape(matches.arg(0))), Some(&body)).await?;
    let id = made["Id"].as_str().unwrap_or_default().to_owned();
    let start = format!("/exec/{id}/start");
    let how = serde_json::json!({"Detach": detach, "Tty": tty});
    if detach {
        client.call("POST", &start, Some(&how)).await?;
        return Ok(0);
    }
    let resize_path = format!("/exec/{id}/resize");
    let keys = DetachDetector::parse(detach_keys(app, matches))?;
    let session = AttachSession { client, input, tty, resize: resize_path.clone(), keys };
    let raw = client.hijack(&start, Some(&how)).await?;
    let kept = session.raw_mode()?;
    if tty {
        resize(client, &resize_path).await;
    }
    let ended = session.run(raw).await?;
    drop(kept);
    if ended == SessionEnd::Detached {
        return Ok(0);
    }
    let done = client.call("GET", &format!("/exec/{id}/json"), None).await?;
    match done["ExitCode"].as_i64() {
        Some(code) => Ok(u8::try_from(code).unwrap_or(255)),
        // Daemons store the exit code before they close the output, so the connection must have been lost.
        None => Err(Failure::new(format!("lost the connection to the command in {}; it may still be running", matches.arg(0)))),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::commands::tests::read;
    use crate::config::ClientConfig;
    use crate::testing::Daemon;

    #[tokio::test]
    async fn configured_proxies_are_set_in_containers() {
        let daemon = Daemon::start(&[("POST /containers/create", 201, r#"{"Id": "abc"}"#)]);
        let file = json!({"proxies": {"default": {"httpProxy": "http://proxy:3128", "noProxy": "localhost"}}});
        let app = daemon.app("skep", ClientConfig { file, ..ClientConfig::default() });
        assert_eq!(create(&app, &read("create -e A=1 -e no_proxy=x busybox")).await, Ok(0));
        assert_eq!(
            daemon.body("POST /containers/create")["Env"],
            json!(["A=1", "no_proxy=x", "HTTP_PROXY=http://proxy:3128", "http_proxy=http://proxy:3128", "NO_PROXY=localhost"])
        );
    }

    #[test]
    fn exit_code_is_derived_from_docker_error_text() {
        assert_eq!(start_error_code("exec: \"nosuch\": executable file not found in $PATH"), 127);
        assert_eq!(start_error_code("exec: \"/etc\": permission denied"), 126);
        assert_eq!(start_error_code("Conflict. The container name is already in use"), 125);
    }
}
