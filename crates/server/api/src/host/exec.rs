//! `/containers/{id}/exec` and `/exec/…`.

use axum::Json;
use axum::extract::{Path, Request, State};
use axum::http::StatusCode;
use axum::response::IntoResponse;
use serde::Deserialize;
use serde_json::json;
use skep_engine_api::AgentConnection;
use skep_types::container::{ExecConfig, ExecInfo};
use tokio::io::AsyncWriteExt;

use super::detach::DetachKeys;
use crate::body::JsonBody;
use crate::error::{ApiError, Handled, for_client};
use crate::fields::JsonFields;
use crate::query::{QueryFields, truth};
use crate::server::hijack::{FrameSource, Hijack, ProcessStreams, carry, frame};
use crate::{ApiState, schema};

/// Reads the terminal size as rows and columns. A size of zero counts as not given.
pub(crate) fn console_size(body: &mut JsonFields) -> Handled<Option<(u16, u16)>> {
    Ok(body.option::<(u16, u16)>("ConsoleSize")?.filter(|(rows, columns)| *rows > 0 && *columns > 0))
}

pub(crate) async fn create(State(app): State<ApiState>, Path(id): Path<String>, body: JsonBody) -> Handled {
    let mut body = body.fields(&schema::EXEC_CREATE)?;
    let config = ExecConfig {
        cmd: body.get("Cmd")?,
        env: body.get("Env")?,
        working_dir: body.get("WorkingDir")?,
        user: body.get("User")?,
        tty: body.get("Tty")?,
        attach_stdin: body.get("AttachStdin")?,
        attach_stdout: body.get("AttachStdout")?,
        attach_stderr: body.get("AttachStderr")?,
        privileged: body.get("Privileged")?,
        console_size: console_size(&mut body)?,
        detach_keys: body.get("DetachKeys")?,
    };
    DetachKeys::parse(&config.detach_keys)?;
    let exec = app.execs.create(&id, config).await?;
    Ok((StatusCode::CREATED, Json(json!({"Id": exec}))).into_response())
}

#[derive(Deserialize)]
pub(crate) struct StartQuery {
    /// An extension of Skep: ends the process when the client disconnects, as a terminal does, and ignores the detach keys.
    hangup: Option<String>,
}

/// Starts an exec. The settings of the exec determine whether it has a terminal, and the request determines whether the output
/// is framed.
pub(crate) async fn start(
    State(app): State<ApiState>,
    Path(id): Path<String>,
    QueryFields(query): QueryFields<StartQuery>,
    mut request: Request,
) -> Handled {
    let hangs_up = truth(query.hangup.as_ref());
    let hijack = Hijack::new(&mut request);
    let body = <JsonBody as axum::extract::FromRequest<ApiState>>::from_request(request, &app).await?;
    let mut body = body.fields(&schema::EXEC_START)?;
    let (detach, is_raw): (bool, bool) = (body.get("Detach")?, body.get("Tty")?);
    let size = console_size(&mut body)?;
    let info = app.execs.check(&id).await?;
    let detach_keys = DetachKeys::parse(&info.config.detach_keys)?;
    if detach {
        let mut stdio = app.execs.start(&id).await?;
        // The output is discarded, but it must be read so that the process does not block.
        tokio::spawn(async move { while stdio.output.recv().await.is_some() {} });
        return Ok(StatusCode::OK.into_response());
    }
    let (response, opening) = hijack.accept(is_raw);
    let client = ExecClient { is_raw, size, hangs_up, detach_keys };
    tokio::spawn(async move {
        if let Some(connection) = opening.await {
            run(&app, info, connection, client).await;
        }
    });
    Ok(response)
}

/// Options of the client that starts an exec.
struct ExecClient {
    is_raw: bool,
    size: Option<(u16, u16)>,
    hangs_up: bool,
    detach_keys: DetachKeys,
}

/// Starts an exec and carries its streams until it ends or the client leaves.
async fn run(app: &ApiState, info: ExecInfo, mut connection: Box<dyn AgentConnection>, client: ExecClient) {
    let ExecClient { is_raw, size, hangs_up, detach_keys } = client;
    // With a terminal, it is the shell of a user, who may leave a process behind on purpose.
    let starting = if hangs_up && !info.config.tty { app.execs.start_command(&info.id) } else { app.execs.start(&info.id) };
    let stdio = match starting.await {
        Ok(stdio) => stdio,
        Err(e) => {
            // The response has been sent, so the error goes into the stream, as in Docker. `inspect` returns the exit code.
            let text = format!("{}\r\n", for_client(&e.message));
            let _ = connection.write_all(&frame(FrameSource::Stdout, is_raw, text.as_bytes())).await;
            let _ = connection.shutdown().await;
            return;
        }
    };
    let tty = info.config.tty;
    if tty && let Some((height, width)) = size {
        // The process may have ended already.
        let _ = app.execs.resize(&info.id, height, width).await;
    }
    let detach_keys = (tty && !hangs_up).then_some(detach_keys);
    let session = ProcessStreams {
        stdio: Some(stdio),
        history: None,
        is_raw,
        has_input: info.config.attach_stdin,
        has_stdout: info.config.attach_stdout,
        has_stderr: info.config.attach_stderr,
        keeps_input_open: hangs_up,
        detach_keys,
    };
    if carry(connection, session).await {
        // Fails if the container was removed.
        let _ = app.execs.detached(&info.id).await;
    }
    if hangs_up {
        // Fails if the container was removed, and has no effect if the process has ended.
        let _ = app.execs.hang_up(&info.id).await;
    }
}

pub(crate) async fn resize(
    State(app): State<ApiState>,
    Path(id): Path<String>,
    QueryFields(query): QueryFields<ResizeQuery>,
) -> Handled {
    let (height, width) = query.size()?;
    app.execs.resize(&id, height, width).await?;
    Ok(StatusCode::OK.into_response())
}

pub(crate) async fn inspect(State(app): State<ApiState>, Path(id): Path<String>) -> Handled {
    let info = app.execs.get(&id).await?;
    let c = &info.config;
    let (entrypoint, arguments) = c.cmd.split_first().map_or(("", &[][..]), |(e, a)| (e.as_str(), a));
    Ok(Json(json!({
        "ID": info.id, "ContainerID": info.container, "Running": info.running, "ExitCode": info.exit_code, "Pid": info.pid,
        "OpenStdin": c.attach_stdin, "OpenStdout": c.attach_stdout, "OpenStderr": c.attach_stderr, "CanRemove": false,
        "DetachKeys": "",
        "ProcessConfig": {
            "tty": c.tty, "entrypoint": entrypoint, "arguments": arguments, "privileged": c.privileged, "user": c.user,
        },
    }))
    .into_response())
}

#[derive(Deserialize)]
pub(crate) struct ResizeQuery {
    h: Option<String>,
    w: Option<String>,
}

impl ResizeQuery {
    /// Returns the height and width. Errors have the text of Go's number parser.
    pub(crate) fn size(&self) -> Handled<(u16, u16)> {
        let parse = |name: &str, text: &Option<String>| -> Handled<u16> {
            let text = text.as_deref().unwrap_or_default();
            let invalid = |reason: &str| ApiError::invalid(format!("invalid resize {name} {text:?}: {reason}"));
            let number: i128 = text.parse().map_err(|_| invalid("invalid syntax"))?;
            // Docker accepts 32 bits, of which terminals have 16.
            let number = u32::try_from(number).map_err(|_| invalid("value out of range"))?;
            Ok(u16::try_from(number).unwrap_or(u16::MAX))
        };
        Ok((parse("height", &self.h)?, parse("width", &self.w)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn terminal_size_has_the_range_of_docker() {
        for (height, expected) in [
            ("24", Ok((24, 1))),
            ("4294967295", Ok((u16::MAX, 1))),
            ("4294967296", Err("invalid resize height \"4294967296\": value out of range")),
            ("-100", Err("invalid resize height \"-100\": value out of range")),
            ("", Err("invalid resize height \"\": invalid syntax")),
        ] {
            let size = ResizeQuery { h: Some(height.to_owned()), w: Some("1".to_owned()) }.size();
            assert_eq!(size.map_err(|e| e.0.message), expected.map_err(str::to_owned));
        }
    }
}
