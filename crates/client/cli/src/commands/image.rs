//! The `image` commands and their top-level forms: `images`, `pull`, `rmi` and others.

mod export;
mod ls;
pub mod manifest;
pub mod pull;
pub(super) mod send;
mod show;
mod swarm;

use std::io::IsTerminal;

use serde_json::{Value, json};

use super::container::FILTER_LONG;
use super::each::each_with_output;
use super::inspect;
use super::prune::PruneKind;
use super::{FILTER, FORMAT, INSPECT_FORMAT};
use crate::app::{App, Failure};
use crate::client::query;
use crate::grammar::{Arity, Command, Matches};
use crate::options::filters;
use crate::output::human::{cause, ellipsis};
use crate::output::list::List;
use crate::output::print;

const LS: &str = "
    -a --all bool Show all images (default hides intermediate images)
    --digests bool Show digests
    --no-trunc bool Don't truncate output
    -q --quiet bool Only show image IDs
    --swarm bool List the images of all nodes with their sources and copies";
const PULL: &str = "
    -a --all-tags bool Download all tagged images in the repository
    --disable-content-trust bool Skip image verification (no effect in Skep)
    --platform string Set platform if server is multi-platform capable
    -q --quiet bool Suppress verbose output";
const LOAD: &str = "
    -i --input string Read from tar archive file, instead of STDIN
    --platform string* Load only the given platform variant
    -q --quiet bool Suppress the load output";
const IMPORT: &str = "
    -c --change list* Apply Dockerfile instruction to the created image
    -m --message string Set commit message for imported image
    --platform string Set platform if server is multi-platform capable";
const RM: &str = "
    -f --force bool Force removal of the image
    --no-prune bool Do not delete untagged parents
    --platform string* Remove only the given platform variant";
const HISTORY: &str = "
    -H --human bool Print sizes and dates in human readable format (default true)
    --no-trunc bool Don't truncate output
    -q --quiet bool Only show image IDs";
const SAVE: &str = "
    -o --output string Write to a file, instead of STDOUT
    --platform string* Save only the given platform variant";
const SEARCH: &str = "
    --limit int Max number of search results
    --no-trunc bool Don't truncate output";
const PRUNE: &str = "
    -a --all bool Remove all unused images, not just dangling ones
    -f --force bool Do not prompt for confirmation";

/// `images`.
pub const LS_CMD: Command =
    Command::new("ls", "[OPTIONS] [REPOSITORY[:TAG]]", "List images", Arity::AtMost(1), &[FILTER, FORMAT, LS], |a, m| {
        Box::pin(ls::ls(a, m))
    })
    .alias(&["list"]);
/// `pull`.
pub const PULL_CMD: Command = Command::new(
    "pull",
    "[OPTIONS] NAME[:TAG|@DIGEST]",
    "Download an image from a registry",
    Arity::Exactly(1),
    &[PULL],
    |a, m| Box::pin(pull::pull_command(a, m)),
);
/// `push`.
pub const PUSH: Command =
    Command::new("push", "[OPTIONS] NAME[:TAG]", "Upload an image to a registry", Arity::Exactly(1), &[PULL], |a, m| {
        Box::pin(pull::push(a, m))
    });
/// `load`.
pub const LOAD_CMD: Command =
    Command::new("load", "[OPTIONS]", "Load an image from a tar archive or STDIN", Arity::None, &[LOAD], |a, m| {
        Box::pin(load(a, m))
    })
    .with_examples(&["load -i web.tar", "load < web.tar"]);
/// `import`.
pub const IMPORT_CMD: Command = Command::new(
    "import",
    "[OPTIONS] file|URL|- [REPOSITORY[:TAG]]",
    "Import the contents from a tarball to create a filesystem image",
    Arity::Between(1, 2),
    &[IMPORT],
    |a, m| Box::pin(import(a, m)),
);
/// `tag`.
pub const TAG: Command = Command::new(
    "tag",
    "SOURCE_IMAGE[:TAG] TARGET_IMAGE[:TAG]",
    "Create a tag TARGET_IMAGE that refers to SOURCE_IMAGE",
    Arity::Exactly(2),
    &[],
    |a, m| Box::pin(tag(a, m)),
);
/// `rmi`.
pub const RM_CMD: Command =
    Command::new("rm", "[OPTIONS] IMAGE [IMAGE...]", "Remove one or more images", Arity::AtLeast(1), &[RM], |a, m| {
        Box::pin(rm(a, m))
    })
    .alias(&["remove"]);
/// `history`.
pub const HISTORY_CMD: Command = Command::new(
    "history",
    "[OPTIONS] IMAGE",
    "Show the history of an image",
    Arity::Exactly(1),
    &[FORMAT, HISTORY],
    |a, m| Box::pin(ls::history(a, m)),
);

/// `save`.
pub const SAVE_CMD: Command = Command::new(
    "save",
    "[OPTIONS] IMAGE [IMAGE...]",
    "Save one or more images to a tar archive (streamed to STDOUT by default)",
    Arity::AtLeast(1),
    &[SAVE],
    |a, m| Box::pin(save(a, m)),
)
.with_examples(&["save -o web.tar web:1 web:2", "save web | gzip > web.tar.gz"]);
/// `search`.
pub const SEARCH_CMD: Command = Command::new(
    "search",
    "[OPTIONS] TERM",
    "Search Docker Hub for images",
    Arity::Exactly(1),
    &[FILTER, FORMAT, SEARCH],
    |a, m| Box::pin(search(a, m)),
);

/// The command group.
pub const GROUP: Command = Command::group(
    "image",
    "Manage images",
    &[
        LS_CMD,
        super::build::BUILD,
        PULL_CMD,
        Command::new(
            "fetch",
            "NAME[:TAG]",
            "Get an image that no registry has from another node of the swarm",
            Arity::Exactly(1),
            &[],
            |a, m| Box::pin(swarm::fetch(a, m)),
        )
        .with_examples(&["image fetch api:1"]),
        Command::new(
            "send",
            "[OPTIONS] NAME[:TAG]",
            "Send an image from the engine on this computer to the swarm, without a registry",
            Arity::Exactly(1),
            &["--from string Address of the engine with the image (default: Skep or Docker on this computer)"],
            |a, m| Box::pin(send::command(a, m)),
        )
        .with_examples(&["image send api:1", "image send --from unix:///run/user/1000/docker.sock api:1"]),
        PUSH,
        LOAD_CMD,
        IMPORT_CMD,
        TAG,
        RM_CMD,
        HISTORY_CMD,
        SAVE_CMD,
        Command::new(
            "inspect",
            "[OPTIONS] IMAGE [IMAGE...]",
            "Display detailed information on one or more images",
            Arity::AtLeast(1),
            &[INSPECT_FORMAT],
            |a, m| Box::pin(inspect_images(a, m)),
        ),
        Command::new("prune", "[OPTIONS]", "Remove unused images", Arity::None, &[FILTER_LONG, PRUNE], |a, m| {
            Box::pin(prune(a, m))
        }),
    ],
);

/// Returns the platforms of `--platform`, which can be repeated and can contain lists, as values of a query parameter.
fn platforms<'a>(matches: &'a Matches, parameter: &'a str) -> Vec<(&'a str, &'a str)> {
    let all = matches.list("platform").iter().flat_map(|list| list.split(','));
    all.filter(|platform| !platform.is_empty()).map(|platform| (parameter, platform)).collect()
}

async fn load(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let quiet = matches.on("quiet") || !crate::output::on_terminal();
    let parameters = [vec![("quiet", if quiet { "1" } else { "0" })], platforms(matches, "platform")].concat();
    let path = query("/images/load", &parameters);
    let client = app.client().await?;
    let stream = match matches.text("input").filter(|i| *i != "-") {
        Some(file) => {
            let opened = tokio::fs::File::open(file).await.map_err(|e| Failure::new(format!("open {file}: {}", cause(&e))))?;
            client.send_from(&path, opened).await?
        }
        None if std::io::stdin().is_terminal() => {
            return Err(Failure::new("requested load from stdin, but stdin is empty"));
        }
        None => client.send_from(&path, tokio::io::stdin()).await?,
    };
    show::show(stream, false, false).await?;
    Ok(0)
}

async fn import(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let source = matches.arg(0);
    let client = app.client().await?;
    let (repo, tag) = pull::split(matches.arg(1));
    let remote = source.starts_with("http://") || source.starts_with("https://");
    let mut path = query(
        "/images/create",
        &[
            ("fromSrc", if remote { source } else { "-" }),
            ("repo", repo),
            ("tag", tag),
            ("message", matches.text_or_empty("message")),
            ("platform", matches.text_or_empty("platform")),
        ],
    );
    for change in matches.list("change") {
        path += &format!("&changes={}", crate::client::escape(change));
    }
    let mut stream = if remote {
        client.open("POST", &path, &[]).await?
    } else if source == "-" {
        client.send_from(&path, tokio::io::stdin()).await?
    } else {
        let opened = tokio::fs::File::open(source).await.map_err(|e| Failure::new(format!("open {source}: {}", cause(&e))))?;
        client.send_from(&path, opened).await?
    };
    while let Some(message) = stream.json().await? {
        if let Some(text) = message["error"].as_str() {
            return Err(Failure::new(text));
        }
        print(&format!("{}\n", message["status"].as_str().unwrap_or_default()))?;
    }
    Ok(0)
}

async fn tag(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let (repo, tag) = pull::split(matches.arg(1));
    let path = query(&format!("/images/{}/tag", pull::path(matches.arg(0))), &[("repo", repo), ("tag", tag)]);
    app.client().await?.call("POST", &path, None).await?;
    Ok(0)
}

async fn rm(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let flag = |name: &str| if matches.on(name) { "1" } else { "" };
    let (force, no_prune) = (flag("force"), flag("no-prune"));
    let parameters = [vec![("force", force), ("noprune", no_prune)], platforms(matches, "platforms")].concat();
    let path = |name: &str| query(&format!("/images/{}", pull::path(name)), &parameters);
    each_with_output(app, matches.args(), "DELETE", None, path, |_, done| removed(done)).await
}

/// Formats the response to the removal of images as `Untagged:` and `Deleted:` lines.
pub(super) fn removed(done: &Value) -> String {
    let one = |d: &Value| match (d["Untagged"].as_str(), d["Deleted"].as_str()) {
        (Some(name), _) if !name.is_empty() => format!("Untagged: {name}\n"),
        (_, Some(id)) => format!("Deleted: {id}\n"),
        _ => String::new(),
    };
    done.as_array().into_iter().flatten().map(one).collect()
}

async fn inspect_images(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let client = app.client().await?;
    let fetch = async |name: &str| Ok(client.text(&format!("/images/{}/json", pull::path(name))).await?);
    inspect::show(matches.args(), matches.text("format"), fetch).await
}

async fn prune(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let what =
        if matches.on("all") { "all images without at least one container associated to them" } else { "all dangling images" };
    PruneKind::Images.command(app, matches, what, &[format!("dangling={}", !matches.on("all"))]).await
}

/// Runs `save`: writes images as one archive to a file or to standard output.
async fn save(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let file = matches.text("output").filter(|o| !o.is_empty());
    if file.is_none() && crate::output::on_terminal() {
        return Err(Failure::new("cowardly refusing to save to a terminal. Use the -o flag or redirect"));
    }
    let names: Vec<(&str, &str)> = matches.args().iter().map(|n| ("names", n.as_str())).collect();
    let path = query("/images/get", &[names, platforms(matches, "platform")].concat());
    let stream = app.client().await?.open("GET", &path, &[]).await?;
    super::container::copy::save(stream, file).await
}

/// Runs `search`. The daemon performs the search.
async fn search(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let limit = matches.text_or_empty("limit");
    let pairs = [("term", matches.arg(0)), ("limit", limit), ("filters", &filters(matches.list("filter"))?)];
    let found = app.client().await?.call("GET", &query("/images/search", &pairs), None).await?;
    let yes = |v: &Value| if *v == true { "[OK]" } else { "" };
    let row = |r: &Value| {
        let about = r["description"].as_str().unwrap_or_default().replace(['\r', '\n'], " ");
        let about = if matches.on("no-trunc") { about } else { ellipsis(&about, 45) };
        json!({
            "Name": r["name"], "Description": about, "StarCount": r["star_count"].to_string(),
            "IsOfficial": yes(&r["is_official"]), "IsAutomated": yes(&r["is_automated"]),
        })
    };
    let list = List {
        table: "{{.Name}}\t{{.Description}}\t{{.StarCount}}\t{{.IsOfficial}}",
        quiet: "{{.Name}}",
        columns: &[("Name", "NAME"), ("Description", "DESCRIPTION"), ("StarCount", "STARS"), ("IsOfficial", "OFFICIAL")],
        rows: found.as_array().into_iter().flatten().map(row).collect(),
    };
    list.show(matches.text_or_empty("format"), false)?;
    Ok(0)
}
