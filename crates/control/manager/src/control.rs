//! Requests from operators, answered by the leader. Each one starts with a read barrier, so that answers never come
//! from outdated tables.

mod backup;
mod backup_now;
mod cluster;
mod container;
mod expiry;
mod file;
mod group;
mod history;
mod hosts;
pub(crate) mod lists;
mod lookup;
mod moving;
mod named_target;
mod network;
mod node;
mod options;
mod program;
mod rebalance;
mod restore;
mod scale;
mod schedule;
mod service;
mod settings;
mod standby;
mod traefik;
mod userns;
mod validate;
mod volume;

pub(crate) use backup::{access as backup_access, keeper as backup_keeper, secret_access};
pub use cluster::{check_labels, shown};
pub(crate) use file::add as add_file;
pub(crate) use history::{changes as recorded_changes, needed_images, remove as record_removal};
pub(crate) use hosts::{OwnCertificates, needs_dns_hook, status as entry_status};
pub(crate) use lookup::{network as find_network, node as find_node, service as find_service, task as find_task};
pub(crate) use moving::follow_constraints;
pub(crate) use network::add as add_network;
pub(crate) use node::check_old_manager;
pub(crate) use node::removal as node_removal;
pub(crate) use restore::scheduled;
pub(crate) use service::{DecisionError, add as add_service, delete as delete_service, replace_spec};
pub(crate) use validate::reads_of_files;

use std::iter::once;

use skep_types::alert::AlertRequest;
use skep_types::control::{ControlError, ControlRequest, ControlResponse, TaskSelection};
use skep_types::deploy::DeployRequest;
use skep_types::moving::MoveRequest;
use skep_types::page::PageRequest;
use skep_types::restore::BackupGoal;
use skep_types::site::EntryRequest;

use crate::alerts;
use crate::certificates;
use crate::page_access;
use crate::shared::Shared;
use crate::tokens;

/// Waits until the tables contain everything that was committed before the request. Returns false if this manager is no
/// longer the leader; the caller must then ask the next one.
///
/// # Errors
/// Fails if there is no quorum.
pub(crate) async fn catch_up(shared: &Shared, request: &ControlRequest) -> Result<bool, ControlError> {
    let own = async { shared.raft.read_barrier().await.is_ok() };
    // Reads may run on busy threads of the daemon, where they would hold up the shared barrier.
    let barrier = async { if writes(request) { shared.barrier.pass(own).await } else { own.await } };
    tokio::select! {
        biased;
        is_current = barrier => Ok(is_current),
        () = shared.quorum_lost() => Err(shared.no_leader()),
    }
}

/// Answers a request. Must be called after [`catch_up`], or by [`crate::reads`].
pub(crate) async fn answer(shared: &Shared, r: ControlRequest) -> Result<ControlResponse, ControlError> {
    crate::deploys::survey_workers(shared, &r).await;
    let store = shared.store();
    match r {
        ControlRequest::GetCluster => cluster::get(&store),
        ControlRequest::CreateJoinToken { role, lifetime, uses } => tokens::create(shared, role, lifetime, uses).await,
        ControlRequest::PageAccess(PageRequest::List) => page_access::list(&store, shared.clock.now()),
        ControlRequest::PageAccess(request) => page_access::answer(shared, request).await,
        ControlRequest::StackKey(request) => crate::stack_keys::answer(shared, &request).await,
        ControlRequest::GetUnlockKey => cluster::unlock_key(&store),
        ControlRequest::GetStatus => Ok(ControlResponse::Status(Box::new(shared.status()))),
        ControlRequest::GetApplied => Ok(ControlResponse::Applied(store.applied())),
        ControlRequest::UpdateCluster { version, spec, rotate_worker, rotate_manager, rotate_unlock } => {
            let rotate = cluster::Rotate { worker: rotate_worker, manager: rotate_manager, unlock: rotate_unlock };
            cluster::update(shared, version, &spec, rotate).await
        }
        ControlRequest::ListNodes => {
            Ok(lists::nodes(shared, &store, store.nodes(), &lists::health(shared, &store, store.nodes())))
        }
        ControlRequest::GetNode { target } => {
            let node = lookup::node(&store, &target)?;
            Ok(lists::nodes(shared, &store, once(&node), &lists::health(shared, &store, once(&node))))
        }
        ControlRequest::UpdateNode { target, version, spec } => node::update(shared, &target, version, &spec).await,
        ControlRequest::RemoveNode { target, force } => node::remove(shared, &target, force).await,
        ControlRequest::NodeLeaves { node } => node::leaves(shared, node).await,
        ControlRequest::CreateService { spec } => {
            // While a snapshot is held, each write copies the parts of the tables that it changes.
            drop(store);
            service::create(shared, *spec).await
        }
        ControlRequest::ListServices => {
            Ok(ControlResponse::Services(store.visible_services().map(|service| store.shown(service)).collect()))
        }
        ControlRequest::GetService { target } => {
            lookup::service(&store, &target).map(|x| ControlResponse::Services(vec![store.shown(&x)]))
        }
        ControlRequest::UpdateService { target, version, spec, rollback } => {
            service::update(shared, &target, version, &spec, rollback).await
        }
        ControlRequest::RemoveService { target } => service::remove(shared, &target).await,
        ControlRequest::ChangeJob(id, change) => {
            drop(store);
            container::change(shared, id, &change).await
        }
        ControlRequest::RebalanceService { target } => rebalance::request(shared, &target).await,
        ControlRequest::ListTasks => Ok(lists::tasks(&store, &TaskSelection::default())),
        ControlRequest::CountTasks => Ok(lists::counts(&store)),
        ControlRequest::SelectTasks(selection) => Ok(lists::tasks(&store, &selection)),
        ControlRequest::GetTask { target } => {
            lookup::task(&store, &target).map(|t| ControlResponse::Tasks(vec![lists::task_view(&store, &t)]))
        }
        ControlRequest::CreateNetwork { spec } => network::create(shared, &spec).await,
        ControlRequest::ListNetworks => Ok(ControlResponse::Networks(store.networks().cloned().collect())),
        ControlRequest::GetNetwork { target } => lookup::network(&store, &target).map(|n| ControlResponse::Networks(vec![n])),
        ControlRequest::GetNetworkAddresses { network } => {
            Ok(ControlResponse::Addresses(store.used_addresses(network).collect()))
        }
        ControlRequest::RemoveNetwork { target } => network::remove(shared, &target).await,
        ControlRequest::CreateFile { spec } => file::create(shared, &spec).await,
        ControlRequest::ListFiles { kind } => Ok(file::list(&store, kind)),
        ControlRequest::GetFile { kind, target } => file::get(&store, kind, &target),
        ControlRequest::UpdateFile { target, version, spec } => file::update(shared, &target, version, &spec).await,
        ControlRequest::RemoveFile { kind, target } => file::remove(shared, kind, &target).await,
        ControlRequest::GetStackHistory { stack } => {
            Ok(ControlResponse::StackHistory(history::changes(&store, &stack, store.deploy(&stack).map(|deploy| &**deploy))))
        }
        ControlRequest::Deploy { stack, request } => crate::deploys::answer(shared, &stack, request).await,
        ControlRequest::TryScale { target, labels } => scale::replay(shared, &store, &target, &labels),
        ControlRequest::GetScaleHistory { target } => scale::history(shared, &store, &target),
        ControlRequest::GetLoads => {
            let tasks = shared.loads.readings().iter().map(|(task, load)| (task, *load)).collect();
            Ok(ControlResponse::Loads { now: shared.clock.now(), tasks })
        }
        ControlRequest::UseVolume { volume, node, accept_age: None, empty } => {
            volume::choose(shared, &volume, &node, empty).await
        }
        ControlRequest::UseVolume { volume, node, accept_age: Some(age), .. } => {
            standby::take_over(shared, &volume, &node, age).await
        }
        ControlRequest::MoveVolume(request) => moving::answer(shared, request).await,
        ControlRequest::Backups(request) => restore::answer(shared, &request).await,
        ControlRequest::Recover(object) => crate::recovery::answer(shared, &object).await,
        ControlRequest::Alerts(request) => alerts::answer(shared, request).await,
        ControlRequest::Entry(request) => certificates::answer(shared, request).await,
    }
}

/// Whether a request can change the tables.
#[must_use]
pub fn writes(r: &ControlRequest) -> bool {
    match r {
        ControlRequest::Backups(request) => {
            matches!(request.goal, BackupGoal::Restore(_) | BackupGoal::Make(_) | BackupGoal::Prove(_))
        }
        ControlRequest::Deploy { request, .. } => *request != DeployRequest::Get,
        ControlRequest::GetCluster
        | ControlRequest::PageAccess(PageRequest::List)
        | ControlRequest::GetUnlockKey
        | ControlRequest::GetStatus
        | ControlRequest::GetApplied
        | ControlRequest::ListNodes
        | ControlRequest::GetNode { .. }
        | ControlRequest::ListServices
        | ControlRequest::GetService { .. }
        | ControlRequest::ListTasks
        | ControlRequest::CountTasks
        | ControlRequest::SelectTasks(_)
        | ControlRequest::GetTask { .. }
        | ControlRequest::ListNetworks
        | ControlRequest::GetNetwork { .. }
        | ControlRequest::GetNetworkAddresses { .. }
        | ControlRequest::ListFiles { .. }
        | ControlRequest::GetFile { .. }
        | ControlRequest::GetStackHistory { .. }
        | ControlRequest::GetLoads
        | ControlRequest::TryScale { .. }
        | ControlRequest::GetScaleHistory { .. }
        | ControlRequest::MoveVolume(MoveRequest::Get { .. })
        | ControlRequest::Alerts(AlertRequest::Get | AlertRequest::Test)
        | ControlRequest::Entry(EntryRequest::Get) => false,
        ControlRequest::UpdateCluster { .. }
        | ControlRequest::CreateJoinToken { .. }
        | ControlRequest::PageAccess(_)
        | ControlRequest::StackKey(_)
        | ControlRequest::UpdateNode { .. }
        | ControlRequest::RemoveNode { .. }
        | ControlRequest::NodeLeaves { .. }
        | ControlRequest::CreateService { .. }
        | ControlRequest::UpdateService { .. }
        | ControlRequest::RemoveService { .. }
        | ControlRequest::ChangeJob(..)
        | ControlRequest::RebalanceService { .. }
        | ControlRequest::CreateNetwork { .. }
        | ControlRequest::RemoveNetwork { .. }
        | ControlRequest::CreateFile { .. }
        | ControlRequest::UpdateFile { .. }
        | ControlRequest::RemoveFile { .. }
        | ControlRequest::UseVolume { .. }
        | ControlRequest::MoveVolume(_)
        | ControlRequest::Recover(_)
        | ControlRequest::Alerts(_)
        | ControlRequest::Entry(_) => true,
    }
}
