//! Finds containers in the tables of this manager, and changes their hidden jobs. Only hidden jobs are ever found, so no client reaches the
//! containers of services or of a host.

use std::sync::Arc;
use std::time::Duration;

use serde::de::DeserializeOwned;
use skep_engine_api::Result;
use skep_state::Store;
use skep_types::container::ContainerInfo;
use skep_types::control::{Code, ControlError, ControlRequest, ControlResponse};
use skep_types::object::{Service, Task};
use skep_types::swarm_host::{JobChange, container_id, job_name};
use skep_types::{NodeId, ServiceId};

use crate::channel::{Receiver, Sender};
use crate::links::Link;
use crate::mounts::DOCKER_SOCKET;
use crate::protocol::{Call, ContainerCall};
use crate::returns::is_down;
use crate::{SwarmHost, invalid};

/// Number of digits at the start of a container's ID that are the ID of its job.
pub(crate) const JOB_DIGITS: usize = 32;
/// Time in which the tables show what a node has done, even during an election.
pub(crate) const REPORTED: Duration = Duration::from_secs(3);
/// Time for which a job may have neither a container nor an order before another client gets its name. An order takes milliseconds.
const VACANCY: Duration = Duration::from_secs(1);

/// A hidden job whose task has a node.
#[derive(Debug, Clone)]
pub(crate) struct Job {
    pub(crate) service: Arc<Service>,
    pub(crate) task: Arc<Task>,
    pub(crate) node: NodeId,
}

impl Job {
    pub(crate) fn of(store: &Store, service: &Arc<Service>) -> Option<Self> {
        let task = store.tasks_of_service(service.id).next().filter(|task| task.is_container())?;
        Some(Self { service: Arc::clone(service), task: Arc::clone(task), node: task.node? })
    }

    pub(crate) fn name(&self) -> &str {
        self.service.spec.container_name().unwrap_or_default()
    }

    pub(crate) fn container(&self) -> String {
        container_id(&self.task)
    }

    pub(crate) fn has_socket(&self) -> bool {
        self.service.spec.task.container.mounts.iter().any(|mount| mount.source == DOCKER_SOCKET)
    }
}

pub(crate) fn all(store: &Store) -> impl Iterator<Item = Job> {
    store.container_jobs().filter_map(|service| Job::of(store, service))
}

pub(crate) fn by_id(store: &Store, id: &str) -> Option<Job> {
    let service = ServiceId(u128::from_str_radix(id.get(..JOB_DIGITS)?, 16).ok()?);
    Job::of(store, store.service(service)?).filter(|job| job.container().starts_with(id))
}

pub(crate) fn named<'a>(store: &'a Store, name: &str) -> Option<&'a Arc<Service>> {
    store.service_by_name(&job_name(name.strip_prefix('/').unwrap_or(name)))
}

pub(crate) fn no_container(target: &str) -> ControlError {
    ControlError::new(Code::NotFound, format!("No such container: {target}"))
}

/// Finds a container by its ID, its name or a unique prefix of its ID.
pub(crate) fn find(store: &Store, target: &str) -> Result<Job> {
    if let Some(job) = by_id(store, target).or_else(|| Job::of(store, named(store, target)?)) {
        return Ok(job);
    }
    let mut matching = all(store).filter(|job| !target.is_empty() && job.container().starts_with(target));
    match (matching.next(), matching.next()) {
        (Some(job), None) => Ok(job),
        (Some(_), Some(_)) => Err(invalid(format!("multiple IDs found with provided prefix: {target}"))),
        (None, _) => Err(no_container(target)),
    }
}

/// Replaces the container ID in a node's not-found error with the name that the client used.
pub(crate) fn as_named(error: ControlError, job: &Job, target: &str) -> ControlError {
    if error.code == Code::NotFound {
        ControlError::new(error.code, error.message.replace(&job.container(), target))
    } else {
        error
    }
}

impl SwarmHost {
    /// Returns this manager's tables. They may lack the writes of the last milliseconds, but need no leader.
    pub(crate) fn store(&self) -> Result<Arc<Store>> {
        // Empty tables would hide all containers, and let the guards overlook all services.
        let store = Some(self.node.manager()?.store()).filter(|store| store.applied() > 0);
        store.ok_or_else(|| ControlError::new(Code::Unavailable, "this manager is still starting: try again"))
    }

    pub(crate) async fn current_store(&self) -> Result<Arc<Store>> {
        self.node.manager()?.current_store().await
    }

    /// Reads an object from the tables. Only a missing one costs a request to the leader.
    pub(crate) async fn look_up<T>(&self, read: impl Fn(&Store) -> Result<T>) -> Result<T> {
        let found = read(&*self.store()?);
        match found {
            Err(error) if error.code == Code::NotFound => read(&*self.current_store().await?),
            found => found,
        }
    }

    /// Waits until `read` returns a value.
    pub(crate) async fn until<T>(&self, mut read: impl FnMut(&Store) -> Option<T>) -> Result<T> {
        loop {
            let seen = self.node.moment();
            if let Some(value) = read(&*self.store()?) {
                return Ok(value);
            }
            self.node.changed(&seen).await;
        }
    }

    /// Gives the tables some time to meet a condition. If they do not, the next step fails with the reason.
    pub(crate) async fn settle(&self, is_met: impl Fn(&Store) -> bool) {
        let _ = tokio::time::timeout(REPORTED, self.until(|store| is_met(store).then_some(()))).await;
    }

    /// Finds a container, also by the name of a link, such as `web/db`.
    pub(crate) async fn job(&self, target: &str) -> Result<Job> {
        let Some((parent, alias)) = target.trim_start_matches('/').split_once('/') else {
            return self.look_up(|store| find(store, target)).await;
        };
        let parent = find(&*self.store()?, parent).map_err(|_| no_container(target))?;
        let links = self.container_of(&parent).await?.map(|info| info.host.sharing.links).unwrap_or_default();
        let link = links.iter().find(|link| link.alias == alias).ok_or_else(|| no_container(target))?;
        // The node has named this container, so it must be one of its own.
        find(&*self.store()?, &link.container).ok().filter(|job| job.node == parent.node).ok_or_else(|| no_container(target))
    }

    /// Runs a call on the node of a job. While the node is down, it waits until the node returns or the container is given up.
    async fn on_node<T, F>(&self, job: &Job, call: impl FnOnce(Arc<Link>) -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        let link = match self.link(job.node).await {
            Err(_) if is_down(&*self.store()?, job.node) => {
                self.await_return(job).await?;
                self.link(job.node).await?
            }
            opened => opened?,
        };
        match call(link).await {
            // The node may have received the call, so it is not repeated.
            Err(error) if error.code == Code::Unavailable => self.await_return(job).await.and(Err(error)),
            answer => answer,
        }
    }

    pub(crate) async fn call_job<T: DeserializeOwned>(&self, job: &Job, call: ContainerCall) -> Result<T> {
        let call = Call::Container(job.container(), call);
        self.on_node(job, |link| async move { link.call(call).await }).await
    }

    pub(crate) async fn call_container<T: DeserializeOwned>(&self, target: &str, call: ContainerCall) -> Result<T> {
        let job = self.job(target).await?;
        self.call_job(&job, call).await.map_err(|error| as_named(error, &job, target))
    }

    pub(crate) async fn stream(&self, target: &str, call: ContainerCall) -> Result<(Sender, Receiver)> {
        let job = self.job(target).await?;
        let call = Call::Container(job.container(), call);
        let opened = self.on_node(&job, |link| async move { link.stream(call).await }).await;
        opened.map_err(|error| as_named(error, &job, target))
    }

    /// Returns the container of a job, or `None` if its node has none.
    pub(crate) async fn container_of(&self, job: &Job) -> Result<Option<ContainerInfo>> {
        match self.call_job(job, ContainerCall::Get).await {
            Err(error) if error.code == Code::NotFound => Ok(None),
            found => found.map(Some),
        }
    }

    /// True if the container of a job was removed, or if the manager that wanted to create it has failed.
    async fn is_vacant(&self, job: &Job) -> Result<bool> {
        let is_creating: bool = self.link(job.node).await?.call(Call::IsCreating(job.task.id)).await?;
        Ok(!is_creating && self.container_of(job).await?.is_none())
    }

    /// Waits for the end of a job without a container. `rm` does not wait for that, because few clients need it. If the job stays, the caller's
    /// next step names it.
    pub(crate) async fn await_removal(&self, job: &Job) {
        if self.await_return(job).await.is_err() || self.is_vacant(job).await != Ok(true) {
            return;
        }
        let deleted = self.until(|store| store.service(job.service.id).is_none().then_some(()));
        if tokio::time::timeout(VACANCY, deleted).await.is_err() && self.is_vacant(job).await == Ok(true) {
            let _ = self.delete_job(job.service.id).await;
        }
    }

    /// Waits until the name of a removed container is free.
    pub(crate) async fn await_name(&self, name: &str) -> Result<()> {
        if let Some(job) = self.store().map(|store| Job::of(&store, named(&store, name)?))? {
            self.await_removal(&job).await;
        }
        Ok(())
    }

    /// Sends a request to the leader, and waits until this manager's tables have the result.
    pub(crate) async fn write(&self, request: ControlRequest) -> Result<ControlResponse> {
        let response = self.node.call_for(&skep_api::current_client(), request).await?;
        self.current_store().await?;
        Ok(response)
    }

    pub(crate) async fn change(&self, job: &Job, change: JobChange) -> Result<()> {
        self.write(ControlRequest::ChangeJob(job.service.id, change)).await.map(drop)
    }

    /// Deletes a job. Its node then removes the container, if there is one.
    pub(crate) async fn delete_job(&self, id: ServiceId) -> Result<()> {
        match self.write(ControlRequest::RemoveService { target: id.to_string() }).await {
            Err(error) if error.code != Code::NotFound => Err(error),
            _ => Ok(()),
        }
    }
}
