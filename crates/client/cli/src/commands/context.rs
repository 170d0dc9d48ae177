//! The `context` commands: named daemon endpoints in the storage format of Docker's client. Only `create --swarm-host`
//! contacts a daemon.

mod swarm_host;

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::path::Path;

use serde_json::{Value, json};

use super::{FORMAT, INSPECT_FORMAT, inspect};
use crate::app::{App, Failure};
use crate::config::context::{self, DEFAULT};
use crate::config::pretty;
use crate::grammar::{Arity, Command, Matches};
use crate::output::list::List;
use crate::output::{natural, print, warn};
use crate::platform;

/// Maximum size of an exported context: three files of TLS material and some text.
const MAX_EXPORT: u64 = 64 << 20;

const CHANGE: &str = "
    --description string Description of the context
    --docker string Set the docker endpoint: host=tcp://HOST:PORT[,ca=FILE,cert=FILE,key=FILE,skip-tls-verify=true]";
const CREATE: &str = "
    --from string Create context from a named context
    --swarm-host bool Use the swarm socket of the current manager, through which containers run on all nodes";
const LS: &str = "-q --quiet bool Only show context names";
const RM: &str = "-f --force bool Force the removal of a context in use";

/// The command group.
pub(super) const GROUP: Command = Command::group(
    "context",
    "Manage contexts",
    &[
        Command::new("create", "[OPTIONS] CONTEXT", "Create a context", Arity::Exactly(1), &[CHANGE, CREATE], |a, m| {
            Box::pin(create(a, m))
        })
        .with_examples(&[
            "context create far --docker host=ssh://me@far.example",
            "context create far --docker host=tcp://far:2376,ca=ca.pem,cert=cert.pem,key=key.pem",
            "context create fleet --swarm-host",
        ]),
        Command::new(
            "export",
            "CONTEXT [FILE|-]",
            "Export a context to a tar archive FILE or a tar stream on STDOUT",
            Arity::Between(1, 2),
            &[],
            |a, m| Box::pin(export(a, m)),
        ),
        Command::new("import", "CONTEXT FILE|-", "Import a context from a tar file", Arity::Exactly(2), &[], |a, m| {
            Box::pin(import(a, m))
        }),
        Command::new(
            "inspect",
            "[OPTIONS] [CONTEXT] [CONTEXT...]",
            "Display detailed information on one or more contexts",
            Arity::Any,
            &[INSPECT_FORMAT],
            |a, m| Box::pin(inspect_contexts(a, m)),
        ),
        Command::new("ls", "[OPTIONS]", "List contexts", Arity::None, &[FORMAT, LS], |a, m| Box::pin(ls(a, m)))
            .alias(&["list"]),
        Command::new("rm", "CONTEXT [CONTEXT...]", "Remove one or more contexts", Arity::AtLeast(1), &[RM], |a, m| {
            Box::pin(rm(a, m))
        })
        .alias(&["remove"]),
        Command::new("show", "", "Print the name of the current context", Arity::None, &[], |a, m| Box::pin(show(a, m))),
        Command::new("update", "[OPTIONS] CONTEXT", "Update a context", Arity::Exactly(1), &[CHANGE], |a, m| {
            Box::pin(update(a, m))
        }),
        Command::new("use", "CONTEXT", "Set the current context", Arity::Exactly(1), &[], |a, m| Box::pin(use_context(a, m))),
    ],
);

/// Reads the metadata of a context. `docker` reports a missing one with Docker's text.
fn metadata(app: &App, name: &str) -> Result<Value, Failure> {
    if app.program != "docker"
        && let Some(text) = context::missing(&app.config, name)
    {
        return Err(Failure::new(text));
    }
    Ok(context::meta(&app.config, name)?)
}

/// Metadata and TLS files of a context.
type StoredContext = (Value, BTreeMap<String, Vec<u8>>);

fn load(app: &App, name: &str) -> Result<StoredContext, Failure> {
    if name == DEFAULT {
        let variable = std::env::var("DOCKER_HOST").ok().filter(|host| !host.is_empty());
        let host = if app.context == DEFAULT {
            app.unversioned().host()
        } else {
            app.at_engine(variable.as_deref())?.unversioned().host()
        };
        return Ok((context::new_meta(DEFAULT, "", &host, false), BTreeMap::new()));
    }
    Ok((metadata(app, name)?, context::tls_files(&app.config, name)?))
}

/// Applies the value of `--docker` to a context.
fn set_endpoint(app: &App, (meta, tls): &mut StoredContext, text: &str) -> Result<(), Failure> {
    let mut pairs = BTreeMap::new();
    for part in text.split(',').filter(|p| !p.is_empty()) {
        let (key, value) =
            part.split_once('=').ok_or_else(|| Failure::new(format!("invalid --docker value {part:?}: expected key=value")))?;
        if !["host", "ca", "cert", "key", "skip-tls-verify", "from"].contains(&key) {
            return Err(Failure::new(format!("unable to create docker endpoint config: unrecognized config key: {key}")));
        }
        pairs.insert(key, value);
    }
    if let Some(from) = pairs.get("from") {
        let (other, files) = load(app, from)?;
        meta["Endpoints"] = other["Endpoints"].clone();
        *tls = files;
        return Ok(());
    }
    let skip = pairs.get("skip-tls-verify").is_some_and(|v| matches!(*v, "1" | "t" | "true" | "True" | "TRUE"));
    let host = pairs.get("host").copied().unwrap_or_default();
    // Unlike `-H`, this option requires a URL scheme.
    if !host.is_empty() && !host.contains("://") {
        let what = "unable to create docker endpoint config: unable to apply docker endpoint options";
        return Err(Failure::new(format!("{what}: unable to parse docker host `{host}`")));
    }
    if !host.is_empty() {
        crate::client::DaemonAddress::parse(host, None).map_err(|e| {
            let what = "unable to create docker endpoint config: unable to apply docker endpoint options";
            Failure::new(format!("{what}: {e}"))
        })?;
    }
    meta["Endpoints"]["docker"] = json!({"Host": host, "SkipTLSVerify": skip});
    tls.clear();
    for name in ["ca", "cert", "key"] {
        if let Some(path) = pairs.get(name) {
            tls.insert(format!("{name}.pem"), context::read_tls(Path::new(path))?);
        }
    }
    Ok(())
}

async fn create(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let name = matches.arg(0);
    context::check_name(name)?;
    if context::meta(&app.config, name).is_ok() {
        return Err(Failure::new(format!("context {name:?} already exists")));
    }
    let mut context = load(app, matches.text("from").unwrap_or(&app.context))?;
    if !matches.given("from") && !matches.given("docker") && !matches.on("swarm-host") {
        return Err(Failure::new("docker endpoint configuration is required"));
    }
    if matches.on("swarm-host") {
        context.0["Endpoints"]["docker"]["Host"] = swarm_host::find(app, matches).await?.into();
    }
    context.0["Name"] = name.into();
    if !matches.given("from") {
        context.0["Metadata"] = json!({});
    }
    apply_flags(app, matches, &mut context)?;
    context::write(&app.config, &context.0, &context.1)?;
    print(&format!("{name}\n"))?;
    warn(&format!("Successfully created context {name:?}"));
    Ok(0)
}

fn apply_flags(app: &App, matches: &Matches, context: &mut StoredContext) -> Result<(), Failure> {
    if let Some(text) = matches.text("docker") {
        set_endpoint(app, context, text)?;
    }
    if let Some(text) = matches.text("description") {
        context.0["Metadata"]["Description"] = text.into();
    }
    Ok(())
}

async fn update(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let name = matches.arg(0);
    context::check_name(name)?;
    let mut context = load(app, name)?;
    apply_flags(app, matches, &mut context)?;
    context::write(&app.config, &context.0, &context.1)?;
    print(&format!("{name}\n"))?;
    warn(&format!("Successfully updated context {name:?}"));
    Ok(0)
}

/// Returns a context in the format of `context inspect`.
fn describe(app: &App, name: &str) -> Result<Value, Failure> {
    let (mut all, tls) = load(app, name)?;
    let (meta, tls_dir) = context::directories(&app.config, name);
    let files: Vec<&String> = tls.keys().collect();
    all["TLSMaterial"] = if files.is_empty() { json!({}) } else { json!({"docker": files}) };
    all["Storage"] = if name == DEFAULT {
        json!({"MetadataPath": "<IN MEMORY>", "TLSPath": "<IN MEMORY>"})
    } else {
        json!({"MetadataPath": meta, "TLSPath": tls_dir})
    };
    Ok(all)
}

async fn inspect_contexts(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let own = [app.context.clone()];
    let names = if matches.args().is_empty() { &own[..] } else { matches.args() };
    let order = ["Name", "Metadata", "Endpoints", "TLSMaterial", "Storage"];
    let text = |name: &str| {
        let all = describe(app, name)?;
        let fields: Vec<String> = order.iter().map(|k| format!("\"{k}\":{}", all[k])).collect();
        Ok::<_, Failure>(format!("{{{}}}", fields.join(",")))
    };
    inspect::show(names, matches.text("format"), async |name: &str| text(name)).await
}

async fn ls(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let mut names = context::names(&app.config)?;
    names.push(DEFAULT.to_owned());
    names.sort_by(|a, b| natural::compare(a, b));
    let quiet = matches.on("quiet");
    let mut rows = Vec::new();
    for name in names {
        let current = name == app.context;
        let (meta, _) = load(app, &name)?;
        let about = match name.as_str() {
            DEFAULT => "Current DOCKER_HOST based configuration",
            _ => meta["Metadata"]["Description"].as_str().unwrap_or_default(),
        };
        rows.push(json!({
            "Name": name, "Current": current, "Description": about, "Error": "",
            "DockerEndpoint": meta["Endpoints"]["docker"]["Host"],
        }));
    }
    let list = List {
        table: "{{.Name}}{{if .Current}} *{{end}}\t{{.Description}}\t{{.DockerEndpoint}}\t{{.Error}}",
        quiet: "{{.Name}}",
        columns: &[
            ("Name", "NAME"),
            ("Description", "DESCRIPTION"),
            ("DockerEndpoint", "DOCKER ENDPOINT"),
            ("Error", "ERROR"),
            ("Current", ""),
        ],
        rows,
    };
    list.show(matches.text_or_empty("format"), quiet)?;
    if std::env::var_os("DOCKER_HOST").is_some_and(|h| !h.is_empty()) && !quiet {
        warn(
            "Warning: DOCKER_HOST environment variable overrides the active context. To use a context, either set the global \
             --context flag, or unset DOCKER_HOST environment variable.",
        );
    }
    Ok(0)
}

async fn rm(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let mut failed = Vec::new();
    for name in matches.args() {
        let done = || -> Result<(), Failure> {
            if name == DEFAULT {
                return Err(Failure::new("context \"default\" cannot be removed"));
            }
            context::meta(&app.config, name).map_err(|_| Failure::new(format!("context {name:?} does not exist")))?;
            let used = app.config.text("currentContext") == Some(name);
            if used && !matches.on("force") {
                return Err(Failure::new(format!("context {name:?} is in use, set -f flag to force remove")));
            }
            if used {
                context::select(&app.config, DEFAULT)?;
            }
            Ok(context::remove(&app.config, name)?)
        };
        match done() {
            Ok(()) => print(&format!("{name}\n"))?,
            Err(e) => failed.push(e),
        }
    }
    Failure::all(failed)
}

async fn show(app: &App, _: &Matches) -> Result<u8, Failure> {
    print(&format!("{}\n", app.context))?;
    Ok(0)
}

async fn use_context(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let name = matches.arg(0);
    if name != DEFAULT {
        let _ = metadata(app, name)?;
    }
    context::select(&app.config, name)?;
    print(&format!("{name}\n"))?;
    warn(&format!("Current context is now {name:?}"));
    if name != DEFAULT && std::env::var_os("DOCKER_HOST").is_some_and(|h| !h.is_empty()) {
        warn(&format!(
            "Warning: DOCKER_HOST environment variable overrides the active context. To use {name:?}, either set the global \
             --context flag, or unset DOCKER_HOST environment variable."
        ));
    }
    Ok(0)
}

/// Packs a context into a tar archive: `meta.json` and the TLS files in `tls/docker/`.
fn pack((meta, tls): &StoredContext) -> std::io::Result<Vec<u8>> {
    let mut archive = tar::Builder::new(Vec::new());
    let mut add = |path: &str, bytes: &[u8]| {
        let mut header = tar::Header::new_gnu();
        header.set_size(bytes.len() as u64);
        header.set_mode(if path == "meta.json" { 0o644 } else { 0o600 });
        archive.append_data(&mut header, path, bytes)
    };
    add("meta.json", &pretty(meta))?;
    for (file, bytes) in tls {
        add(&format!("tls/docker/{file}"), bytes)?;
    }
    archive.into_inner()
}

/// Reads an archive from [`pack`] or from Docker's client.
fn unpack(bytes: impl Read) -> Result<StoredContext, Failure> {
    let fail = |e: std::io::Error| Failure::new(format!("read the context archive: {e}"));
    let (mut meta, mut tls) = (Value::Null, BTreeMap::new());
    for entry in tar::Archive::new(bytes.take(MAX_EXPORT)).entries().map_err(fail)? {
        let mut entry = entry.map_err(fail)?;
        let path = entry.path().map_err(fail)?.display().to_string();
        if !entry.header().entry_type().is_file() {
            continue;
        }
        let mut content = Vec::new();
        entry.read_to_end(&mut content).map_err(fail)?;
        if path == "meta.json" {
            meta = serde_json::from_slice(&content)
                .map_err(|e| Failure::new(format!("read meta.json of the context archive: {e}")))?;
        } else if let Some(file) = path.strip_prefix("tls/docker/").filter(|f| context::TLS_FILES.contains(f)) {
            tls.insert(file.to_owned(), content);
        } else {
            return Err(Failure::new(format!("unexpected file in the context archive: {path}")));
        }
    }
    if meta["Endpoints"]["docker"]["Host"].is_string() {
        return Ok((meta, tls));
    }
    Err(Failure::new("the context archive does not contain a meta.json with a daemon address"))
}

async fn export(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let name = matches.arg(0);
    let bytes = pack(&load(app, name)?).map_err(|e| Failure::new(format!("pack context {name:?}: {e}")))?;
    let file = if matches.arg(1).is_empty() { format!("{name}.dockercontext") } else { matches.arg(1).to_owned() };
    if file == "-" {
        if crate::output::on_terminal() {
            return Err(Failure::new("cowardly refusing to export to a terminal, specify a file path"));
        }
        crate::output::print_bytes(&bytes)?;
        return Ok(0);
    }
    // The archive contains private keys: only the owner may read it. Existing files are not overwritten.
    let written = platform::private_file().open(&file).and_then(|mut out| out.write_all(&bytes));
    written.map_err(|e| Failure::new(format!("write {file}: {e}")))?;
    warn(&format!("Written file {file:?}"));
    Ok(0)
}

async fn import(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let (name, file) = (matches.arg(0), matches.arg(1));
    context::check_name(name)?;
    if context::meta(&app.config, name).is_ok() {
        return Err(Failure::new(format!("context {name:?} already exists")));
    }
    let (mut meta, tls) = if file == "-" {
        unpack(std::io::stdin().lock())?
    } else {
        unpack(std::fs::File::open(file).map_err(|e| Failure::new(format!("open {file}: {e}")))?)?
    };
    meta["Name"] = name.into();
    context::write(&app.config, &meta, &tls)?;
    print(&format!("{name}\n"))?;
    warn(&format!("Successfully imported context {name:?}"));
    Ok(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::DaemonAddress;
    use crate::commands::tests::read;
    use crate::config::ClientConfig;

    fn app(dir: &Path) -> App {
        let config = ClientConfig::load(dir.to_owned()).0;
        App::new("skep", config, DaemonAddress::parse("unix:///run/x.sock", None).unwrap())
    }

    fn run<'a>(work: impl std::future::Future<Output = Result<u8, Failure>> + 'a) -> Result<u8, String> {
        tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(work).map_err(|e| e.message)
    }

    #[test]
    fn context_is_created_used_exported_imported_and_removed() {
        let dir = tempfile::tempdir().unwrap();
        let ca = dir.path().join("ca");
        std::fs::write(&ca, "a CA").unwrap();
        let line = format!("context create --description away --docker host=tcp://far:2376,ca={} far", ca.display());
        assert_eq!(run(create(&app(dir.path()), &read(&line))), Ok(0));
        assert_eq!(run(create(&app(dir.path()), &read(&line))), Err("context \"far\" already exists".to_owned()));
        assert!(
            run(create(&app(dir.path()), &read("context create x --docker host=tcp://x"))).unwrap_err().contains("invalid")
        );
        assert!(run(create(&app(dir.path()), &read("context create xy --docker port=1"))).unwrap_err().contains("port"));
        let other = read("context create near --from far --docker host=unix:///run/n.sock");
        assert_eq!(run(create(&app(dir.path()), &other)), Ok(0));
        assert_eq!(load(&app(dir.path()), "near").unwrap().0["Metadata"]["Description"], "away");

        assert_eq!(run(use_context(&app(dir.path()), &read("context use far"))), Ok(0));
        assert_eq!(app(dir.path()).config.text("currentContext"), Some("far"));
        assert!(run(use_context(&app(dir.path()), &read("context use nowhere"))).unwrap_err().contains("does not exist"));

        let file = dir.path().join("far.dockercontext").display().to_string();
        assert_eq!(run(export(&app(dir.path()), &read(&format!("context export far {file}")))), Ok(0));
        assert!(run(export(&app(dir.path()), &read(&format!("context export far {file}")))).unwrap_err().contains("exists"));
        assert_eq!(run(import(&app(dir.path()), &read(&format!("context import copy {file}")))), Ok(0));
        let (far, copy) = (load(&app(dir.path()), "far").unwrap(), load(&app(dir.path()), "copy").unwrap());
        assert_eq!((&copy.0["Endpoints"], &copy.0["Name"], copy.1), (&far.0["Endpoints"], &json!("copy"), far.1));
        std::fs::write(&file, "no archive").unwrap();
        assert!(run(import(&app(dir.path()), &read(&format!("context import bad {file}")))).is_err());

        assert!(run(rm(&app(dir.path()), &read("context rm far"))).unwrap_err().contains("is in use"));
        assert_eq!(run(rm(&app(dir.path()), &read("context rm -f far copy"))), Ok(0));
        assert_eq!(app(dir.path()).config.text("currentContext"), None);
        assert_eq!(context::names(&app(dir.path()).config).unwrap(), ["near"]);
    }
}
