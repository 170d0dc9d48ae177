//! The containers of all nodes.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use async_trait::async_trait;
use futures_util::future::join_all;
use serde::de::DeserializeOwned;
use skep_engine_api::{
    Archive, AttachOptions, ContainerCount, Containers, CopyOptions, ExitFuture, Result, Stdio, Upload, WaitCondition,
};
use skep_state::Store;
use skep_types::NodeId;
use skep_types::answers::{PortAnswers, ProbeRequest};
use skep_types::clock::now;
use skep_types::container::{ContainerInfo, CreateContainer, PathStat, TASK_LABEL};
use skep_types::control::{Code, ControlError};
use skep_types::host::{LogOptions, LogRecord};
use skep_types::metrics::HostCounters;
use skep_types::object::TaskState;
use skep_types::swarm_host::JobChange;
use skep_types::usage::{FilesystemChange, HostLoad, LoadFilter, LoadHistory, NewLimits, Process, ProcessTable, Usage};
use tokio::sync::mpsc;

use crate::create::{NODE_LABELS, reservations};
use crate::jobs::{self, Job};
use crate::links::is_ready;
use crate::protocol::{Call, ContainerCall};
use crate::returns::is_down;
use crate::{SwarmHost, execs, guard, invalid, networks, not_offered, ports, streams};

/// Completes a node's record from the tables, and hides that the container is a task.
fn shown(store: &Store, job: &Job, gateway: Option<Ipv4Addr>, mut info: ContainerInfo) -> ContainerInfo {
    job.name().clone_into(&mut info.name);
    info.config.labels.remove(TASK_LABEL);
    if info.pid != 0 {
        info.ports = ports::shown(job);
    }
    for id in &mut info.exec_ids {
        *id = execs::public_id(&info.id, id);
    }
    networks::show_names(store, &mut info);
    networks::show_endpoints(store, gateway, &mut info.endpoints);
    info
}

impl SwarmHost {
    async fn list_node(&self, node: NodeId) -> Result<Vec<ContainerInfo>> {
        let listed = async { self.link(node).await?.list().await }.await;
        let gateway = self.gateway().await;
        let store = self.store()?;
        if !is_ready(&store, node) {
            return Ok(Vec::new());
        }
        // A node that returns still has the containers that were given up.
        let current = |info: ContainerInfo| {
            Some(shown(&store, &jobs::by_id(&store, &info.id).filter(|job| job.node == node)?, gateway, info))
        };
        Ok(listed?.into_iter().filter_map(current).collect())
    }

    async fn archive<T: DeserializeOwned>(&self, target: &str, call: ContainerCall) -> Result<(T, Archive)> {
        let (_, mut from) = self.stream(target, call).await?;
        Ok((from.receive().await?, streams::receive_archive(from)))
    }

    /// Changes a job and then its container, even if the client leaves. If the node refuses, the job gets the change `undo`.
    async fn change_both<T: DeserializeOwned + Send + 'static>(
        &self,
        job: &Job,
        change: JobChange,
        call: ContainerCall,
        undo: JobChange,
    ) -> Result<T> {
        let (host, job) = (self.clone(), job.clone());
        let both = tokio::spawn(async move {
            host.change(&job, change).await?;
            let changed = host.call_job::<T>(&job, call).await;
            if changed.is_err() {
                host.change(&job, undo).await?;
            }
            changed
        });
        both.await.map_err(|panic| ControlError::new(Code::Internal, format!("change a container: {panic}")))?
    }
}

#[async_trait]
impl Containers for SwarmHost {
    async fn probe(&self, _: &str, _: &ProbeRequest) -> Result<PortAnswers> {
        crate::not_offered()
    }

    async fn dial(&self, _: &str, _: u16) -> Result<tokio::net::TcpStream> {
        crate::not_offered()
    }

    async fn list(&self) -> Result<Vec<ContainerInfo>> {
        let nodes: BTreeSet<NodeId> = jobs::all(&*self.store()?).map(|job| job.node).collect();
        let mut all = Vec::new();
        for listed in join_all(nodes.into_iter().map(|node| self.list_node(node))).await {
            all.extend(listed?);
        }
        all.sort_by_cached_key(|info| Reverse(info.created));
        Ok(all)
    }

    async fn count(&self) -> ContainerCount {
        let all = self.list().await.unwrap_or_default();
        let paused = all.iter().filter(|info| info.paused).count();
        let running = all.iter().filter(|info| info.pid != 0 && !info.paused).count();
        ContainerCount { running, paused, stopped: all.len() - running - paused }
    }

    async fn get(&self, target: &str) -> Result<ContainerInfo> {
        let job = self.job(target).await?;
        // Callers continue with this ID, so a node must not be able to choose it.
        let info = self.container_of(&job).await?.filter(|info| info.id == job.container());
        let gateway = self.gateway().await;
        Ok(shown(&*self.store()?, &job, gateway, info.ok_or_else(|| jobs::no_container(target))?))
    }

    async fn create(&self, request: CreateContainer) -> Result<String> {
        self.create_container(request).await
    }

    async fn start(&self, target: &str) -> Result<()> {
        self.start_published(target, ContainerCall::Start).await
    }

    async fn restart(&self, target: &str, timeout: Option<i64>, signal: Option<&str>) -> Result<()> {
        self.start_published(target, ContainerCall::Restart { timeout, signal: signal.map(str::to_owned) }).await
    }

    async fn stop(&self, target: &str, timeout: Option<i64>, signal: Option<&str>) -> Result<()> {
        self.call_container(target, ContainerCall::Stop { timeout, signal: signal.map(str::to_owned) }).await
    }

    async fn kill(&self, target: &str, signal: Option<&str>) -> Result<()> {
        self.call_container(target, ContainerCall::Kill { signal: signal.map(str::to_owned) }).await
    }

    async fn pause(&self, target: &str) -> Result<()> {
        self.call_container(target, ContainerCall::Pause).await
    }

    async fn unpause(&self, target: &str) -> Result<()> {
        self.call_container(target, ContainerCall::Unpause).await
    }

    async fn detached(&self, target: &str) -> Result<()> {
        self.call_container(target, ContainerCall::Detached).await
    }

    async fn resize(&self, target: &str, height: u16, width: u16) -> Result<()> {
        self.call_container(target, ContainerCall::Resize { height, width }).await
    }

    async fn usage(&self, target: &str) -> Result<Option<Usage>> {
        self.call_container(target, ContainerCall::Usage).await
    }

    async fn processes(&self, target: &str) -> Result<Vec<Process>> {
        self.call_container(target, ContainerCall::Processes).await
    }

    async fn size(&self, target: &str) -> Result<u64> {
        self.call_container(target, ContainerCall::Size).await
    }

    async fn path_stat(&self, target: &str, path: &str) -> Result<PathStat> {
        self.call_container(target, ContainerCall::PathStat(path.to_owned())).await
    }

    async fn changes(&self, target: &str) -> Result<Vec<FilesystemChange>> {
        self.call_container(target, ContainerCall::Changes).await
    }

    async fn remove(&self, target: &str, force: bool, volumes: bool) -> Result<()> {
        // The client does not need the container, so it does not wait for the return of its node.
        let lost = self.store().map(|store| jobs::find(&store, target).ok().filter(|job| is_down(&store, job.node)))?;
        if force && let Some(job) = lost {
            return self.delete_job(job.service.id).await;
        }
        let Err(error) = self.call_container::<()>(target, ContainerCall::Remove { force, volumes }).await else {
            return Ok(());
        };
        let store = self.store()?;
        let is_unplaced = |id| store.tasks_of_service(id).all(|task| task.status.state < TaskState::Assigned);
        let job = match error.code {
            // The node removes the container when it returns.
            Code::Unavailable if force => jobs::find(&store, target).ok().map(|job| job.service.id),
            // The job holds the name while it waits for a node.
            Code::NotFound => jobs::named(&store, target).map(|job| job.id).filter(|id| is_unplaced(*id)),
            _ => None,
        };
        self.delete_job(job.ok_or(error)?).await
    }

    async fn remove_link(&self, name: &str) -> Result<()> {
        let parts = name.trim_start_matches('/').split_once('/');
        let (parent, alias) = parts.ok_or_else(|| invalid("Conflict, cannot remove the default link name of the container"))?;
        self.call_container(parent, ContainerCall::RemoveLink(alias.to_owned())).await
    }

    async fn rename(&self, target: &str, name: &str) -> Result<()> {
        let job = self.job(target).await?;
        let name = name.strip_prefix('/').unwrap_or(name).to_owned();
        if name.is_empty() {
            return Err(invalid("Neither old nor new names may be empty"));
        }
        self.await_name(&name).await?;
        let undo = JobChange::Rename(job.name().to_owned());
        self.change_both(&job, JobChange::Rename(name.clone()), ContainerCall::Rename(name), undo).await
    }

    async fn update(&self, target: &str, limits: NewLimits) -> Result<Vec<String>> {
        guard::limits(self.allowed, &limits.limits)?;
        let job = self.job(target).await?;
        let mut host = self.get(target).await?.host;
        host.memory = limits.memory.unwrap_or(host.memory);
        host.nano_cpus = limits.nano_cpus.unwrap_or(host.nano_cpus);
        host.limits.change(limits.limits.clone());
        let (before, after) = (&job.service.spec.task.resources, reservations(&host));
        let call = ContainerCall::Update(Box::new(limits));
        if *before == after {
            return self.call_job(&job, call).await;
        }
        self.change_both(&job, JobChange::Reserve(after), call, JobChange::Reserve(before.clone())).await
    }

    async fn wait(&self, target: &str, condition: WaitCondition) -> Result<ExitFuture> {
        let job = self.job(target).await?;
        let (_, from) = self
            .stream(&job.container(), ContainerCall::Wait(condition))
            .await
            .map_err(|error| jobs::as_named(error, &job, target))?;
        Ok(Box::pin(self.clone().await_exit(job, condition, from)))
    }

    async fn attach(&self, target: &str, options: AttachOptions) -> Result<Stdio> {
        self.stream(target, ContainerCall::Attach(options)).await.map(streams::receive_stdio)
    }

    async fn logs(&self, target: &str, options: LogOptions) -> Result<mpsc::Receiver<LogRecord>> {
        let (_, from) = self.stream(target, ContainerCall::Logs(options)).await?;
        let lost = |error| LogRecord {
            stderr: true,
            time: now().rfc3339(),
            line: format!("skep: {error}\n"),
            attrs: Default::default(),
        };
        Ok(streams::receive_items(from, |record| record, lost))
    }

    async fn ps(&self, target: &str, arguments: &str) -> Result<ProcessTable> {
        guard::ps(self.allowed, arguments)?;
        self.call_container(target, ContainerCall::Ps(arguments.to_owned())).await
    }

    async fn copy_out(&self, target: &str, path: &str) -> Result<(PathStat, Archive)> {
        self.archive(target, ContainerCall::CopyOut(path.to_owned())).await
    }

    async fn copy_in(&self, target: &str, path: &str, options: CopyOptions, archive: Upload) -> Result<()> {
        let job = self.job(target).await?;
        let call = Call::Container(job.container(), ContainerCall::CopyIn(path.to_owned(), options));
        let (mut to, mut from) = self.link(job.node).await?.channel.open(call).await?;
        streams::beside(from.answer(), streams::send_upload(&mut to, archive)).await
    }

    async fn export(&self, target: &str) -> Result<Archive> {
        self.archive(target, ContainerCall::Export).await.map(|((), archive)| archive)
    }

    async fn layer(&self, target: &str, pause: bool) -> Result<(ContainerInfo, Archive)> {
        let (mut info, archive) = self.archive::<ContainerInfo>(target, ContainerCall::Layer { pause }).await?;
        // The new image would inherit them.
        info.config.labels.retain(|key, _| key != TASK_LABEL && !NODE_LABELS.contains(&key.as_str()));
        Ok((info, archive))
    }

    async fn counters(&self) -> Result<HostCounters> {
        not_offered()
    }

    async fn load_now(&self) -> Result<HostLoad> {
        not_offered()
    }

    async fn load_history(&self, _: &LoadFilter) -> LoadHistory {
        LoadHistory::default()
    }
}
