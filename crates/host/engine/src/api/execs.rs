//! Execs of this host's containers.

use async_trait::async_trait;
use skep_engine_api::{Execs, Result, Stdio};
use skep_host_api::shim::Orphans;
use skep_types::container::{ExecConfig, ExecInfo};

use super::LocalObjects;

#[async_trait]
impl Execs for LocalObjects {
    async fn create(&self, container: &str, config: ExecConfig) -> Result<String> {
        self.0.exec_create(container, config).await
    }

    async fn get(&self, id: &str) -> Result<ExecInfo> {
        self.0.exec(id)
    }

    async fn check(&self, id: &str) -> Result<ExecInfo> {
        self.0.exec_check(id).await
    }

    async fn start(&self, id: &str) -> Result<Stdio> {
        self.0.exec_start(id, Orphans::Unmanaged).await.map(super::stdio)
    }

    async fn start_command(&self, id: &str) -> Result<Stdio> {
        self.0.exec_start(id, Orphans::Killed).await.map(super::stdio)
    }

    async fn detached(&self, id: &str) -> Result<()> {
        let container = self.0.find(&self.0.execs.get(id)?.container)?;
        self.0.container_event(&container, "exec_detach", [("execID".to_owned(), id.to_owned())]);
        Ok(())
    }

    async fn hang_up(&self, id: &str) -> Result<()> {
        self.0.exec_hang_up(id).await
    }

    async fn resize(&self, id: &str, height: u16, width: u16) -> Result<()> {
        self.0.exec_resize(id, height, width).await
    }
}
