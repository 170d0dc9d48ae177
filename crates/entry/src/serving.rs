//! The current configuration of the entry. It is replaced as a whole, so a request sees either the old or the new one.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arc_swap::ArcSwap;
use hyper::StatusCode;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use skep_types::digest::mix;
use skep_types::entry::{BackendProtocol, EntryView, LoggedRequests, Route, Rules};
use skep_types::file::Bytes;
use skep_types::metrics::ResponseCounts;
use skep_types::{FileId, IpNet, TaskId};
use tokio::sync::watch;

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
    /// Start of the path.
    pub(crate) path: String,
    pub(crate) rules: Rules,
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

#[derive(Debug, Default)]
pub(crate) struct Configuration {
    pub(crate) routes: RouteTable<Arc<Site>>,
    pub(crate) certificates: Certificates,
    /// Users and pages for the rules of the routes.
    pub(crate) files: RuleFiles,
    /// Answers to the certificate authority by token.
    pub(crate) answers: BTreeMap<String, String>,
    /// Proxies that describe their clients.
    pub(crate) trusted_proxies: Vec<IpNet>,
    /// At least one route logs all of its requests.
    pub(crate) logs_successes: bool,
    /// Counters by the name of the service.
    responses: BTreeMap<String, Arc<Responses>>,
}

impl Configuration {
    pub(crate) fn response_counts(&self) -> ResponseCounts {
        let mut counts = ResponseCounts::new();
        for (service, responses) in &self.responses {
            counts.insert(service.clone(), responses.each_ref().map(|count| count.load(Ordering::Relaxed)));
        }
        counts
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
    /// on. Returns the reasons why files were left out.
    pub(crate) fn apply(&self, view: EntryView, files: &BTreeMap<FileId, Bytes>) -> Vec<String> {
        let former = self.current();
        let mut known: BTreeMap<TaskKey, Arc<Task>> =
            former.routes.services().flat_map(|site| &site.tasks).map(|task| (task.key, Arc::clone(task))).collect();
        let mut used: BTreeMap<TaskKey, Arc<Task>> = BTreeMap::new();
        let (mut routes, mut counters) = (RouteTable::default(), BTreeMap::new());
        let (rule_files, mut errors) = RuleFiles::load(&view.routes, files, &former.files);
        for route in view.routes {
            let keys = route.backends.iter().map(|b| (SocketAddr::from((b.addr, route.port)), b.task, route.protocol));
            let mut task = |key: TaskKey| {
                let task = used.entry(key).or_insert_with(|| known.remove(&key).unwrap_or_else(|| Task::new(key)));
                Arc::clone(task)
            };
            let tasks = keys.map(&mut task).collect();
            let Route { host, path, service, protocol, redirects, rules, .. } = route;
            // Requests are compared in this form.
            let path = crate::path::normalize(&path).into_owned();
            let continued = |service: &String| former.responses.get(service).cloned().unwrap_or_default();
            let responses = Arc::clone(counters.entry(service).or_insert_with_key(continued));
            routes.insert(
                host,
                path.clone(),
                rules.path_match,
                Arc::new(Site { protocol, redirects, path, rules, tasks, responses }),
            );
        }
        let (certificates, unusable) = Certificates::load(&view.certificates, files, &former.certificates);
        errors.extend(unusable);
        let answers = view.answers.into_iter().map(|answer| (answer.token, answer.answer)).collect();
        let trusted_proxies = view.trusted_proxies;
        let logs_successes = routes.services().any(|site| site.rules.log == LoggedRequests::All);
        let next = Configuration {
            routes,
            certificates,
            files: rule_files,
            answers,
            trusted_proxies,
            logs_successes,
            responses: counters,
        };
        self.current.store(Arc::new(next));
        self.changed.send_replace(true);
        known.values().for_each(|task| task.remove());
        errors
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
        EntryView { routes: vec![route("/"), route("/api")], ..EntryView::default() }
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
}
