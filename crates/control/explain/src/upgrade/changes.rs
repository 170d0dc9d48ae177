//! The changes from the previous release that can be recognized in a swarm. A test compares this table with `docs/reference/changes.md`.
//! After a release, both start again empty.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use skep_options::encryption::{ENCRYPTION, Encryption};
use skep_options::{EXPIRES, GROUP, SCALE_MAX, SCALE_VALUE, SCHEDULE_OVERLAP, VOLUME_BEFORE, backup, hosts, standby};
use skep_types::NetworkId;
use skep_types::history::{COMPOSE_LABEL, STACK_LABEL};
use skep_types::spec::Labels;
use skep_types::underlay::is_public;
use skep_units::architecture;

use super::{SwarmObjects, name};
use crate::many::grouped;
use crate::{accepts_success, is_job, permitted_nodes, text};

/// A change of behaviour.
pub(super) struct Change {
    /// The new behaviour, without a final period.
    pub(super) effect: &'static str,
    /// The next step for those whom it concerns.
    pub(super) advice: &'static str,
    pub(super) subject: Subject,
}

/// The objects of a swarm with indexes, so that the cost of a service does not grow with the swarm.
pub(super) struct Inventory<'a> {
    swarm: &'a Value,
    nodes: &'a [Value],
    pub(super) services: &'a [Value],
    tasks_by_service: BTreeMap<&'a str, Vec<&'a Value>>,
    networks_by_id: BTreeMap<&'a str, &'a Value>,
    /// Names of the services that have host names.
    routed: BTreeSet<&'a str>,
    /// The networks and stacks in which a service has the same alias as one of another stack.
    ambiguous: BTreeSet<(&'a str, &'a str)>,
}

impl<'a> Inventory<'a> {
    pub(super) fn new(objects: &SwarmObjects<'a>) -> Self {
        let mut stacks_by_alias: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        for service in objects.services {
            for alias in aliases(service) {
                stacks_by_alias.entry(alias).or_default().extend(stack(service));
            }
        }
        let shared = stacks_by_alias.into_iter().filter(|(_, stacks)| stacks.len() > 1);
        let ambiguous =
            shared.flat_map(|((network, _), stacks)| stacks.into_iter().map(move |stack| (network, stack))).collect();
        Self {
            swarm: objects.swarm,
            nodes: objects.nodes,
            services: objects.services,
            tasks_by_service: grouped(objects.tasks, "ServiceID"),
            networks_by_id: objects.networks.iter().map(|network| (text(network, "/Id"), network)).collect(),
            routed: objects.hosts.iter().map(|host| host.service.as_str()).collect(),
            ambiguous,
        }
    }
}

type ServiceTest = fn(&Value, &Inventory<'_>) -> bool;

/// The objects that a change concerns.
#[derive(Clone, Copy)]
pub(super) enum Subject {
    /// The swarm, or nearly all of its services. It is reported once.
    Swarm(fn(&Inventory<'_>) -> bool),
    /// Single services.
    Services(ServiceTest),
    /// Single services of stacks, when `skep up` next deploys them.
    NextUp(ServiceTest),
}

impl Change {
    pub(super) fn is_at_next_up(&self) -> bool {
        matches!(self.subject, Subject::NextUp(_))
    }

    /// False if the change waits for a deploy that a service has had, or will never have. The previous release does not mark the services
    /// of `skep up`, so those of `stack deploy` look the same.
    pub(super) fn can_concern(&self, service: &Value) -> bool {
        !self.is_at_next_up() || stack(service).is_some() && container(service)["Labels"][COMPOSE_LABEL].is_null()
    }
}

/// The changes, in the order of the report.
pub(super) const CHANGES: &[Change] = &[
    Change {
        effect: "A swarm with public or translated addresses encrypts its traffic when all nodes are upgraded. The MTU of overlay networks falls by 60 bytes",
        advice: "open UDP 4790 between the nodes, or run `skep swarm update --encryption never` after the upgrade",
        subject: Subject::Swarm(starts_encryption),
    },
    Change {
        effect: "The log of a new task keeps its last 100 MiB",
        advice: "for more, set the log option `max-size` for the service or the daemon; `-1` means no limit",
        subject: Subject::Swarm(|all| all.services.iter().any(has_default_log)),
    },
    Change {
        effect: "`skep up`, `skep down`, `preview rm` and `stack rollback` need a manager with 0.3.0. The other managers may run 0.2.0",
        advice: "upgrade the manager that you deploy to before your computer and your pipelines; with Docker's daemon, use `stack deploy` and `stack rm`",
        subject: Subject::Swarm(|all| all.services.iter().any(|service| stack(service).is_some())),
    },
    Change {
        effect: "`skep up` builds for all platforms of the swarm, once all managers are upgraded. `--build-here` builds for those, not for your computer",
        advice: "to keep one platform, set `platform` in the Compose file",
        subject: Subject::Swarm(|all| architectures(all.nodes).len() > 1),
    },
    Change {
        effect: "A task with a host name or a port in the routing mesh, and no network, is no longer on the default bridge",
        advice: "if other containers call it there, give them a common network",
        subject: Subject::Services(leaves_default_bridge),
    },
    Change {
        effect: "Nodes that restart, are down or are drained use up no restart attempts, and neither do failed starts on a full disk",
        advice: "remove or scale down services that stopped for this reason, if they must not start again",
        subject: Subject::Services(|service, _| restart_policy(service)["MaxAttempts"].as_u64() > Some(0)),
    },
    Change {
        effect: "A task that ends with its host counts as failed, even with exit code 0, so jobs and services with `on-failure` run it again",
        advice: "if it must never run twice, use the restart condition `none`",
        subject: Subject::Services(restarts_only_failures),
    },
    Change {
        effect: "Health checks and the commands of backups, volumes and autoscaling end with all their processes, also those in the background",
        advice: "start lasting processes in a `post_start` hook",
        subject: Subject::Services(starts_background_process),
    },
    Change {
        effect: "`exec --privileged` and privileged hooks keep the container's seccomp filter, as in Docker",
        advice: "if the command needs a filtered system call, use a privileged container",
        subject: Subject::Services(has_privileged_hook),
    },
    Change {
        effect: "Without `skep.volume.freeze`, a copy for a standby that needs more than 500 ms may freeze its container for up to 4 s",
        advice: "to keep the former limit, set `skep.volume.freeze=500ms`",
        subject: Subject::Services(|service, _| {
            label(service, standby::COPIES) == Some("2") && label(service, standby::FREEZE).is_none()
        }),
    },
    Change {
        effect: "A job with `--overlap replace` causes an alert if three runs in a row do not complete",
        advice: "give it a longer period",
        subject: Subject::Services(|service, _| {
            label(service, SCHEDULE_OVERLAP).is_some_and(|value| value.eq_ignore_ascii_case("replace"))
        }),
    },
    Change {
        effect: "On a network that several stacks share, a name that more than one of them has leads to the service of the caller's own stack",
        advice: "call the services of other stacks as `STACK_SERVICE`",
        subject: Subject::Services(shares_a_name),
    },
    Change {
        effect: "An update that changes constraints and ports in `host` mode at once replaces the tasks. They used to keep their old ports",
        advice: "`skep service update --force` repairs a service whose tasks still have them",
        subject: Subject::Services(runs_with_old_ports),
    },
    Change {
        effect: "`skep up` starts new tasks first wherever they can overlap, also in services without ports and host names",
        advice: "give schedulers and other programs that must never run twice `deploy.update_config.order: stop-first`, unless they have it",
        subject: Subject::NextUp(will_overlap),
    },
    Change {
        effect: "Once `skep up` has replaced the tasks of a service without `restart`, ports and host names, exit code 0 is its end",
        advice: "give workers that exit regularly `restart: always`",
        subject: Subject::NextUp(|service, all| {
            restart_policy(service).is_null() && !is_job(&service["Spec"]) && !is_server(service, all)
        }),
    },
    Change {
        effect: "`skep up` publishes no ports of a service that has only `internal` networks",
        advice: "add a network that is not internal",
        subject: Subject::NextUp(publishes_from_internal_networks),
    },
    Change {
        effect: "`skep up` ties a service with a volume that has `o: bind` to the node with its path. A relative `device` is now in the project",
        advice: "check the plan of `skep up --dry-run`",
        subject: Subject::NextUp(has_bound_volume),
    },
    Change {
        effect: "`skep up` ties a service with one task to the node on whose address it publishes a port",
        advice: "to let it move, publish the port without an address",
        subject: Subject::NextUp(publishes_on_a_node_address),
    },
    Change {
        effect: "`skep up` gives a global service the constraint `node.platform.arch!=ARCH` for nodes that cannot run its image. Their tasks used to wait, and fail the deploy",
        advice: "to run it on these nodes, provide the image for their platform",
        subject: Subject::NextUp(lacks_a_platform),
    },
    Change {
        effect: "A preview follows no symlink out of its repository, its files of variables neither read the environment nor set `COMPOSE_FILE`, and more settings count as external",
        advice: "name paths and variables in `compose.preview.yaml`, and files with `-f`; `--with-external` permits external settings",
        subject: Subject::NextUp(|service, _| label(service, EXPIRES).is_some()),
    },
];

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn label<'a>(service: &'a Value, key: &str) -> Option<&'a str> {
    service["Spec"]["Labels"][key].as_str().map(str::trim)
}

fn stack(service: &Value) -> Option<&str> {
    label(service, STACK_LABEL)
}

fn template(service: &Value) -> &Value {
    &service["Spec"]["TaskTemplate"]
}

fn container(service: &Value) -> &Value {
    &template(service)["ContainerSpec"]
}

fn restart_policy(service: &Value) -> &Value {
    &template(service)["RestartPolicy"]
}

fn ports(service: &Value) -> impl Iterator<Item = &Value> {
    items(&service["Spec"]["EndpointSpec"]["Ports"])
}

/// Returns the aliases of a service, each after the ID of its network.
fn aliases(service: &Value) -> impl Iterator<Item = (&str, &str)> {
    items(&template(service)["Networks"]).flat_map(|attachment| {
        items(&attachment["Aliases"]).filter_map(Value::as_str).map(|alias| (text(attachment, "/Target"), alias))
    })
}

fn is_host_port(port: &Value) -> bool {
    port["PublishMode"] == "host"
}

fn is_global(service: &Value) -> bool {
    ["Global", "GlobalJob"].iter().any(|mode| service["Spec"]["Mode"].get(mode).is_some())
}

fn has_host_name(service: &Value, all: &Inventory<'_>) -> bool {
    label(service, hosts::HOST).is_some() || all.routed.contains(name(service))
}

fn is_server(service: &Value, all: &Inventory<'_>) -> bool {
    ports(service).next().is_some() || has_host_name(service, all) || label(service, "traefik.enable") == Some("true")
}

/// Returns the network of an attachment.
fn network<'a>(attachment: &Value, all: &Inventory<'a>) -> Option<&'a Value> {
    all.networks_by_id.get(text(attachment, "/Target")).copied()
}

fn architectures<'a>(nodes: impl IntoIterator<Item = &'a Value>) -> BTreeSet<&'a str> {
    let names = nodes.into_iter().map(|node| architecture(text(node, "/Description/Platform/Architecture")));
    names.filter(|name| !name.is_empty()).collect()
}

fn starts_encryption(all: &Inventory<'_>) -> bool {
    let setting = all.swarm["Spec"]["Labels"][ENCRYPTION].as_str().map(|value| (ENCRYPTION.to_owned(), value.to_owned()));
    let has_public_address = |node: &Value| text(node, "/Status/Addr").parse().is_ok_and(is_public);
    match Encryption::read(&Labels::from_iter(setting)).unwrap_or_default() {
        Encryption::Always => true,
        Encryption::Never => false,
        Encryption::Auto => all.nodes.len() > 1 && all.nodes.iter().any(has_public_address),
    }
}

fn has_default_log(service: &Value) -> bool {
    let log = &template(service)["LogDriver"];
    matches!(text(log, "/Name"), "" | "json-file") && log["Options"]["max-size"].is_null()
}

fn leaves_default_bridge(service: &Value, all: &Inventory<'_>) -> bool {
    let is_on_ingress = ports(service).any(|port| !is_host_port(port)) || has_host_name(service, all);
    is_on_ingress && items(&template(service)["Networks"]).next().is_none()
}

fn restarts_only_failures(service: &Value, _: &Inventory<'_>) -> bool {
    match text(restart_policy(service), "/Condition") {
        "none" => false,
        "on-failure" => true,
        _ => is_job(&service["Spec"]),
    }
}

/// Recognizes the usual ways of a shell. A script in the image can hide them.
fn starts_background_process(service: &Value, _: &Inventory<'_>) -> bool {
    let health = items(&container(service)["Healthcheck"]["Test"]).filter_map(Value::as_str);
    let others = [backup::DUMP, backup::LOCK, VOLUME_BEFORE, SCALE_VALUE].into_iter().filter_map(|key| label(service, key));
    let detaches = |word: &str| matches!(word, "nohup" | "setsid") || word.ends_with('&') && !word.ends_with("&&");
    health.chain(others).flat_map(|command| command.split([' ', '\t', '\n', '(', ')'])).any(detaches)
}

fn has_privileged_hook(service: &Value, _: &Inventory<'_>) -> bool {
    let host = &container(service)["HostConfig"];
    host["Privileged"] != true
        && items(&host["PostStart"]).chain(items(&host["PreStop"])).any(|hook| hook["Privileged"] == true)
}

/// True if a service can call a name that its own stack shares with another one.
fn shares_a_name(service: &Value, all: &Inventory<'_>) -> bool {
    let mut networks = items(&template(service)["Networks"]).map(|attachment| text(attachment, "/Target"));
    stack(service).is_some_and(|stack| networks.any(|network| all.ambiguous.contains(&(network, stack))))
}

/// True if a running task publishes other ports on its node than the spec names, and no update will replace it.
fn runs_with_old_ports(service: &Value, all: &Inventory<'_>) -> bool {
    // Without a number in the spec, the node chooses one.
    let fulfils = |actual: &Value, wanted: &Value| {
        ["Protocol", "TargetPort"].iter().all(|field| actual[field] == wanted[field])
            && (wanted["PublishedPort"].is_null() || actual["PublishedPort"] == wanted["PublishedPort"])
    };
    let wanted: Vec<&Value> = ports(service).filter(|port| is_host_port(port)).collect();
    let differs = |task: &Value| {
        let actual: Vec<&Value> = items(&task["Status"]["PortStatus"]["Ports"]).filter(|port| is_host_port(port)).collect();
        !wanted.iter().all(|wanted| actual.iter().any(|actual| fulfils(actual, wanted)))
            || !actual.iter().all(|actual| wanted.iter().any(|wanted| fulfils(actual, wanted)))
    };
    let is_settled = matches!(text(service, "/UpdateStatus/State"), "" | "completed" | "rollback_completed");
    // Only an update causes the fault.
    let was_updated = !service["PreviousSpec"].is_null();
    let tasks = all.tasks_by_service.get(text(service, "/ID")).into_iter().flatten();
    is_settled && was_updated && tasks.filter(|task| task["Status"]["State"] == "running").any(|task| differs(task))
}

/// Follows `plan::stack::defaults`. The previous release let only servers overlap, so a server that stops first has asked for it.
fn will_overlap(service: &Value, all: &Inventory<'_>) -> bool {
    let spec = &service["Spec"];
    let task = template(service);
    let host = &container(service)["HostConfig"];
    let writes = |mount: &Value| matches!(text(mount, "/Type"), "volume" | "bind") && mount["ReadOnly"] != true;
    let is_host = |attachment: &Value| NetworkId::find_predefined(text(attachment, "/Target")) == Some(NetworkId::HOST);
    let has_obstacle = items(&container(service)["Mounts"]).any(writes)
        || items(&task["Networks"]).any(is_host)
        || items(&host["Devices"]).chain(items(&host["DeviceRequests"])).next().is_some()
        || task["Placement"]["MaxReplicas"].as_u64() > Some(0)
        || task["Resources"]["Reservations"].as_object().is_some_and(|reserved| !reserved.is_empty())
        || is_global(service)
        || label(service, GROUP).is_some();
    let stops_first = spec["UpdateConfig"]["Order"] != "start-first";
    stops_first && !has_obstacle && !is_job(spec) && !accepts_success(spec) && !is_server(service, all)
}

fn publishes_from_internal_networks(service: &Value, all: &Inventory<'_>) -> bool {
    let attachments = &template(service)["Networks"];
    let is_internal = |attachment: &Value| network(attachment, all).is_some_and(|network| network["Internal"] == true);
    ports(service).next().is_some() && items(attachments).next().is_some() && items(attachments).all(is_internal)
}

fn has_bound_volume(service: &Value, _: &Inventory<'_>) -> bool {
    let options = items(&container(service)["Mounts"]).map(|mount| text(mount, "/VolumeOptions/DriverConfig/Options/o"));
    options.flat_map(|options| options.split(',')).any(|option| matches!(option, "bind" | "rbind"))
}

fn publishes_on_a_node_address(service: &Value, all: &Inventory<'_>) -> bool {
    let max = label(service, SCALE_MAX).and_then(|max| max.parse().ok());
    let has_one_task = !is_global(service) && max.max(service["Spec"]["Mode"]["Replicated"]["Replicas"].as_u64()) <= Some(1);
    let is_of_node = |address: &str| all.nodes.iter().any(|node| text(node, "/Status/Addr") == address);
    has_one_task && ports(service).filter_map(|port| port["HostIP"].as_str()).any(is_of_node)
}

fn lacks_a_platform(service: &Value, all: &Inventory<'_>) -> bool {
    let platforms = items(&template(service)["Placement"]["Platforms"]);
    let supported: BTreeSet<&str> = platforms.map(|platform| architecture(text(platform, "/Architecture"))).collect();
    let is_limited = !supported.is_empty() && !supported.contains("");
    is_global(service) && is_limited && !architectures(permitted_nodes(&service["Spec"], all.nodes)).is_subset(&supported)
}
