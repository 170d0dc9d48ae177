//! The table of stacks, and plans for them. Each manager plans on its own tables, so the leader only gets the resulting changes.

mod backups;

use std::collections::BTreeMap;
use std::sync::Arc;

use skep_plan::deploy::ServiceWriter;
use skep_plan::stack::{self, versions};
use skep_plan::{Baseline, copies};
use skep_state::{Op, Store, Transaction};
use skep_types::control::{Code, ControlError};
use skep_types::decode::Decode;
use skep_types::deploy::{Deploy, StepDependency};
use skep_types::history::StackChange;
use skep_types::stack::{Stack, StoredStack};
use skep_types::stack_plan::{FileAction, Notice, PlannedDirectory, ServiceAction, StackGoal, StackPlan};
use skep_wire::FindImages;

use crate::control::{add_file, add_network, recorded_changes};
use crate::deploys::{self, Batch};
use crate::error::rpc;
use crate::shared::Shared;
use crate::{Manager, forecast, packing, reads};

/// Max bytes of a stored stack: a third of an entry of the log, which also has the deploy and its last steps.
const MAX_BYTES: usize = 512 << 10;
/// Bytes of an image in a stored stack, besides its name.
const IMAGE_BYTES: usize = 150;
/// The same for a dependency.
const DEPENDENCY_BYTES: usize = 32;
/// Max size of the uncompressed versions: each fits into an entry of the log.
const MAX_UNPACKED: u64 = versions::MAX_VERSIONS as u64 * (4 << 20);

/// Returns the stored versions of a stack.
pub(crate) fn unpack(stored: &StoredStack) -> Result<Stack, ControlError> {
    let unreadable = |cause: &dyn std::fmt::Display| {
        rpc(
            Code::Internal,
            format!("read the versions of stack {}: {cause}: use a manager with the newest release", stored.name),
        )
    };
    let bytes = packing::inflate(&stored.packed, MAX_UNPACKED).map_err(|error| unreadable(&error))?;
    Ok(Stack::from_msgpack(&bytes).map_err(|error| unreadable(&error))?.value)
}

fn pack(name: &str, stack: &Stack, after: &BTreeMap<String, Vec<StepDependency>>) -> StoredStack {
    let packed = packing::deflate(&skep_state::encode_stack(stack));
    StoredStack {
        name: name.to_owned(),
        images: copies::pins_of(stack),
        pulled: copies::pulled_of(stack),
        after: after.clone(),
        packed,
    }
}

/// Returns about the bytes of a row in the log.
fn size(row: &StoredStack) -> usize {
    let names = row.images.iter().map(|(_, name)| name).chain(&row.pulled);
    let after = row.after.iter().flat_map(|(name, after)| after.iter().map(move |other| name.len() + other.service.len()));
    row.packed.0.len()
        + names.map(|name| name.len() + IMAGE_BYTES).sum::<usize>()
        + after.map(|names| names + DEPENDENCY_BYTES).sum::<usize>()
}

/// Returns all versions of a stack. `older` are changes from before the managers recorded any.
fn read(store: &Store, name: &str, latest: Option<&Deploy>, older: Vec<StackChange>) -> Result<Stack, ControlError> {
    let mut stack = store.stack(name).map(|stored| unpack(stored)).transpose()?.unwrap_or_default();
    versions::extend(&mut stack, [older, recorded_changes(store, name, latest)].concat(), latest);
    Ok(stack)
}

/// Moves the recorded changes of a stack into its versions. `tables` contain the transaction, which ends the deploy.
pub(crate) fn store_versions(tables: &Store, deploy: &Deploy, transaction: &mut Transaction) {
    let name = &deploy.stack;
    if !versions::should_store(tables, deploy) {
        return;
    }
    // If the versions stay as they are, the histories of the services keep the changes.
    let Ok(mut stack) = read(tables, name, Some(deploy), Vec::new()) else { return };
    versions::close(&mut stack, tables, transaction.time);
    let after = versions::dependencies(tables, deploy);
    let mut row = pack(name, &stack, &after);
    while size(&row) > MAX_BYTES && versions::drop_one(&mut stack) {
        row = pack(name, &stack, &after);
    }
    // An entry that the log refuses would keep the deploy from ending.
    if size(&row) > MAX_BYTES || skep_state::encoded_size(&transaction.ops) > MAX_BYTES {
        return;
    }
    transaction.stacks.push(Arc::new(row));
    let histories = tables.histories().filter(|history| history.stack == *name);
    transaction.ops.extend(histories.map(|history| Op::DeleteHistory(history.id)));
}

impl Manager {
    /// Returns the versions of a stack. `older` are changes from before the managers recorded any.
    ///
    /// # Errors
    /// [`ControlError`] if there is no quorum.
    pub async fn stack_versions(&self, name: &str, older: Vec<StackChange>) -> Result<Stack, ControlError> {
        let store = reads::current_store(&self.shared).await?;
        read(&store, name, store.deploy(name).map(|deploy| &**deploy), older)
    }

    /// Plans the way to a goal, and checks that the managers would accept each change. Nothing is written. With `simulates`, the plan has
    /// the effects on tasks.
    ///
    /// # Errors
    /// [`ControlError`] if there is no quorum, or the goal cannot be reached.
    pub async fn plan_stack(&self, name: &str, goal: &StackGoal, simulates: bool) -> Result<StackPlan, ControlError> {
        let shared = &*self.shared;
        let store = reads::current_store(shared).await?;
        let history = || read(&store, name, store.deploy(name).map(|deploy| &**deploy), Vec::new()).map_err(|e| e.message);
        let restored;
        let mut goal = goal;
        if let StackGoal::Restored(request) = goal {
            restored = StackGoal::Restored(deploys::find_backups(shared, &store, name, request).await);
            goal = &restored;
        }
        let mut plan =
            stack::plan(&store, name, &history, goal).map_err(|cause| ControlError::new(Code::InvalidArgument, cause))?;
        if *goal == StackGoal::Removed || !plan.has_objects() && !plan.has_services() {
            return Ok(plan);
        }
        if simulates && plan.version.is_some() {
            self.name_missing_builds(&mut plan).await?;
        }
        let (tables, ops) = try_out(shared, &store, name, &plan)?;
        // A restore fills its new volumes itself.
        if simulates && !matches!(goal, StackGoal::Stopped | StackGoal::Restored(_)) {
            backups::add_questions(shared, &store, &tables, &mut plan).await;
        }
        if plan.operation.is_some() {
            return Ok(plan);
        }
        let changed = plan.services.iter().filter(|service| service.action != ServiceAction::Keep);
        if simulates && forecast::check_size(&changed.map(|service| &service.spec.mode).collect::<Vec<_>>()).is_ok() {
            let _one_at_a_time = shared.forecasting.lock().await;
            let clock = shared.clock.clone();
            let work = move || {
                let now = clock.now();
                let ids = &mut || clock.new_id();
                Baseline::new(&store, now, ids).forecast(&ops, now, ids)
            };
            let done = tokio::task::spawn_blocking(work).await;
            let effects = done.map_err(|e| rpc(Code::Internal, format!("simulate the deploy of stack {name}: {e}")))?;
            stack::add_effects(&mut plan, &tables, &effects.map_err(|e| rpc(Code::FailedPrecondition, e))?);
        }
        Ok(plan)
    }

    /// Warns about the builds of an earlier version that a user has removed. The reports do not list images that were pushed since, so
    /// this is no refusal.
    async fn name_missing_builds(&self, plan: &mut StackPlan) -> Result<(), ControlError> {
        for spec in plan.services.iter().filter(|service| service.action != ServiceAction::Keep).map(|service| &service.spec) {
            let Some(pin) = &spec.task.image_pin else { continue };
            if self.find_images(FindImages { target: pin.id.clone(), ..FindImages::default() }).await?.is_empty() {
                let name = spec.task.container.image.split('@').next().unwrap_or_default();
                plan.notices.push((spec.name.clone(), Notice::BuildMissing(name.to_owned())));
            }
        }
        Ok(())
    }
}

/// Makes all changes of a plan on a copy of the tables. Returns the copy, and the operations.
fn try_out(shared: &Shared, store: &Store, name: &str, plan: &StackPlan) -> Result<(Store, Vec<Op>), ControlError> {
    let now = shared.clock.now();
    let mut batch = Batch::new(shared, store, now);
    for network in &plan.networks {
        let staged = add_network(batch.tables(), network.id, &network.spec, now).and_then(|op| batch.stage(vec![op]));
        staged.map_err(|error| deploys::refusal(name, &format!("network {}", network.spec.name), &error))?;
    }
    for (action, file) in &plan.files {
        let op = match action {
            FileAction::Create | FileAction::NewVersion => add_file(batch.tables(), file.id, &file.spec, now),
            FileAction::Relabel => Ok(Op::PutFile(Box::new(file.clone()))),
        };
        let object = format!("{} {}", file.spec.kind.as_str(), file.spec.name);
        op.and_then(|op| batch.stage(vec![op])).map_err(|error| deploys::refusal(name, &object, &error))?;
    }
    for PlannedDirectory { volume, node, path, .. } in &plan.directories {
        let staged = batch.stage(stack::simulate_adoption(batch.tables(), volume, *node, now));
        staged.map_err(|error| deploys::refusal(name, &format!("directory {path}"), &error))?;
    }
    deploys::try_out(shared, &mut batch, name, plan.order())?;
    let (tables, transaction) = batch.into_parts();
    Ok((tables, transaction.ops))
}
