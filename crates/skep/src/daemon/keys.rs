//! The part of a manager's host in the keys of stacks: their images and builders, and their lines for the SSH server.

mod authorized;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use skep_api::{ApiResult, KeyHost, KeyImages};
use skep_build::{BuildService, PruneRule};
use skep_buildkit::{BuildKitServer, WorkerFacts};
use skep_engine::api::LocalObjects;
use skep_engine_api::ImageRules;
use skep_image::{ImageOwner, ImageStore, LocalImages};
use skep_node::SwarmNode;
use skep_types::container::HostConfig;
use skep_types::control::{Code, ControlError, LocalState};
use skep_types::host_access;
use skep_types::spec::Role;
use skep_types::stack_key::StackKey;
use skep_types::sync::lock;

use self::authorized::AuthorizedKeys;
use super::config::{DaemonConfig, ListenAddress};

/// Time between two checks of the file. The agents of clouds replace it.
const FILE_CHECK: Duration = Duration::from_secs(60);
/// Min time between two comparisons of the keys. The tables can change much more often.
const PAUSE: Duration = Duration::from_millis(250);

/// Returns the owner of a key's images. Previews are built from the code of strangers, so their keys have another one.
fn owner(key: &StackKey) -> String {
    // It becomes a part of a host name, in lower case.
    let plain =
        |c: char| if c.is_ascii_lowercase() || c.is_ascii_digit() { c.to_string() } else { format!("-{:x}", u32::from(c)) };
    let kind = if key.is_for_previews { "previews" } else { "stack" };
    format!("{kind}-{}", key.stack.chars().map(plain).collect::<String>())
}

struct KeyRules;

impl ImageRules for KeyRules {
    /// The routes of a key only remove the images of files that it has just sent.
    fn check_removal(&self, _: &str) -> ApiResult<()> {
        Ok(())
    }

    fn check_build(&self, settings: &HostConfig) -> ApiResult<()> {
        let network = Some(&settings.network_mode).filter(|mode| !matches!(mode.as_str(), "" | "default" | "bridge" | "none"));
        let reaching = host_access::of_container("", settings).first().map(ToString::to_string);
        match reaching.or_else(|| network.map(|name| format!("the network {name}"))) {
            Some(what) => {
                Err(ControlError::new(Code::PermissionDenied, format!("the builds of a key cannot use {what}: remove it")))
            }
            None => Ok(()),
        }
    }
}

/// The keys on this host.
pub(super) struct HostKeys {
    store: Arc<ImageStore>,
    objects: Arc<LocalObjects>,
    facts: WorkerFacts,
    build_rules: Option<Vec<PruneRule>>,
    /// Has a directory for each builder.
    directory: PathBuf,
    file: Arc<AuthorizedKeys>,
    /// By owner.
    opened: Mutex<BTreeMap<String, KeyImages>>,
}

#[async_trait]
impl KeyHost for HostKeys {
    fn images(&self, key: &StackKey) -> ApiResult<KeyImages> {
        let name = owner(key);
        let mut opened = lock(&self.opened);
        if let Some(images) = opened.get(&name) {
            return Ok(images.clone());
        }
        let view = self.store.for_owner(ImageOwner { name: name.clone(), sees_only_loaded: true, may_use_loopback: false });
        let failed = |error| ControlError::new(Code::Internal, format!("open the builder of stack {}: {error}", key.stack));
        let objects = || Arc::clone(&self.objects);
        let builds =
            BuildService::open(Arc::clone(&view), objects(), objects(), &self.directory.join(&name), self.build_rules.clone());
        let builds = Arc::new(builds.map_err(failed)?);
        let images = LocalImages::new(view, objects(), objects());
        builds.builder().restrict(Arc::new(KeyRules));
        let buildkit = Arc::new(BuildKitServer::new(Arc::clone(&builds), self.facts.clone()));
        Ok(opened.entry(name).or_insert(KeyImages { images: Arc::new(images), builds, buildkit }).clone())
    }

    async fn authorize(&self, keys: &[StackKey]) -> ApiResult<()> {
        let file = Arc::clone(&self.file);
        let keys = keys.to_vec();
        let written = tokio::task::spawn_blocking(move || file.write(&keys)).await;
        written.unwrap_or_else(|error| Err(error.to_string())).map_err(|text| ControlError::new(Code::FailedPrecondition, text))
    }
}

impl HostKeys {
    pub(super) fn new(
        config: &DaemonConfig,
        store: Arc<ImageStore>,
        objects: Arc<LocalObjects>,
        facts: WorkerFacts,
    ) -> std::io::Result<Self> {
        let socket = config.hosts.iter().find_map(|host| match host {
            ListenAddress::Unix(path) => Some(path.clone()),
            ListenAddress::Tcp(_) | ListenAddress::Activated(_) => None,
        });
        let socket = socket.unwrap_or_else(|| config.exec_root.join("docker.sock"));
        let file = config.authorized_keys.clone().or_else(|| std::env::var_os("SKEP_AUTHORIZED_KEYS").map(PathBuf::from));
        Ok(Self {
            store,
            objects,
            facts,
            build_rules: config.build_rules.clone(),
            directory: config.data_root.join("keys"),
            file: Arc::new(AuthorizedKeys::new(file, std::env::current_exe()?, socket)),
            opened: Mutex::default(),
        })
    }

    /// Deletes the cache mounts of builders whose keys are gone.
    fn remove_builders(&self, keys: &[StackKey]) {
        let owners: Vec<String> = keys.iter().map(owner).collect();
        lock(&self.opened).retain(|name, _| owners.contains(name));
        let all = std::fs::read_dir(&self.directory).into_iter().flatten().flatten();
        for path in
            all.filter(|entry| !owners.iter().any(|owner| entry.file_name() == owner.as_str())).map(|entry| entry.path())
        {
            tokio::task::spawn_blocking(move || {
                if let Err(error) = skep_archive::remove_tree(&path) {
                    tracing::warn!(%error, directory = %path.display(), "keys: the caches of a removed key stay");
                }
            });
        }
    }

    /// Follows the keys of the swarm until it is dropped.
    pub(super) async fn follow(self: Arc<Self>, node: SwarmNode) {
        let mut written: Option<(Vec<String>, tokio::time::Instant)> = None;
        let mut last_error = None;
        loop {
            let seen = node.moment();
            let info = node.info();
            // A manager that starts or is locked does not know its keys.
            let has_none =
                info.state == LocalState::Inactive || (info.state == LocalState::Active && info.role == Role::Worker);
            if let Some(keys) = info.cluster.map(|cluster| cluster.stack_keys.clone()).or(has_none.then(Vec::new)) {
                let ids: Vec<String> = keys.iter().map(|key| key.id.clone()).collect();
                if written.as_ref().is_none_or(|(known, at)| *known != ids || (!ids.is_empty() && at.elapsed() >= FILE_CHECK)) {
                    let error = self.authorize(&keys).await.err().map(|error| error.message);
                    if let Some(error) = error.as_ref().filter(|_error| error != last_error) {
                        tracing::warn!("keys: {error}");
                    }
                    last_error = error;
                    self.remove_builders(&keys);
                    written = Some((ids, tokio::time::Instant::now()));
                }
            }
            // Either way, the keys are compared again.
            let _ = tokio::time::timeout(FILE_CHECK, node.changed(&seen)).await;
            tokio::time::sleep(PAUSE).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_stack_has_its_own_owner_that_is_a_valid_host_name() {
        let of =
            |stack: &str, is_for_previews| owner(&StackKey { stack: stack.into(), is_for_previews, ..StackKey::default() });
        assert_eq!([of("shop", false), of("shop", true)], ["stack-shop", "previews-shop"]);
        assert_eq!([of("a_b", false), of("a-b", false), of("A-", false)], ["stack-a-5fb", "stack-a-2db", "stack--41-2d"]);
    }

    #[test]
    fn builds_of_a_key_reach_neither_the_host_nor_other_networks() {
        let on =
            |network: &str| KeyRules.check_build(&HostConfig { network_mode: network.into(), ..HostConfig::default() }).is_ok();
        assert_eq!(["", "none", "host", "blog_default", "container:x"].map(on), [true, true, false, false, false]);
        assert!(KeyRules.check_build(&HostConfig { privileged: true, ..HostConfig::default() }).is_err());
    }
}
