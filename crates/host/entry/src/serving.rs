//! The current configuration of the entry. Each change creates a new version, so a request sees either the old or the new one.

mod sites;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use arc_swap::ArcSwap;
use hyper::StatusCode;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use skep_types::digest::mix;
use skep_types::entry::{BackendProtocol, EntryView, Rules};
use skep_types::file::Bytes;
use skep_types::metrics::ResponseCounts;
use skep_types::sync::lock;
use skep_types::{FileId, IpNet, TaskId};
use tokio::sync::watch;

use self::sites::Sites;
use crate::certificates::Certificates;
use crate::choice::less_busy;
use crate::requests::RequestLog;
use crate::routes::{RouteTable, host_name};
use crate::rules::{RuleFiles, SignIn};
use crate::shares::Shares;
use crate::tasks::{Task, TaskKey};
use crate::wake::Wanted;

/// The tasks that answer the requests of a host name and path.
#[derive(Debug)]
pub(crate) struct Site {
    pub(crate) protocol: BackendProtocol,
    /// Requests without encryption are redirected as soon as there is a certificate.
    pub(crate) redirects: bool,
    /// Host name of the route, which may be a wildcard.
    host: String,
    /// Start of the path.
    pub(crate) path: String,
    pub(crate) rules: Rules,
    /// Sorted by address.
    tasks: Vec<Arc<Task>>,
    responses: Arc<Responses>,
}

/// Numbers of a service's responses, by the first digit of their status.
type Responses = [AtomicU64; 5];

impl Site {
    /// Counts a response. A status above 599 counts as an error of the server.
    pub(crate) fn count(&self, status: StatusCode) {
        self.responses[usize::from(status.as_u16() / 100).clamp(1, 5) - 1].fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn has_tasks(&self) -> bool {
        !self.tasks.is_empty()
    }

    /// Chooses a task for a request. Tasks in `tried` and those that have just refused a connection are used only if there is no
    /// other.
    pub(crate) fn choose(&self, random: impl FnOnce() -> u64, tried: &[TaskKey]) -> Option<&Arc<Task>> {
        if let [only] = &self.tasks[..] {
            return Some(only);
        }
        let random = random();
        let is_new = |task: &&Arc<Task>| !tried.contains(&task.key);
        // Usually all tasks are good, so the cost does not depend on their number.
        let first = less_busy(self.tasks.len(), random, |i| self.tasks[i].busy()).map(|i| &self.tasks[i]);
        if let Some(task) = first.filter(|task| is_new(task) && !task.is_excluded()) {
            return Some(task);
        }
        let good: Vec<&Arc<Task>> = self.tasks.iter().filter(|task| is_new(task) && !task.is_excluded()).collect();
        let candidates = if good.is_empty() { self.tasks.iter().filter(is_new).collect() } else { good };
        let candidates = if candidates.is_empty() { self.tasks.iter().collect() } else { candidates };
        less_busy(candidates.len(), random, |i| candidates[i].busy()).map(|i| candidates[i])
    }

    /// Returns the first of these tasks that accepts connections. One that has just closed an idle connection still does.
    pub(crate) fn same(&self, wanted: &[TaskId]) -> Option<&Arc<Task>> {
        wanted.iter().find_map(|id| self.tasks.iter().find(|task| task.key.1 == Some(*id) && !task.is_excluded()))
    }
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Configuration {
    pub(crate) routes: RouteTable<Arc<Site>>,
    pub(crate) certificates: Arc<Certificates>,
    /// Users and pages for the rules of the routes.
    pub(crate) files: Arc<RuleFiles>,
    /// Answers to the certificate authority by token.
    pub(crate) answers: BTreeMap<String, String>,
    /// Proxies that describe their clients.
    pub(crate) trusted_proxies: Vec<IpNet>,
    /// At least one route logs all of its requests.
    pub(crate) logs_successes: bool,
    /// Reasons why files were left out.
    pub(crate) rejected: Vec<String>,
    /// Incremented whenever files are loaded or dropped.
    pub(crate) files_version: u64,
    /// The source of this version.
    pub(crate) view: EntryView,
}

impl Configuration {
    fn load_files(&mut self, files: &BTreeMap<FileId, Bytes>) {
        let (rule_files, of_rules) = RuleFiles::load(&self.view.routes, files, &self.files);
        let (certificates, of_certificates) = Certificates::load(&self.view.certificates, files, &self.certificates);
        self.files = Arc::new(rule_files);
        self.certificates = Arc::new(certificates);
        self.rejected = [of_rules, of_certificates].concat();
        self.files_version += 1;
    }

    /// Returns the IDs of the files that have been loaded.
    pub(crate) fn file_ids(&self) -> Vec<FileId> {
        self.certificates.files().into_iter().chain(self.files.ids()).collect()
    }
}

/// The latest configuration.
#[derive(Debug)]
pub(crate) struct Serving {
    current: ArcSwap<Configuration>,
    sites: Mutex<Sites>,
    /// Notified after each change of the configuration. False until the first one.
    changed: watch::Sender<bool>,
    pub(crate) wanted: Wanted,
    /// State of the random numbers.
    random: AtomicU64,
    pub(crate) shares: Arc<Shares>,
    pub(crate) sign_in: SignIn,
    pub(crate) requests: RequestLog,
}

impl Serving {
    pub(crate) fn new() -> Self {
        let mut seed = [0; 8];
        // Without a random seed, all entries choose their tasks in the same order, which is no problem.
        let _ = getrandom::fill(&mut seed);
        Self {
            current: ArcSwap::default(),
            sites: Mutex::default(),
            changed: watch::Sender::new(false),
            wanted: Wanted::default(),
            random: AtomicU64::new(u64::from_ne_bytes(seed)),
            shares: Arc::default(),
            sign_in: SignIn::default(),
            requests: RequestLog::default(),
        }
    }

    pub(crate) fn current(&self) -> Arc<Configuration> {
        self.current.load_full()
    }

    /// Returns the current version of a site. `None` if its route is gone, or now leads to another service or protocol: a request
    /// was permitted and written for the former one.
    pub(crate) fn latest(&self, site: &Site) -> Option<Arc<Site>> {
        let is_same_service = |other: &Site| Arc::ptr_eq(&other.responses, &site.responses);
        let is_same_route = |other: &Site| (&other.path, other.protocol) == (&site.path, site.protocol);
        self.current.load().routes.services_of(&site.host).find(|other| is_same_service(other) && is_same_route(other)).cloned()
    }

    /// Returns a receiver that is notified after each change of the configuration.
    pub(crate) fn changes(&self) -> watch::Receiver<bool> {
        self.changed.subscribe()
    }

    /// Waits for the first configuration.
    pub(crate) async fn configured(&self) {
        // The sender lives as long as this value.
        let _ = self.changed.subscribe().wait_for(|is_configured| *is_configured).await;
    }

    /// Returns a random number (SplitMix64). It only distributes requests, so clients may be able to predict it.
    pub(crate) fn random(&self) -> u64 {
        let step = 0x9e37_79b9_7f4a_7c15;
        mix(self.random.fetch_add(step, Ordering::Relaxed).wrapping_add(step))
    }

    /// Replaces the configuration. Tasks that remain keep their connections. Those that are missing get no new requests from now
    /// on.
    pub(crate) fn apply(&self, view: EntryView, files: &BTreeMap<FileId, Bytes>) {
        let mut sites = lock(&self.sites);
        let former = self.current();
        let mut next = Configuration {
            answers: view.answers.iter().map(|answer| (answer.token.clone(), answer.answer.clone())).collect(),
            trusted_proxies: view.trusted_proxies.clone(),
            view,
            ..Configuration::clone(&former)
        };
        let unused = sites.follow(&former.view.routes.changes(&next.view.routes), &mut next.routes);
        next.logs_successes = sites.logs_successes();
        if !files.is_empty() || !former.view.has_same_files(&next.view) {
            next.load_files(files);
        }
        self.current.store(Arc::new(next));
        self.changed.send_replace(true);
        unused.iter().for_each(|task| task.remove());
    }

    pub(crate) fn response_counts(&self) -> ResponseCounts {
        lock(&self.sites).response_counts()
    }

    /// Closes connections to tasks that have been idle for a long time.
    pub(crate) fn close_old(&self) {
        self.current().routes.services().flat_map(|site| &site.tasks).for_each(|task| task.close_old());
    }
}

impl ResolvesServerCert for Serving {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let name = host_name(hello.server_name()?)?;
        self.current().certificates.find(&name).cloned()
    }
}

#[cfg(test)]
mod tests {
    use skep_types::NodeId;
    use skep_types::dataplane::IngressBackend;
    use skep_types::entry::{LoggedRequests, Route};

    use super::*;

    fn view(tasks: &[u64]) -> EntryView {
        let backend = |n: &u64| IngressBackend {
            addr: [127, 0, 0, u8::try_from(*n).unwrap()].into(),
            node: NodeId(1),
            task: Some(TaskId((*n).into())),
        };
        let route = |path: &str| Route {
            host: "a.test".to_owned(),
            path: path.to_owned(),
            service: "web".to_owned(),
            port: 80,
            protocol: BackendProtocol::Http,
            redirects: true,
            rules: Rules::default(),
            backends: tasks.iter().map(backend).collect(),
        };
        EntryView { routes: [route("/"), route("/api")].into(), ..EntryView::default() }
    }

    #[test]
    fn remaining_tasks_keep_their_state() {
        let serving = Serving::new();
        let task = |path: &str, n: usize| Arc::clone(&serving.current().routes.find("a.test", path).unwrap().tasks[n]);
        serving.apply(view(&[1, 2]), &BTreeMap::new());
        let (first, second) = (task("/", 0), task("/", 1));
        assert!(Arc::ptr_eq(&first, &task("/api", 0)), "both routes lead to the same task");
        serving.apply(view(&[2, 3]), &BTreeMap::new());
        assert!(Arc::ptr_eq(&second, &task("/", 0)));
        assert_ne!(first.key, task("/", 1).key);
    }

    #[test]
    fn tried_tasks_are_used_last() {
        let serving = Serving::new();
        serving.apply(view(&[1, 2]), &BTreeMap::new());
        let current = serving.current();
        let site = current.routes.find("a.test", "/").unwrap();
        for _ in 0..20 {
            let first = site.choose(|| serving.random(), &[]).unwrap().key;
            let second = site.choose(|| serving.random(), &[first]).unwrap().key;
            assert_ne!(first, second);
            assert!(site.choose(|| serving.random(), &[first, second]).is_some());
        }
        let (one, two) = (TaskId(1), TaskId(2));
        assert_eq!(site.same(&[TaskId(9), two, one]).unwrap().key.1, Some(two));
        site.same(&[two]).unwrap().remove();
        assert_eq!(site.same(&[two, one]).unwrap().key.1, Some(one));
        assert!(site.same(&[two]).is_none());
        serving.apply(view(&[]), &BTreeMap::new());
        assert!(serving.current().routes.find("a.test", "/").unwrap().choose(|| 0, &[]).is_none());
    }

    /// Returns one of 64 views, which differ in the route for `/api`.
    fn variant(case: u64) -> EntryView {
        let (mut view, key) = (view(&[1, 2, 3]), ("a.test".to_owned(), "/api".to_owned()));
        view.routes.change(&key, |route| {
            route.backends = route.backends.iter().skip((case & 3) as usize).copied().collect();
            route.backends.change_each(|backend| backend.task = backend.task.map(|id| TaskId(id.0 + u128::from(case & 4))));
            route.port += (case & 8) as u16;
            if case & 16 != 0 {
                route.service = "api".to_owned();
                route.rules.log = LoggedRequests::All;
            }
        });
        if case & 32 != 0 {
            view.routes.remove(&key);
        }
        view
    }

    #[test]
    fn updated_configuration_equals_a_new_one_and_keeps_unchanged_sites() {
        let site = |serving: &Serving, path| Arc::clone(serving.current().routes.find("a.test", path).unwrap());
        let summary = |serving: &Serving| {
            let tasks: Vec<_> = site(serving, "/api").tasks.iter().map(|task| (task.key, task.is_excluded())).collect();
            (tasks, serving.response_counts(), serving.current().logs_successes)
        };
        for (from, to) in (0..64).flat_map(|from| (0..64).map(move |to| (from, to))) {
            let (updated, new) = (Serving::new(), Serving::new());
            updated.apply(variant(from), &BTreeMap::new());
            let (root, before) = (site(&updated, "/"), site(&updated, "/api"));
            updated.apply(variant(to), &BTreeMap::new());
            new.apply(variant(to), &BTreeMap::new());
            assert_eq!(summary(&updated), summary(&new), "{from} to {to}");
            assert!(Arc::ptr_eq(&root, &site(&updated, "/")));
            for task in &before.tasks {
                let is_used =
                    updated.current().routes.services().flat_map(|site| &site.tasks).any(|other| other.key == task.key);
                assert_eq!(task.is_excluded(), !is_used, "{from} to {to}");
            }
        }
    }
}
