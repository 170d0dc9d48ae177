//! The `swarm` commands: those of Docker, and `status`, `backup`, `restore` and `renew`, which only Skep has.

mod alerts;
mod ca;
mod failures;
mod init;
mod keep;
pub(super) mod status;
mod tokens;

use serde_json::{Value, json};

use crate::app::Failure;
use crate::client::Client;
use crate::grammar::{Arity, Command, Matches};
use crate::options::put;
use crate::options::words::fields;
use crate::output::human::cause;

/// Flags for the swarm's settings, shared by `init` and `update`.
const SPEC: &str = "
    --cert-expiry duration Validity period for node certificates (ns|us|ms|s|m|h) (default 2160h0m0s)
    --dispatcher-heartbeat duration Dispatcher heartbeat period (ns|us|ms|s|m|h) (default 5s)
    --encryption string Encrypt all traffic between nodes: auto (if it crosses a public network), always or never (default auto)
    --external-ca external-ca* Specifications of one or more certificate signing endpoints: protocol=cfssl,url=URL[,cacert=FILE]
    --max-snapshots uint Number of additional Raft snapshots to retain
    --snapshot-interval uint Number of log entries between Raft snapshots (default 10000)
    --task-history-limit int Task history retention limit (default 5)";
const INIT: &str = "
    --advertise-addr string Advertised address (format: <ip|interface>[:port])
    --autolock bool Enable manager autolocking (requiring an unlock key to start a stopped manager)
    --availability string Availability of the node (active, pause, drain) (default active)
    --ca-cert pem-file Path to the PEM-formatted root CA certificate to use for the new swarm (requires --ca-key)
    --ca-key pem-file Path to the PEM-formatted root CA key to use for the new swarm
    --data-path-addr string Address or interface to use for data path traffic (format: <ip|interface>)
    --data-path-port uint32 Port number to use for data path traffic (1024 - 49151) (default 4789)
    --default-addr-pool string* Default address pool in CIDR format
    --default-addr-pool-mask-length uint32 Default address pool subnet mask length (default 24)
    --force-new-cluster bool Force create a new cluster from current state
    --listen-addr node-addr Listen address (format: <ip|interface>[:port]) (default 0.0.0.0:2377)";
const JOIN: &str = "
    --advertise-addr string Advertised address (format: <ip|interface>[:port])
    --availability string Availability of the node (active, pause, drain) (default active)
    --data-path-addr string Address or interface to use for data path traffic (format: <ip|interface>)
    --listen-addr node-addr Listen address (format: <ip|interface>[:port]) (default 0.0.0.0:2377)
    --token string Token for entry into the swarm";
const UPDATE: &str = "--autolock bool Change manager autolocking setting (true|false)";
const ALERT: &str = "
    --alert string Send a message to this webhook when a problem lasts and when it is over (\"-\" reads the address from STDIN, \"\" turns alerts off)
    --alert-after duration Time for which a problem must last (default 1m)
    --alert-format string Format of the messages: slack, discord, teams, ntfy or json (default depends on the address)";
const ALERTS: &str = "
    --format string Output format: table or json (default table)
    --test bool Send a test message first";
const LEAVE: &str = "-f --force bool Force this node to leave the swarm, ignoring warnings";
const TOKEN: &str = "
    --for duration Create a token that expires after this time (default 1h if only --uses is given)
    -q --quiet bool Only display token
    --rotate bool Rotate join token
    --uses uint Create a token with which this number of hosts can join";
const KEY: &str = "
    -q --quiet bool Only display token
    --rotate bool Rotate unlock key";
const CA: &str = "
    --ca-cert pem-file Path to the PEM-formatted root CA certificate to use for the new cluster
    --ca-key pem-file Path to the PEM-formatted root CA key to use for the new cluster
    --cert-expiry duration Validity period for node certificates (ns|us|ms|s|m|h) (default 2160h0m0s)
    -d --detach bool Exit immediately instead of waiting for the root rotation to converge
    --external-ca external-ca* Specifications of one or more certificate signing endpoints
    -q --quiet bool Suppress progress output
    --rotate bool Rotate the swarm CA - if no certificate or key are provided, new ones will be generated";
const BACKUP: &str =
    "--key string Key file, which is written if it does not exist (default: the unlock key, or the key of skep protect)";
const RESTORE: &str = "
    --advertise-addr string Advertised address (format: <ip|interface>[:port])
    --key string Key file of the backup, or that of skep protect
    --listen-addr string Listen address (format: <ip|interface>[:port])
    --unlock-key string Unlock key at the time of an encrypted backup (default: environment variable SKEP_UNLOCK_KEY)";
const RENEW: &str = "
    --advertise-addr string New address of this node (format: <ip|interface>)
    --token string Join token for the role of this node, if its certificate has expired";

/// The command group.
pub const GROUP: Command = Command::group(
    "swarm",
    "Manage Swarm",
    &[
        Command::new("init", "[OPTIONS]", "Initialize a swarm", Arity::None, &[SPEC, INIT], |a, m| Box::pin(init::init(a, m)))
            .with_examples(&["swarm init --advertise-addr 10.0.0.1", "swarm init --autolock"]),
        Command::new(
            "join",
            "[OPTIONS] HOST:PORT",
            "Join a swarm as a node and/or manager",
            Arity::Exactly(1),
            &[JOIN],
            |a, m| Box::pin(init::join(a, m)),
        )
        .with_examples(&["swarm join --token SWMTKN-1-… 10.0.0.1:2377"]),
        Command::new("leave", "[OPTIONS]", "Leave the swarm", Arity::None, &[LEAVE], |a, m| Box::pin(init::leave(a, m))),
        Command::new("update", "[OPTIONS]", "Update the swarm", Arity::None, &[SPEC, UPDATE, ALERT], |a, m| {
            Box::pin(init::update(a, m))
        })
        .with_examples(&["swarm update --task-history-limit 3", "swarm update --alert https://ntfy.sh/my-topic"]),
        Command::new(
            "alerts",
            "[OPTIONS]",
            "Show the webhook for alerts and the present problems",
            Arity::None,
            &[ALERTS],
            |a, m| Box::pin(alerts::alerts(a, m)),
        )
        .with_examples(&["swarm alerts", "swarm alerts --test"]),
        Command::new("join-token", "[OPTIONS] (worker|manager)", "Manage join tokens", Arity::Exactly(1), &[TOKEN], |a, m| {
            Box::pin(tokens::join_token(a, m))
        })
        .with_examples(&["swarm join-token worker", "swarm join-token worker --for 15m --uses 1"]),
        Command::new("unlock", "", "Unlock swarm", Arity::None, &[], |a, m| Box::pin(tokens::unlock(a, m))),
        Command::new("unlock-key", "[OPTIONS]", "Manage the unlock key", Arity::None, &[KEY], |a, m| {
            Box::pin(tokens::unlock_key(a, m))
        }),
        Command::new("ca", "[OPTIONS]", "Display and rotate the root CA", Arity::None, &[CA], |a, m| Box::pin(ca::ca(a, m))),
        Command::new(
            "status",
            "[OPTIONS]",
            "Show managers, quorum, Raft log and certificates, and what would be lost with each host",
            Arity::None,
            &[crate::output::REPORT_FORMAT],
            |a, m| Box::pin(keep::status(a, m)),
        ),
        Command::new(
            "backup",
            "[OPTIONS] FILE",
            "Save the state of the swarm, including its keys, to an encrypted file (\"-\" for STDOUT)",
            Arity::Exactly(1),
            &[BACKUP],
            |a, m| Box::pin(keep::backup(a, m)),
        ),
        Command::new(
            "restore",
            "[OPTIONS] FILE",
            "Create a single-node swarm from a backup (\"-\" for STDIN); this node must not be in a swarm",
            Arity::Exactly(1),
            &[RESTORE],
            |a, m| Box::pin(keep::restore(a, m)),
        ),
        Command::new(
            "renew",
            "[OPTIONS] [HOST:PORT]",
            "Renew the certificate of this node, and give it a new address or that of a manager; it keeps its ID",
            Arity::AtMost(1),
            &[RENEW],
            |a, m| Box::pin(keep::renew(a, m)),
        )
        .with_examples(&[
            "swarm renew --token SWMTKN-1-…",
            "swarm renew 203.0.113.7",
            "swarm renew --advertise-addr eth0",
        ]),
    ],
);

/// True if a flag was given that changes the swarm's spec.
fn changes_spec(matches: &Matches) -> bool {
    let known = crate::grammar::flags::of(&[SPEC, UPDATE]);
    matches.all_given().any(|g| known.iter().any(|f| f.name == g))
}

/// Applies the flags to a swarm spec.
fn change_spec(spec: &mut Value, matches: &Matches) -> Result<(), Failure> {
    for (flag, path, value) in [
        (
            "task-history-limit",
            &["Orchestration", "TaskHistoryRetentionLimit"],
            matches.int("task-history-limit").map(Value::from),
        ),
        ("dispatcher-heartbeat", &["Dispatcher", "HeartbeatPeriod"], matches.duration("dispatcher-heartbeat").map(Value::from)),
        ("encryption", &["Labels", skep_options::encryption::ENCRYPTION], matches.text("encryption").map(Value::from)),
        ("snapshot-interval", &["Raft", "SnapshotInterval"], matches.uint("snapshot-interval").map(Value::from)),
        ("max-snapshots", &["Raft", "KeepOldSnapshots"], matches.uint("max-snapshots").map(Value::from)),
        (
            "autolock",
            &["EncryptionConfig", "AutoLockManagers"],
            matches.switch("autolock").filter(|_| matches.path == "swarm update").map(Value::from),
        ),
    ] {
        if let (true, Some(value)) = (matches.given(flag), value) {
            put(spec, path, value);
        }
    }
    change_spec_ca(spec, matches)
}

/// Applies the flags for certificates, which `swarm ca` also has.
fn change_spec_ca(spec: &mut Value, matches: &Matches) -> Result<(), Failure> {
    if let Some(expiry) = matches.duration("cert-expiry") {
        put(spec, &["CAConfig", "NodeCertExpiry"], expiry);
    }
    if matches.given("external-ca") {
        put(spec, &["CAConfig", "ExternalCAs"], external_cas(matches.list("external-ca"))?);
    }
    Ok(())
}

/// Parses external CAs: `protocol=cfssl,url=…,cacert=FILE,key=value`.
fn external_cas(given: &[String]) -> Result<Value, Failure> {
    let mut out = Vec::new();
    for one in given {
        let mut ca = json!({"Options": {}});
        for field in fields(one).map_err(Failure::new)? {
            let (key, value) = field
                .split_once('=')
                .ok_or_else(|| Failure::new(format!("invalid field '{field}' must be a key=value pair")))?;
            match key.to_ascii_lowercase().as_str() {
                "protocol" if value.eq_ignore_ascii_case("cfssl") => ca["Protocol"] = "cfssl".into(),
                "protocol" => return Err(Failure::new(format!("unrecognized external CA protocol {value}"))),
                "url" => ca["URL"] = value.into(),
                "cacert" => {
                    ca["CACert"] =
                        pem(value).map_err(|e| Failure::new(format!("unable to read CA cert for external CA: {e}")))?.into()
                }
                other => ca["Options"][other] = value.into(),
            }
        }
        if ca["Protocol"].is_null() {
            return Err(Failure::new("the external-ca option needs a protocol= parameter"));
        }
        if ca["URL"].is_null() {
            return Err(Failure::new("the external-ca option needs a url= parameter"));
        }
        out.push(ca);
    }
    Ok(Value::Array(out))
}

/// Reads a PEM file. The size limit is far above that of any certificate.
pub(super) fn pem(path: &str) -> Result<String, String> {
    let meta = std::fs::metadata(path).map_err(|e| format!("open {path}: {}", cause(&e)))?;
    if meta.is_file() && meta.len() > 1 << 20 {
        return Err(format!("{path}: not a PEM file: larger than 1 MiB"));
    }
    std::fs::File::open(path).and_then(crate::options::read_text).map_err(|e| format!("open {path}: {}", cause(&e)))
}

/// Sends a changed spec of the swarm to the daemon.
pub(super) async fn send_spec(client: &Client, swarm: &Value, spec: &Value, query: &str) -> Result<(), Failure> {
    let version = swarm["Version"]["Index"].as_u64().unwrap_or(0);
    client.call("POST", &format!("/swarm/update?version={version}{query}"), Some(spec)).await?;
    Ok(())
}
