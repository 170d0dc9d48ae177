//! Runs a command in the container of a task on any node, on behalf of a manager.

use axum::http::Method;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, DuplexStream};

use crate::error::Handled;
use crate::swarm::remote::RemoteApi;

/// Runs a command through a shell and returns its standard output. Each of the two `connections` serves the API of the container. The
/// command ends when the caller gives up.
///
/// # Errors
/// Returns the reason. It contains nothing from the output.
pub async fn run_command(connections: [DuplexStream; 2], command: &str, max_bytes: usize) -> Result<Vec<u8>, String> {
    let (output, code) = run(connections, command, max_bytes).await.map_err(|e| e.plain().to_owned())?;
    match code {
        _ if output.len() > max_bytes => Err(format!("the command printed more than {max_bytes} bytes")),
        0 => Ok(output),
        code => Err(format!("the command exited with code {code}")),
    }
}

/// Returns the output, which is cut off after `max_bytes` and one more, and the exit code.
async fn run([control, stream]: [DuplexStream; 2], command: &str, max_bytes: usize) -> Handled<(Vec<u8>, i64)> {
    let mut control = RemoteApi::new(control).await?;
    let create = json!({"Cmd": ["/bin/sh", "-c", command], "AttachStdout": true});
    let created = control.call(Method::POST, "/containers/task/exec", &create).await?;
    let exec = created["Id"].as_str().unwrap_or_default().to_owned();
    // With `Tty`, the output has no frames. With `hangup`, the command ends with the connection.
    let start = json!({"Detach": false, "Tty": true});
    let stream = RemoteApi::new(stream).await?.upgrade(&format!("/exec/{exec}/start?hangup=1"), &start).await?;
    let (mut output, max) = (Vec::new(), max_bytes as u64 + 1);
    let read = stream.take(max).read_to_end(&mut output).await;
    if read.is_err() || output.len() > max_bytes {
        return Ok((output, -1));
    }
    let ended = control.call(Method::GET, &format!("/exec/{exec}/json"), &Value::Null).await?;
    Ok((output, ended["ExitCode"].as_i64().unwrap_or(-1)))
}
