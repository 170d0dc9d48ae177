//! Carries out a plan, in an order that leaves Docker unchanged after a failure.
//!
//! Images take the longest and do not depend on Docker's containers, so they come first. Files of volumes come last, when
//! everything else has succeeded. With `--replace`, Docker is stopped before that, so that no container changes them.

use skep_cli::app::Failure;
use skep_cli::output::warn;

use super::container;
use super::firewall;
use super::images::ALL_IMAGES;
use super::inventory::Inventory;
use super::plan::{ImportItem, ImportKind, ImportPlan, Status};
use super::replace;
use super::report::count;
use super::source::Docker;
use super::steps::Steps;
use super::volumes::{self, Volume};

/// A migration.
pub(super) struct Run<'a> {
    pub(super) steps: &'a Steps,
    pub(super) plan: &'a ImportPlan,
    /// Names of the volumes whose files are moved.
    pub(super) moved: &'a [String],
    /// Start containers and create services.
    pub(super) start: bool,
    /// Stop Docker.
    pub(super) is_replaced: bool,
}

impl Run<'_> {
    /// Copies the missing objects, and starts them if requested. Returns a description of each problem.
    pub(super) async fn carry_out(&self, skep: &Inventory) -> Vec<String> {
        let mut problems = self.copy_images(skep).await;
        if problems.iter().any(|problem| problem.starts_with(ALL_IMAGES)) {
            problems.push("nothing else was copied".to_owned());
            return problems;
        }
        let client = match &self.steps.docker {
            Docker::Running(client) if self.is_replaced => Some(client),
            _ => None,
        };
        let mut stopped = Vec::new();
        if let Some(client) = client {
            if !problems.is_empty() {
                problems.push("Docker was not replaced, and its containers run".to_owned());
                return problems;
            }
            match replace::stop_containers(client, self.plan).await {
                Ok(ids) => stopped = ids,
                Err(failure) => return vec![failure.message],
            }
        }
        let mut is_running = true;
        let docker = self.fill(client.is_some().then_some(&mut is_running), &mut problems).await;
        let docker = docker.map_err(|failure| problems.push(failure.message)).ok();
        if let Some(client) = client.filter(|_| !problems.is_empty()) {
            problems.push(replace::undo(client, &stopped, is_running).await);
            return problems;
        }
        if self.is_replaced && problems.is_empty() {
            problems.extend(replace::disable_docker(self.plan));
            firewall::admit(&self.steps.skep).await;
        }
        if self.start && problems.iter().any(|problem| problem.starts_with("volume ")) {
            // A database would create new files in an empty volume.
            problems.push("nothing was started, because files of volumes are missing".to_owned());
            return problems;
        }
        if let Some(docker) = docker {
            self.create(&[ImportKind::Service], &docker, &mut problems).await;
        }
        if self.start {
            self.start_containers(&mut problems).await;
        }
        problems
    }

    /// Copies the missing images. Returns a description of each problem.
    async fn copy_images(&self, skep: &Inventory) -> Vec<String> {
        let images = self.plan.missing(ImportKind::Image);
        if images.is_empty() {
            return Vec::new();
        }
        warn(&format!("Copying {}", count(images.len(), ImportKind::Image)));
        self.steps.migrate_images(&images, skep).await
    }

    /// Creates all other objects except services, and fills the volumes. Stops Docker first, if `is_running` is given. Returns
    /// Docker's objects.
    async fn fill(&self, is_running: Option<&mut bool>, problems: &mut Vec<String>) -> Result<Inventory, Failure> {
        // The IDs of the new images may differ from those in Docker.
        let (docker, _) = self.steps.read().await?;
        let mut created = Vec::new();
        for item in self.plan.missing(ImportKind::Volume) {
            match self.steps.create_volume(item).await {
                Ok(volume) => created.extend(volume),
                Err(failure) => problems.push(format!("volume {}: {}", item.name, failure.message)),
            }
        }
        self.create(
            &[
                ImportKind::Image,
                ImportKind::Network,
                ImportKind::Config,
                ImportKind::Secret,
                ImportKind::Volume,
                ImportKind::Container,
            ],
            &docker,
            problems,
        )
        .await;
        if let Some(is_running) = is_running {
            if !problems.is_empty() {
                return Ok(docker);
            }
            *is_running = false;
            replace::stop_docker()?;
        }
        self.fill_volumes(&created, problems).await;
        Ok(docker)
    }

    /// Copies or moves the files of volumes.
    async fn fill_volumes(&self, volumes: &[Volume], problems: &mut Vec<String>) {
        let (moved, copied): (Vec<Volume>, Vec<Volume>) =
            volumes.iter().cloned().partition(|volume| self.moved.contains(&volume.name));
        for volume in copied {
            warn(&format!("Copying the files of volume {}", volume.name));
            if let Err(failure) = volume.copy().await {
                problems.push(format!("volume {}: {}", volume.name, failure.message));
                if self.is_replaced {
                    // Return immediately, so that Docker's containers can be started again.
                    return;
                }
            }
        }
        if moved.is_empty() {
            return;
        }
        if problems.is_empty() {
            warn(&format!("Moving the files of {}", count(moved.len(), ImportKind::Volume)));
            problems.extend(volumes::move_all(&moved).await.err().map(|failure| failure.message));
        } else {
            problems.push("no volume was moved".to_owned());
        }
    }

    /// Creates the missing objects of some kinds and compares them with the originals.
    async fn create(&self, kinds: &[ImportKind], docker: &Inventory, problems: &mut Vec<String>) {
        let missing: Vec<&ImportItem> = kinds.iter().flat_map(|kind| self.plan.missing(*kind)).collect();
        if missing.is_empty() {
            return;
        }
        let object = |item: &ImportItem| format!("{} {}", item.kind.as_str(), item.name);
        let result = async {
            // Services refer to the new configs by ID.
            let skep = Inventory::read(&self.steps.skep).await?;
            for item in missing.iter().filter(|item| !matches!(item.kind, ImportKind::Image | ImportKind::Volume)) {
                warn(&format!("Copying {}", object(item)));
                if let Err(failure) = self.steps.migrate(item, docker, &skep).await {
                    problems.push(format!("{}: {}", object(item), failure.message));
                }
            }
            Ok::<_, Failure>(ImportPlan::new(docker, &Inventory::read(&self.steps.skep).await?, self.start))
        };
        let now = match result.await {
            Ok(now) => now,
            Err(failure) => return problems.push(failure.message),
        };
        for item in missing {
            let object = object(item);
            if problems.iter().any(|problem| problem.starts_with(&format!("{object}: "))) {
                continue;
            }
            match now.status(item.kind, &item.name) {
                Some(Status::Missing) => problems.push(format!("{object}: missing after the migration")),
                Some(Status::Different(difference)) => problems.push(format!("{object}: {difference} after the migration")),
                // Equal, or removed from Docker meanwhile.
                _ => {}
            }
        }
    }

    /// Starts the containers that are equal to those of Docker. Adds a description of each problem.
    async fn start_containers(&self, problems: &mut Vec<String>) {
        let containers = self.plan.items.iter().filter(|item| item.kind == ImportKind::Container);
        let started = containers.filter(|item| container::is_started(&item.original));
        for item in started.filter(|item| !matches!(item.status, Status::Different(_))) {
            let object = format!("container {}: ", item.name);
            if !problems.iter().any(|problem| problem.starts_with(&object))
                && let Err(failure) = self.steps.start(&item.name).await
            {
                problems.push(format!("{object}{}", failure.message));
            }
        }
    }
}
