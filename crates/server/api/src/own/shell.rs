//! `/skep/v1/shell/{task}`: a terminal for web pages in a task on any node, or in a container of this host. Browsers cannot
//! request the upgrades that `exec` needs, so this host requests them through a tunnel to the task's node.

use axum::extract::{Path, Request, State};
use axum::http::Method;
use serde::Deserialize;
use serde_json::{Value, json};
use skep_engine_api::AgentConnection;
use skep_types::control::Code;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, ReadHalf, WriteHalf};
use tokio::sync::mpsc;

use crate::ApiState;
use crate::error::{ApiError, Handled};
use crate::query::QueryFields;
use crate::server::authorize::{ClientIdentity, refuse_other_nodes};
use crate::server::messages::{self, Message, Messages};
use crate::server::scope::serve_container_to;
use crate::swarm::remote::RemoteApi;

/// Starts the first shell that the image has. All images with a shell have `sh`.
const ANY_SHELL: &str = "exec $(command -v bash || command -v ash || command -v sh)";
/// Max bytes of output in one message.
const CHUNK: usize = 32 << 10;
/// Exit codes for programs that cannot be run.
const NOT_RUN: [i64; 2] = [126, 127];

#[derive(Deserialize)]
pub(crate) struct ShellQuery {
    /// The program with its arguments, separated by spaces. By default `bash`, `ash` or `sh`.
    command: Option<String>,
    /// Columns of the terminal, 80 by default.
    width: Option<u16>,
    /// Rows of the terminal, 24 by default.
    height: Option<u16>,
}

impl ShellQuery {
    fn command(&self) -> Vec<&str> {
        let words: Vec<&str> = self.command.as_deref().unwrap_or_default().split_whitespace().collect();
        if words.is_empty() { vec!["sh", "-c", ANY_SHELL] } else { words }
    }
}

/// Returns the path of the call that sets the terminal size, if the text contains a valid size.
fn resize_path(exec: &str, text: &str) -> Option<String> {
    let size: Value = serde_json::from_str(text).ok()?;
    let side = |key: &str| size[key].as_u64().and_then(|n| u16::try_from(n).ok()).filter(|n| *n > 0);
    Some(format!("/exec/{exec}/resize?h={}&w={}", side("Height")?, side("Width")?))
}

/// Opens a shell in a task, or in a container of this host.
///
/// - Request: a WebSocket handshake. Binary messages are the input; a text message `{Width, Height}` changes the size of the
///   terminal
/// - Response: binary messages with the output, then a text message `{ExitCode}` or `{Error}`
///
/// Errors are sent as a text message, because pages cannot read the response to a failed handshake.
pub(crate) async fn shell(
    State(app): State<ApiState>,
    Path(target): Path<String>,
    QueryFields(query): QueryFields<ShellQuery>,
    mut request: Request,
) -> Handled {
    let (response, opening) = messages::accept(&mut request)?;
    let client = ClientIdentity::of(&request);
    tokio::spawn(async move {
        let Some(mut messages) = opening.await else { return };
        let last = match run(&app, &client, &target, &query, &mut messages).await {
            Ok(last) => last,
            Err(e) => json!({"Error": e.plain()}),
        };
        messages.send_json(&last).await;
    });
    Ok(response)
}

/// Opens a connection to the API of a task's container, or of a container of this host. A WebSocket starts with a `GET`, so authorization
/// plugins decide about the calls on this connection: they start a process.
async fn connect(app: &ApiState, client: &ClientIdentity, target: &str) -> Handled<RemoteApi> {
    let io = match app.containers.get(target).await {
        Ok(container) => {
            let (near, far): (DuplexStream, DuplexStream) = tokio::io::duplex(CHUNK);
            tokio::spawn(serve_container_to(client.clone(), app.clone(), container.id, far));
            near
        }
        // Only managers can find tasks on other nodes.
        Err(missing) if !app.cluster.info().await.control_available => return Err(missing.into()),
        Err(_) => {
            refuse_other_nodes(&*app.authorizer)?;
            app.cluster.tunnel(target).await?
        }
    };
    RemoteApi::new(io).await
}

/// Runs a shell until it exits or the browser disconnects. Returns the last message to the browser.
async fn run(
    app: &ApiState,
    client: &ClientIdentity,
    target: &str,
    query: &ShellQuery,
    messages: &mut Messages,
) -> Handled<Value> {
    let mut control = connect(app, client, target).await?;
    let command = query.command();
    let size = json!([query.height.unwrap_or(24).max(1), query.width.unwrap_or(80).max(1)]);
    let create = json!({
        "Cmd": command, "Tty": true, "AttachStdin": true, "AttachStdout": true, "AttachStderr": true, "ConsoleSize": size,
    });
    let created = control.call(Method::POST, "/containers/task/exec", &create).await?;
    let exec = created["Id"].as_str().unwrap_or_default().to_owned();
    let start = json!({"Detach": false, "Tty": true, "ConsoleSize": size});
    // Without `hangup`, the shell would keep running when the browser disconnects.
    let stream = connect(app, client, target).await?.upgrade(&format!("/exec/{exec}/start?hangup=1"), &start).await?;
    let (output, input) = tokio::io::split(stream);
    let is_over = tokio::select! {
        is_over = send_output(output, &messages.outgoing) => is_over,
        () = take_input(input, &mut messages.incoming, &mut control, &exec) => false,
    };
    if !is_over {
        return Ok(Value::Null);
    }
    let lost = |_| ApiError::new(Code::Unavailable, "the connection to the task's node was lost");
    let ended = control.call(Method::GET, &format!("/exec/{exec}/json"), &Value::Null).await.map_err(lost)?;
    let code = ended["ExitCode"].as_i64().unwrap_or(0);
    if NOT_RUN.contains(&code) && ended["Pid"].as_i64().unwrap_or(0) == 0 {
        let text = match query.command.as_deref().unwrap_or_default().trim() {
            "" => "the image has no shell (sh): start a program that it contains instead".to_owned(),
            other => format!("the image has no program {:?}, or it cannot be run", other.split(' ').next().unwrap_or_default()),
        };
        return Err(ApiError::invalid(text));
    }
    Ok(json!({"ExitCode": code}))
}

/// Copies the output to the browser. Returns true if the shell has ended, and false if the browser has disconnected.
async fn send_output(mut output: ReadHalf<Box<dyn AgentConnection>>, browser: &mpsc::Sender<Message>) -> bool {
    let mut chunk = vec![0; CHUNK];
    while let Ok(n @ 1..) = output.read(&mut chunk).await {
        if browser.send(Message::binary(chunk[..n].to_vec())).await.is_err() {
            return false;
        }
    }
    true
}

/// Copies the browser's input to the shell, and applies new terminal sizes. Returns when the browser disconnects.
async fn take_input(
    mut input: WriteHalf<Box<dyn AgentConnection>>,
    browser: &mut mpsc::Receiver<Message>,
    control: &mut RemoteApi,
    exec: &str,
) {
    while let Some(message) = browser.recv().await {
        if let Message::Text(text) = message {
            if let Some(path) = resize_path(exec, &text) {
                // The shell may have ended.
                let _ = control.call(Method::POST, &path, &Value::Null).await;
            }
        } else if input.write_all(&message.into_data()).await.is_err() {
            // The shell has ended. Its last output is still being copied.
            std::future::pending::<()>().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::Ordering;

    use super::*;
    use crate::server::origin::ConnectionOrigin;
    use crate::test_app::{CONTAINER, Daemon, app};

    /// Opens a shell on behalf of a session of the web page, and returns the error.
    async fn refusal(daemon: &Arc<Daemon>, target: &str) -> String {
        let client = ClientIdentity {
            way: ConnectionOrigin::Page,
            user: "session".to_owned(),
            method: "viewer",
            ..ClientIdentity::default()
        };
        let ((_browser, incoming), (outgoing, _page)) = (mpsc::channel(1), mpsc::channel(1));
        let mut messages = Messages { incoming, outgoing };
        let query = ShellQuery { command: None, width: None, height: None };
        let shell = run(&app(daemon), &client, target, &query, &mut messages).await;
        shell.expect_err("refused").0.message
    }

    #[tokio::test]
    async fn plugins_decide_about_the_process_of_a_shell() {
        let daemon = Arc::new(Daemon { denied: Some("/exec"), ..Daemon::default() });
        assert_eq!(refusal(&daemon, "web").await, "authorization denied by plugin guard");
        let asked = daemon.asked.lock().expect("unlocked").pop().expect("a question");
        assert_eq!((&asked["User"], &asked["UserAuthNMethod"]), (&json!("session"), &json!("viewer")));
        assert_eq!(
            (&asked["RequestMethod"], &asked["RequestUri"]),
            (&json!("POST"), &json!(format!("/containers/{CONTAINER}/exec")))
        );
    }

    #[tokio::test]
    async fn plugins_keep_shells_on_this_node() {
        let daemon = Arc::new(Daemon { denied: Some("/exec"), ..Daemon::default() });
        let text = refusal(&daemon, "db.1").await;
        assert!(text.starts_with("authorization plugins cannot inspect calls to other nodes"), "{text}");
        assert!(!daemon.has_tunnel.load(Ordering::Relaxed));
        let open = Arc::default();
        assert_eq!(refusal(&open, "db.1").await, "no such task: db.1");
    }

    #[test]
    fn terminal_size_is_read_from_text() {
        let path = |text| resize_path("x", text);
        assert_eq!(path(r#"{"Width": 120, "Height": 40}"#).as_deref(), Some("/exec/x/resize?h=40&w=120"));
        for invalid in ["", "{}", r#"{"Width": 0, "Height": 40}"#, r#"{"Width": 70000, "Height": 40}"#] {
            assert_eq!(path(invalid), None, "{invalid}");
        }
    }

    #[test]
    fn command_defaults_to_any_shell() {
        let query = |command: &str| ShellQuery { command: Some(command.to_owned()), width: None, height: None };
        assert_eq!(query("psql -U app").command(), ["psql", "-U", "app"]);
        assert_eq!(query(" ").command()[0], "sh");
    }
}
