//! Container commands that need one request for each container: `stop`, `kill`, `restart`, `rm`, `wait`, `pause`,
//! `rename` and others.

use serde_json::Value;
use skep_units::text::printable;

use super::output::copy;
use crate::app::{App, Failure};
use crate::client::{escape, query};
use crate::commands::each::{each, each_with_output};
use crate::commands::inspect::show;
use crate::commands::prune::PruneKind;
use crate::commands::system::timestamp;
use crate::grammar::Matches;
use crate::output::{print, table};

pub(super) async fn stop(app: &App, matches: &Matches) -> Result<u8, Failure> {
    stop_or_restart(app, matches, "stop").await
}

pub(super) async fn restart(app: &App, matches: &Matches) -> Result<u8, Failure> {
    stop_or_restart(app, matches, "restart").await
}

async fn stop_or_restart(app: &App, matches: &Matches, what: &str) -> Result<u8, Failure> {
    let signal = matches.text_or_empty("signal");
    let time = matches.text_or_empty("timeout");
    each(app, matches.args(), "POST", None, |name| {
        query(&format!("/containers/{name}/{what}"), &[("signal", signal), ("t", time)])
    })
    .await
}

pub(super) async fn kill(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let signal = matches.text_or_empty("signal");
    each(app, matches.args(), "POST", None, |name| query(&format!("/containers/{name}/kill"), &[("signal", signal)])).await
}

pub(super) async fn rm(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let flag = |name: &str| if matches.on(name) { "1" } else { "" };
    let (force, volumes, link) = (flag("force"), flag("volumes"), flag("link"));
    each(app, matches.args(), "DELETE", None, |name| {
        query(&format!("/containers/{name}"), &[("force", force), ("v", volumes), ("link", link)])
    })
    .await
}

pub(super) async fn pause(app: &App, matches: &Matches) -> Result<u8, Failure> {
    each(app, matches.args(), "POST", None, |name| format!("/containers/{name}/pause")).await
}

pub(super) async fn unpause(app: &App, matches: &Matches) -> Result<u8, Failure> {
    each(app, matches.args(), "POST", None, |name| format!("/containers/{name}/unpause")).await
}

pub(super) async fn rename(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let path = query(&format!("/containers/{}/rename", escape(matches.arg(0))), &[("name", matches.arg(1))]);
    app.client().await?.call("POST", &path, None).await?;
    Ok(0)
}

pub(super) async fn wait(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let path = |name: &str| format!("/containers/{}/wait", escape(name));
    let code = |_: &str, done: &Value| format!("{}\n", done["StatusCode"].as_i64().unwrap_or(0));
    each_with_output(app, matches.args(), "POST", None, path, code).await
}

pub(super) async fn logs(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let client = app.client().await?;
    let found = client.call("GET", &format!("/containers/{}/json", escape(matches.arg(0))), None).await?;
    let yes = |name: &str| if matches.on(name) { "1" } else { "" };
    let (since, until) =
        (timestamp("since", matches.text_or_empty("since"))?, timestamp("until", matches.text_or_empty("until"))?);
    let path = query(
        &format!("/containers/{}/logs", found["Id"].as_str().unwrap_or_default()),
        &[
            ("stdout", "1"),
            ("stderr", "1"),
            ("follow", yes("follow")),
            ("timestamps", yes("timestamps")),
            ("details", yes("details")),
            ("since", &since),
            ("until", &until),
            ("tail", matches.text("tail").unwrap_or("all")),
        ],
    );
    let stream = client.open("GET", &path, &[]).await?;
    tokio::select! {
        done = copy(stream, found["Config"]["Tty"] == true) => done,
        _ = tokio::signal::ctrl_c() => Err(Failure::quiet(130)),
    }
}

pub(super) async fn inspect(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let client = app.client().await?;
    let sized = if matches.on("size") { "1" } else { "" };
    let fetch =
        async |name: &str| Ok(client.text(&query(&format!("/containers/{}/json", escape(name)), &[("size", sized)])).await?);
    show(matches.args(), matches.text("format"), fetch).await
}

/// Runs `port`, which shows the port mappings of a container.
pub(super) async fn port(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let client = app.client().await?;
    let found = client.call("GET", &format!("/containers/{}/json", escape(matches.arg(0))), None).await?;
    let requested = matches.args().get(1).map(|p| if p.contains('/') { p.clone() } else { format!("{p}/tcp") });
    let mut lines = Vec::new();
    for (inside, bindings) in found["NetworkSettings"]["Ports"].as_object().into_iter().flatten() {
        for b in bindings.as_array().into_iter().flatten() {
            let text = |k: &str| b[k].as_str().unwrap_or_default();
            let ip = if text("HostIp").contains(':') { format!("[{}]", text("HostIp")) } else { text("HostIp").to_owned() };
            match &requested {
                Some(requested) if requested == inside => lines.push(format!("{ip}:{}", text("HostPort"))),
                Some(_) => {}
                None => lines.push(format!("{inside} -> {ip}:{}", text("HostPort"))),
            }
        }
    }
    if let (Some(requested), true) = (&requested, lines.is_empty()) {
        return Err(Failure::new(format!("no public port '{requested}' published for {}", matches.arg(0))));
    }
    print(&lines.iter().map(|l| format!("{l}\n")).collect::<String>())?;
    Ok(0)
}

pub(crate) async fn top(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let args = matches.args()[1..].join(" ");
    let found = app
        .client()
        .await?
        .call("GET", &query(&format!("/containers/{}/top", escape(matches.arg(0))), &[("ps_args", &args)]), None)
        .await?;
    let row = |r: &Value| {
        r.as_array().into_iter().flatten().filter_map(Value::as_str).map(printable).collect::<Vec<_>>().join("\t") + "\n"
    };
    let mut out = row(&found["Titles"]);
    out += &found["Processes"].as_array().into_iter().flatten().map(row).collect::<String>();
    print(&table::columns(&out))?;
    Ok(0)
}

/// Runs `diff`, which prints a letter and a path for each change.
pub(super) async fn diff(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let found = app.client().await?.call("GET", &format!("/containers/{}/changes", escape(matches.arg(0))), None).await?;
    let line = |c: &Value| {
        let kind = match c["Kind"].as_u64() {
            Some(1) => "A",
            Some(2) => "D",
            _ => "C",
        };
        format!("{kind} {}\n", c["Path"].as_str().unwrap_or_default())
    };
    print(&found.as_array().into_iter().flatten().map(line).collect::<String>())?;
    Ok(0)
}

pub(super) async fn export(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let file = matches.text("output").filter(|o| !o.is_empty());
    if file.is_none() && crate::output::on_terminal() {
        return Err(Failure::new("cowardly refusing to save to a terminal. Use the -o flag or redirect"));
    }
    let stream = app.client().await?.open("GET", &format!("/containers/{}/export", escape(matches.arg(0))), &[]).await?;
    super::copy::save(stream, file).await
}

pub(super) async fn commit(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let (repo, tag) = crate::commands::image::pull::split(matches.arg(1));
    let pause = if matches.switch("pause") == Some(false) { "0" } else { "1" };
    let mut path = query(
        "/commit",
        &[
            ("container", matches.arg(0)),
            ("repo", repo),
            ("tag", tag),
            ("author", matches.text_or_empty("author")),
            ("comment", matches.text_or_empty("message")),
            ("pause", pause),
        ],
    );
    for change in matches.list("change") {
        path += &format!("&changes={}", escape(change));
    }
    let made = app.client().await?.call("POST", &path, None).await?;
    print(&format!("{}\n", made["Id"].as_str().unwrap_or_default()))?;
    Ok(0)
}

pub(super) async fn prune(app: &App, matches: &Matches) -> Result<u8, Failure> {
    PruneKind::Containers.command(app, matches, "all stopped containers", &[]).await
}
