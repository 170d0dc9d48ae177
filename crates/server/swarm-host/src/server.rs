//! Carries out the calls of managers on this node's engine.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::{Arc, Mutex};

use futures_util::{FutureExt, TryFutureExt};
use skep_api::ApiState;
use skep_engine_api::{Archive, NewVolume, Result};
use skep_runner::TaskRunner;
use skep_types::TaskId;
use skep_types::container::{ContainerInfo, CreateContainer, VolumeInfo};
use skep_types::control::{Code, ControlError};
use skep_types::swarm_host::{OWNER_LABEL, is_swarm_container};
use skep_types::sync::lock;
use tokio::io::DuplexStream;

use crate::channel::{self, Receiver, Sender, encode};
use crate::protocol::{Call, ContainerCall, ExecCall, ListHead, VolumeCall};
use crate::socket::{ForwardedSockets, SocketQueue};
use crate::{events, guard, streams};

/// The part of the swarm socket on each node.
pub struct NodeServer {
    pub(crate) local: ApiState,
    pub(crate) runner: Arc<TaskRunner>,
    sockets: ForwardedSockets,
    /// Tasks with an open [`Call::Create`].
    creating: Mutex<BTreeSet<TaskId>>,
}

/// The state of a tunnel.
struct TunnelState {
    list: Mutex<KnownList>,
    connections: SocketQueue,
}

/// The last list of containers in a tunnel. Both ends keep it, so that `ps` transfers only what has changed.
#[derive(Default)]
pub(crate) struct KnownList {
    pub(crate) number: u64,
    pub(crate) containers: BTreeMap<String, ContainerInfo>,
}

impl KnownList {
    /// Replaces the list, and encodes the difference for a manager that has the list `known`.
    fn advance(&mut self, known: u64, now: impl Iterator<Item = ContainerInfo>) -> Result<Vec<u8>> {
        let is_known = known == self.number;
        let mut before = std::mem::take(&mut self.containers);
        self.number += 1;
        let mut changed = Vec::new();
        for info in now {
            if !is_known || before.remove(&info.id).as_ref() != Some(&info) {
                changed.push(encode(&info)?);
            }
            self.containers.insert(info.id.clone(), info);
        }
        let head =
            ListHead { number: self.number, removed: is_known.then(|| before.into_keys().collect()), changed: changed.len() };
        Ok([encode(&head)?, changed.concat()].concat())
    }
}

impl NodeServer {
    /// Serves the objects in `local`. The sockets for containers are created below `exec_root` when one needs them.
    #[must_use]
    pub fn new(local: ApiState, runner: Arc<TaskRunner>, exec_root: &Path) -> Self {
        Self { local, runner, sockets: ForwardedSockets::new(exec_root), creating: Mutex::default() }
    }

    /// Serves a manager until its tunnel closes.
    pub async fn serve(self: Arc<Self>, io: DuplexStream) {
        let tunnel = Arc::new(TunnelState { list: Mutex::default(), connections: self.sockets.queue() });
        let begin = |mut to: Sender, from| {
            let (server, tunnel) = (Arc::clone(&self), Arc::clone(&tunnel));
            tokio::spawn(async move {
                // An error was sent to the manager, or means that it has left.
                let _ = server.call(&tunnel, &mut to, from).await;
                to.finish().await;
            });
        };
        if let Err(error) = channel::accept(io, begin).await {
            tracing::debug!(%error, "swarm socket: the tunnel of a manager has ended");
        }
    }

    async fn call(&self, tunnel: &TunnelState, to: &mut Sender, mut from: Receiver) -> Result<()> {
        let call = match from.receive().await {
            Ok(call) => call,
            // The call may be one of a later release.
            Err(error) => return to.send(Result::<()>::Err(error)).await,
        };
        match call {
            Call::List { known } => {
                let all = to.confirm(self.local.containers.list()).await?;
                let own = all.into_iter().filter(|info| is_swarm_container(&info.id, &info.config.labels));
                let difference = lock(&tunnel.list).advance(known, own.map(|info| self.sockets.hide(info)))?;
                to.send_encoded(difference).await
            }
            Call::Create { task, request, volumes } => {
                lock(&self.creating).insert(task);
                let answered = to.answer(self.create(tunnel, task, *request, volumes)).await;
                lock(&self.creating).remove(&task);
                answered
            }
            Call::IsCreating(task) => to.answer(async { Ok(lock(&self.creating).contains(&task)) }).await,
            Call::Container(id, call) => self.container(&id, call, to, from).await,
            Call::Volume(call) => self.volume(call, to).await,
            Call::Events { after } => events::send(&self.local, after, to).await,
            Call::Routed(task) => to.answer(self.await_routes(task).map(Ok)).await,
            Call::Listeners => to.answer(crate::listeners::of_this_host()).await,
            Call::Gateway => to.answer(async { Ok(self.gateway().await) }).await,
            Call::Resume(ids) => to.answer(self.resume(&ids)).await,
            Call::Introduce(manager) => {
                self.sockets.introduce(&tunnel.connections, manager);
                to.send(Result::Ok(())).await
            }
            Call::Accept => {
                let (read, write) = to.confirm(tunnel.connections.next()).await?.into_split();
                // The connection ends with the last response, or with an error if the container has closed it.
                let _ = streams::beside(streams::write_upload(&mut from, write), streams::send_upload(to, read)).await;
                Ok(())
            }
        }
    }

    async fn create(
        &self,
        tunnel: &TunnelState,
        task: TaskId,
        mut request: CreateContainer,
        volumes: Vec<NewVolume>,
    ) -> Result<()> {
        for volume in volumes {
            self.create_volume(volume).await?;
        }
        request.volume_labels.insert(OWNER_LABEL.to_owned(), String::new());
        self.sockets.mount(&mut request.host, &tunnel.connections)?;
        self.runner.order(task, request).await
    }

    /// Starts the oldest containers first, because later ones may need their namespaces.
    async fn resume(&self, ids: &BTreeSet<String>) -> Result<()> {
        let mut kept = self.local.containers.list().await?;
        kept.retain(|info| ids.contains(&info.id));
        kept.sort_by_key(|info| info.created);
        for info in kept {
            let started = async {
                // A running container needs it for its next restart.
                self.sockets.provide_for(&info.host)?;
                if info.pid == 0 { self.runner.resume(&info.id).await } else { Ok(()) }
            };
            if let Err(error) = started.await {
                tracing::warn!(container = info.id, %error, "swarm socket: a container with a restart policy did not start");
            }
        }
        Ok(())
    }

    async fn container(&self, id: &str, call: ContainerCall, to: &mut Sender, from: Receiver) -> Result<()> {
        let ApiState { containers, networks, execs, .. } = &self.local;
        let provide = async || self.sockets.provide_for(&containers.get(id).await?.host);
        match call {
            ContainerCall::Get => to.answer(async { Ok(self.sockets.hide(containers.get(id).await?)) }).await,
            ContainerCall::Start => to.answer(provide().and_then(|()| containers.start(id))).await,
            ContainerCall::Stop { timeout, signal } => to.answer(containers.stop(id, timeout, signal.as_deref())).await,
            ContainerCall::Restart { timeout, signal } => {
                to.answer(provide().and_then(|()| containers.restart(id, timeout, signal.as_deref()))).await
            }
            ContainerCall::Kill { signal } => to.answer(containers.kill(id, signal.as_deref())).await,
            ContainerCall::Remove { force, volumes } => to.answer(containers.remove(id, force, volumes)).await,
            ContainerCall::RemoveLink(alias) => to.answer(self.remove_link(id, &alias)).await,
            ContainerCall::Pause => to.answer(containers.pause(id)).await,
            ContainerCall::Unpause => to.answer(containers.unpause(id)).await,
            ContainerCall::Rename(name) => to.answer(containers.rename(id, &name)).await,
            ContainerCall::Update(limits) => to.answer(containers.update(id, *limits)).await,
            ContainerCall::Wait(condition) => {
                let exit = to.confirm(containers.wait(id, condition)).await?;
                to.answer(async { Ok(exit.await) }).await
            }
            ContainerCall::Attach(options) => {
                let stdio = to.confirm(containers.attach(id, options)).await?;
                streams::serve_stdio(to, from, stdio).await
            }
            ContainerCall::Detached => to.answer(containers.detached(id)).await,
            ContainerCall::Resize { height, width } => to.answer(containers.resize(id, height, width)).await,
            ContainerCall::Logs(options) => {
                let records = to.confirm(containers.logs(id, options)).await?;
                streams::send_items(to, records, |record| record).await
            }
            ContainerCall::Usage => to.answer(containers.usage(id)).await,
            ContainerCall::Processes => to.answer(containers.processes(id)).await,
            ContainerCall::Ps(arguments) => to.answer(containers.ps(id, &arguments)).await,
            ContainerCall::Size => to.answer(containers.size(id)).await,
            ContainerCall::PathStat(path) => to.answer(containers.path_stat(id, &path)).await,
            ContainerCall::CopyOut(path) => with_archive(to, containers.copy_out(id, &path)).await,
            ContainerCall::CopyIn(path, options) => {
                to.answer(containers.copy_in(id, &path, options, streams::receive_upload(from))).await
            }
            ContainerCall::Changes => to.answer(containers.changes(id)).await,
            ContainerCall::Export => with_archive(to, async { Ok(((), containers.export(id).await?)) }).await,
            ContainerCall::Layer { pause } => with_archive(to, containers.layer(id, pause)).await,
            ContainerCall::Connect(join) => to.answer(networks.connect(&join.network.clone(), id, *join)).await,
            ContainerCall::Disconnect { network, force } => to.answer(networks.disconnect(&network, id, force)).await,
            ContainerCall::CreateExec(config) => to.answer(execs.create(id, *config)).await,
            ContainerCall::Exec(exec, call) => self.exec(id, &exec, call, to, from).await,
        }
    }

    async fn remove_link(&self, id: &str, alias: &str) -> Result<()> {
        let name = self.local.containers.get(id).await?.name;
        self.local.containers.remove_link(&format!("{name}/{alias}")).await
    }

    async fn exec(&self, container: &str, id: &str, call: ExecCall, to: &mut Sender, from: Receiver) -> Result<()> {
        let execs = &self.local.execs;
        if let Err(error) = execs.get(id).await.and_then(|exec| guard::own_exec(&exec, container)) {
            return to.send(Result::<()>::Err(error)).await;
        }
        match call {
            ExecCall::Get => to.answer(execs.get(id)).await,
            ExecCall::Check => to.answer(execs.check(id)).await,
            ExecCall::Start => {
                let stdio = to.confirm(execs.start(id)).await?;
                streams::serve_stdio(to, from, stdio).await
            }
            ExecCall::Detached => to.answer(execs.detached(id)).await,
            ExecCall::HangUp => to.answer(execs.hang_up(id)).await,
            ExecCall::Resize { height, width } => to.answer(execs.resize(id, height, width)).await,
        }
    }

    async fn volume(&self, call: VolumeCall, to: &mut Sender) -> Result<()> {
        let volumes = &self.local.volumes;
        match call {
            VolumeCall::List => {
                let own = volumes.list().await.0.into_iter().flat_map(guard::own_volume);
                to.send(Result::<Vec<_>>::Ok(own.collect())).await
            }
            VolumeCall::Get(name) => to.answer(self.own_volume(&name)).await,
            VolumeCall::Create(volume) => to.answer(self.create_volume(volume)).await,
            VolumeCall::Remove(name) => {
                to.answer(async { volumes.remove(&self.own_volume(&name).await?.name, false).await }).await
            }
            VolumeCall::Size(name) => to.answer(async { volumes.size(&self.own_volume(&name).await?.name).await }).await,
        }
    }

    async fn own_volume(&self, name: &str) -> Result<VolumeInfo> {
        guard::own_volume(self.local.volumes.get(name).await?)
    }

    async fn create_volume(&self, mut volume: NewVolume) -> Result<VolumeInfo> {
        volume.labels.insert(OWNER_LABEL.to_owned(), String::new());
        match self.own_volume(&volume.name).await {
            // If another client has just created the volume, it keeps its labels.
            Err(ControlError { code: Code::NotFound, .. }) => guard::own_volume(self.local.volumes.create(volume).await?),
            found => found,
        }
    }
}

async fn with_archive<T: serde::Serialize>(to: &mut Sender, work: impl Future<Output = Result<(T, Archive)>>) -> Result<()> {
    let (head, archive) = to.confirm(work).await?;
    to.send(head).await?;
    streams::send_archive(to, archive).await
}

#[cfg(test)]
mod tests {
    use super::*;

    fn advance(list: &mut KnownList, known: u64, now: &[(&str, i32)]) -> (Option<Vec<String>>, usize) {
        let info = |(id, pid): &(&str, i32)| ContainerInfo { id: (*id).to_owned(), pid: *pid, ..ContainerInfo::default() };
        let bytes = list.advance(known, now.iter().map(info)).unwrap();
        let length = u32::from_be_bytes(bytes[..4].try_into().unwrap()) as usize;
        let head: ListHead = skep_msgpack::from_slice(&bytes[4..4 + length]).unwrap();
        (head.removed, head.changed)
    }

    #[test]
    fn list_has_only_changes_unless_the_manager_missed_one() {
        let mut list = KnownList::default();
        assert_eq!(advance(&mut list, 0, &[("a", 1), ("b", 2), ("c", 3)]), (Some(vec![]), 3));
        assert_eq!(advance(&mut list, 1, &[("a", 1), ("b", 0)]), (Some(vec!["c".to_owned()]), 1));
        assert_eq!(advance(&mut list, 1, &[("a", 1), ("b", 0)]), (None, 2));
    }
}
