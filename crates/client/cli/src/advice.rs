//! Completes the errors of `skep`: adds a next step and suggestions for misspelt names, and replaces texts of Go's libraries
//! with plain words. `docker` prints the errors unchanged, because scripts match on them.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::Value;

use crate::app::{App, Failure};
use crate::grammar::{find, suggest};

/// Time limit for looking up names. The command has failed already, and its error must not wait for a slow daemon.
const LOOK_UP_LIMIT: Duration = Duration::from_secs(2);
/// Number of missing names to look up in one error, and number of suggestions for each.
const MAX_NAMES: usize = 3;

/// Parts of error texts, each with a remedy.
pub const NEXT_STEPS: [(&str, &str); 15] = [
    (
        "name conflicts with an existing object: service",
        "To change the existing service, use `skep service update`. To replace it, remove it first: `skep service rm`",
    ),
    ("already exists", "Choose another name, or remove the existing object first"),
    ("is already in use by service", "Choose another published port. `skep service ls` shows those of all services"),
    ("attempting to demote the last manager", "Promote another node first: `skep node promote NODE`"),
    (
        "is not down and can't be removed",
        "Run `skep swarm leave` on it first. `skep host rm` does this over SSH, and also uninstalls Skep there",
    ),
    (
        "must be valid as a DNS name component",
        "Use letters, digits, hyphens and underscores. The first and last character must be a letter or digit",
    ),
    ("invalid MountType", "The types are volume, bind, tmpfs and image"),
    ("is not a valid repository/tag", "An image has a name like nginx:1.27 or registry.example.com/team/app:1.0"),
    ("must be lowercase", "An image has a name like nginx:1.27 or registry.example.com/team/app:1.0"),
    ("invalid reference format", "An image has a name like nginx:1.27 or registry.example.com/team/app:1.0"),
    (
        "could not find an available IP",
        "The subnet of the network is too small. Create the network with a larger one: `skep network create --subnet 10.20.0.0/16`, or \
         in a stack file: networks.NAME.ipam.config",
    ),
    (
        "does not have a leader",
        "`skep swarm status` shows the managers. If the others are lost for good, use `skep swarm init --force-new-cluster`",
    ),
    (
        "/_ping on ssh://",
        "If this host is lost, use another manager: `skep context update NAME --docker host=ssh://USER@MANAGER`",
    ),
    ("no space left on device", "`skep system df` shows what takes the space, and `skep system prune` removes unused data"),
    ("is in use by service", "Remove the service first, or update it so that it does not need this object"),
];

/// Returns the next step for an error, unless the error already names a command of `skep` or `docker`.
fn next_step(message: &str) -> Option<&'static str> {
    let lower = message.to_lowercase();
    if lower.contains("`skep ") || lower.contains("'skep ") || lower.contains("\"skep ") || lower.contains("'docker ") {
        return None;
    }
    NEXT_STEPS.iter().find(|(part, _)| lower.contains(&part.to_lowercase())).map(|(_, step)| *step)
}

/// Error texts of Go's `strconv` with their meanings.
const NUMBERS: [(&str, &str); 4] = [
    ("strconv.ParseBool: parsing ", "must be true or false"),
    ("strconv.ParseUint: parsing ", "must be a whole number, 0 or more"),
    ("strconv.ParseInt: parsing ", "must be a whole number"),
    ("strconv.ParseFloat: parsing ", "must be a number"),
];

/// Replaces error texts of Go's libraries, such as `strconv.ParseUint: parsing "x": invalid syntax`.
fn plain(message: &str) -> String {
    for (start, meaning) in NUMBERS {
        let Some((before, rest)) = message.split_once(start) else { continue };
        for (end, meaning) in [(": invalid syntax", meaning), (": value out of range", "the number is too large")] {
            if let Some((_, after)) = rest.split_once(end) {
                return format!("{before}{meaning}{}", plain(after));
            }
        }
    }
    message.to_owned()
}

/// Commands for containers that services do in another way: the command, and that for services before and after the name.
const INSTEAD: [(&str, &str, &str); 3] =
    [("stop", "service scale", "=0"), ("kill", "service scale", "=0"), ("restart", "service update --force", "")];

/// A kind of named objects: its name in error texts, the call that lists all objects, and the field that contains their names.
#[derive(Debug, PartialEq, Eq)]
struct ObjectKind {
    word: &'static str,
    list: &'static str,
    names: &'static [&'static str],
}

static KINDS: [ObjectKind; 9] = [
    ObjectKind { word: "service", list: "/services", names: &["/Spec/Name"] },
    ObjectKind { word: "node", list: "/nodes", names: &["/Spec/Name", "/Description/Hostname"] },
    ObjectKind { word: "secret", list: "/secrets", names: &["/Spec/Name"] },
    ObjectKind { word: "config", list: "/configs", names: &["/Spec/Name"] },
    ObjectKind { word: "network", list: "/networks", names: &["/Name"] },
    ObjectKind { word: "volume", list: "/volumes", names: &["/Name"] },
    ObjectKind { word: "container", list: "/containers/json?all=1", names: &["/Names/0"] },
    ObjectKind { word: "stack", list: "/services", names: &["/Spec/Labels/com.docker.stack.namespace"] },
    // Any of the others.
    ObjectKind { word: "object", list: "", names: &[] },
];

/// Returns the object that an error reports as missing.
fn missing(line: &str) -> Option<(&'static ObjectKind, &str)> {
    let word = |text: &str| KINDS.iter().find(|kind| kind.word.eq_ignore_ascii_case(text));
    // `no such task or service: web`, `No such container: web`, `get data: no such volume`
    if let Some(at) = line.to_ascii_lowercase().find("no such ") {
        let (kind, name) = line[at + "no such ".len()..].split_once(": ").unwrap_or((&line[at + "no such ".len()..], ""));
        let kind = kind.split(' ').find_map(word)?;
        let before = line[..at].trim_end_matches(": ").rsplit(' ').next().unwrap_or_default();
        let name = name.split([' ', ':', '\n']).next().filter(|name| !name.is_empty()).unwrap_or(before);
        return Some((kind, name));
    }
    if let Some((_, name)) = line.split_once("othing found in stack: ") {
        return Some((word("stack")?, name));
    }
    // `service web not found`, `secret not found: password`
    let (before, after) = line.split_once(" not found")?;
    let mut words = before.rsplit(' ');
    let (last, kind) = (words.next()?, words.next().and_then(word));
    match (kind, after.strip_prefix(": ")) {
        (Some(kind), _) => Some((kind, last)),
        (None, Some(name)) => Some((word(last)?, name.split([',', ' ']).next()?)),
        (None, None) => None,
    }
}

/// Returns the names in a list of objects.
fn names<'a>(kind: &ObjectKind, list: &'a Value) -> Vec<&'a str> {
    let list = list.get("Volumes").unwrap_or(list).as_array();
    let of = |object: &'a Value| kind.names.iter().filter_map(move |path| object.pointer(path)?.as_str());
    let mut names: Vec<&str> = list.into_iter().flatten().flat_map(of).map(|name| name.trim_start_matches('/')).collect();
    names.retain(|name| !name.is_empty());
    names.sort_unstable();
    names.dedup();
    names
}

/// Returns a suggestion ("did you mean …?") with names that are similar to a missing one.
fn question(near: &[&str]) -> Option<String> {
    let (last, others) = near.split_last()?;
    let others = if others.is_empty() { String::new() } else { format!("{} or ", others.join(", ")) };
    Some(format!("Did you mean {others}{last}?"))
}

/// Returns the command that does the same to a service as `command` to a container.
fn for_service(command: &str, name: &str) -> Option<String> {
    if let Some((_, before, after)) = INSTEAD.iter().find(|(other, ..)| *other == command) {
        return Some(format!("{before} {name}{after}"));
    }
    let words = ["service".to_owned(), command.to_owned()];
    find(crate::commands::TREE, &words).map(|_| format!("{} {name}", words.join(" ")))
}

/// Looks up the objects that exist. `path` is the command, such as `exec`.
async fn suggestion(app: &App, path: &str, kind: &ObjectKind, name: &str) -> Option<String> {
    let client = app.client().await.ok()?;
    if kind.word == "container" {
        let services = client.call("GET", "/services", None).await.unwrap_or_default();
        if names(&KINDS[0], &services).contains(&name)
            && let Some(command) = for_service(path.rsplit(' ').next().unwrap_or_default(), name)
        {
            return Some(format!("{name} is a service: use `skep {command}`"));
        }
    }
    let mut lists = Vec::new();
    for one in KINDS.iter().filter(|one| !one.list.is_empty() && (*one == kind || kind.list.is_empty())) {
        // Hosts that are not managers cannot list the objects of the swarm.
        if let Ok(list) = client.call("GET", one.list, None).await {
            lists.push((one, list));
        }
    }
    question(&near(name, lists.iter().flat_map(|(one, list)| names(one, list)).collect()))
}

/// Returns the objects that a name may stand for. A Compose file has their names without that of the stack.
fn near<'a>(name: &str, all: BTreeSet<&'a str>) -> Vec<&'a str> {
    // The name itself is listed if the error is that of another node.
    let (mut found, others): (Vec<&str>, Vec<&str>) = all
        .into_iter()
        .filter(|other| *other != name)
        .partition(|other| other.strip_suffix(name).is_some_and(|stack| stack.ends_with('_')));
    found.extend(suggest::similar(name, others));
    found.truncate(MAX_NAMES);
    found
}

/// Completes the error of a command. `path` is the command, such as `service ps`.
pub(crate) async fn complete(app: &App, path: &str, mut failure: Failure) -> Failure {
    if failure.message.is_empty() {
        return failure;
    }
    failure.message = plain(&failure.message);
    let mut lines = Vec::new();
    for (kind, name) in failure.message.lines().filter_map(missing).take(MAX_NAMES) {
        let found = tokio::time::timeout(LOOK_UP_LIMIT, suggestion(app, path, kind, name)).await;
        lines.extend(found.ok().flatten());
    }
    let is_shared = |(kind, _): (&ObjectKind, &str)| matches!(kind.word, "secret" | "config");
    if failure.message.contains("is declared as external") || failure.message.lines().filter_map(missing).any(is_shared) {
        let swarm = tokio::time::timeout(LOOK_UP_LIMIT, app.unversioned().call("GET", "/swarm", None)).await;
        if matches!(swarm, Ok(Err(crate::client::ClientError::Refused { status: 403, .. }))) {
            lines.push("The key of a stack sees only what its stack has: an administrator must deploy this change".to_owned());
        }
    }
    if lines.is_empty() {
        lines.extend(next_step(&failure.message).map(str::to_owned));
    }
    for line in lines {
        failure.message = format!("{}\n{line}", failure.message.trim_end());
    }
    failure
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn lost_leader_leads_to_a_new_cluster() {
        let lost = "The swarm does not have a leader.";
        assert!(next_step(lost).is_some_and(|step| step.contains("--force-new-cluster")));
    }

    #[test]
    fn missing_objects_are_recognized_in_errors() {
        for (line, kind, name) in [
            ("no such service: wbe", "service", "wbe"),
            ("no such task or service: wbe", "service", "wbe"),
            ("Error response from daemon: service wbe not found", "service", "wbe"),
            ("Error response from daemon: node worker9 not found", "node", "worker9"),
            ("Error response from daemon: No such container: web", "container", "web"),
            ("Error response from daemon: get dta: no such volume", "volume", "dta"),
            ("Error response from daemon: network app not found", "network", "app"),
            ("secret not found: pasword", "secret", "pasword"),
            ("nothing found in stack: bolg", "stack", "bolg"),
            ("Error: No such object: wbe", "object", "wbe"),
            ("web: Error response from daemon: service web not found", "service", "web"),
        ] {
            assert_eq!(missing(line).map(|(kind, name)| (kind.word, name)), Some((kind, name)), "{line}");
        }
        for line in [
            "page not found",
            "No such image: nginx",
            "no such file or directory",
            "x: executable file not found",
            "no such host",
        ] {
            assert_eq!(missing(line), None, "{line}");
        }
    }

    #[test]
    fn name_without_its_stack_is_completed() {
        assert_eq!(near("db", ["dbs", "shop_db", "shop_mongodb"].into()), ["shop_db", "dbs"]);
    }

    #[test]
    fn names_are_found_in_lists() {
        let containers = json!([{"Names": ["/web"]}, {"Names": ["/db"]}]);
        assert_eq!(names(&KINDS[6], &containers), ["db", "web"]);
        assert_eq!(names(&KINDS[5], &json!({"Volumes": [{"Name": "data"}]})), ["data"]);
        let stacks = json!([{"Spec": {"Labels": {"com.docker.stack.namespace": "app"}}}, {"Spec": {"Labels": {}}}]);
        assert_eq!(names(&KINDS[7], &stacks), ["app"]);
        assert_eq!(near("data", ["data", "shop_data"].into()), ["shop_data"]);
        assert_eq!(question(&["a", "b", "c"]).as_deref(), Some("Did you mean a, b or c?"));
        assert_eq!(question(&[]), None);
    }

    #[test]
    fn commands_for_containers_have_one_for_services() {
        assert_eq!(for_service("exec", "web").as_deref(), Some("service exec web"));
        assert_eq!(for_service("stop", "web").as_deref(), Some("service scale web=0"));
        assert_eq!(for_service("restart", "web").as_deref(), Some("service update --force web"));
        assert_eq!(for_service("rename", "web"), None);
        for (_, before, _) in INSTEAD {
            let words: Vec<String> = before.split(' ').take(2).map(str::to_owned).collect();
            assert!(find(crate::commands::TREE, &words).is_some(), "{before}");
        }
    }

    #[test]
    fn errors_of_go_become_plain_words() {
        let text = "web: invalid replicas value abc: strconv.ParseUint: parsing \"abc\": invalid syntax";
        assert_eq!(plain(text), "web: invalid replicas value abc: must be a whole number, 0 or more");
        assert_eq!(plain("x: strconv.ParseInt: parsing \"9\": value out of range!"), "x: the number is too large!");
        assert_eq!(plain("strconv.ParseInt"), "strconv.ParseInt");
    }

    #[test]
    fn errors_get_their_next_step() {
        for (part, step) in NEXT_STEPS {
            assert_eq!(next_step(&part.to_uppercase()), Some(step));
        }
        assert_eq!(next_step("No space left on device; 'skep system df' shows what takes the space"), None);
        assert_eq!(next_step("No space left on device; 'docker system df' shows what takes the space"), None);
    }
}
