//! Execs in containers on any node. Their IDs begin with that of the job, so every manager finds their node without a table of execs.

use async_trait::async_trait;
use serde::de::DeserializeOwned;
use skep_engine_api::{Execs, Result, Stdio};
use skep_types::container::{ExecConfig, ExecInfo};
use skep_types::control::{Code, ControlError};

use crate::jobs::JOB_DIGITS;
use crate::protocol::{ContainerCall, ExecCall};
use crate::{SwarmHost, guard, streams};

/// Returns the ID of an exec for clients.
pub(crate) fn public_id(container: &str, exec: &str) -> String {
    format!("{}{exec}", container.get(..JOB_DIGITS).unwrap_or_default())
}

pub(crate) fn no_exec(id: &str) -> ControlError {
    ControlError::new(Code::NotFound, format!("No such exec instance: {id}"))
}

/// Returns the container of an exec, and the call for its node.
fn address(id: &str, call: ExecCall) -> Result<(&str, ContainerCall)> {
    let (container, exec) = id.split_at_checked(JOB_DIGITS).ok_or_else(|| no_exec(id))?;
    Ok((container, ContainerCall::Exec(exec.to_owned(), call)))
}

impl SwarmHost {
    async fn call_exec<T: DeserializeOwned>(&self, id: &str, call: ExecCall) -> Result<T> {
        let (container, call) = address(id, call)?;
        self.call_container(container, call)
            .await
            .map_err(|error| if error.code == Code::NotFound { no_exec(id) } else { error })
    }
}

#[async_trait]
impl Execs for SwarmHost {
    async fn create(&self, container: &str, config: ExecConfig) -> Result<String> {
        guard::exec(self.allowed, &config)?;
        let job = self.job(container).await?;
        let exec: String = self.call_job(&job, ContainerCall::CreateExec(Box::new(config))).await?;
        Ok(public_id(&job.container(), &exec))
    }

    async fn get(&self, id: &str) -> Result<ExecInfo> {
        Ok(ExecInfo { id: id.to_owned(), ..self.call_exec(id, ExecCall::Get).await? })
    }

    async fn check(&self, id: &str) -> Result<ExecInfo> {
        Ok(ExecInfo { id: id.to_owned(), ..self.call_exec(id, ExecCall::Check).await? })
    }

    async fn start(&self, id: &str) -> Result<Stdio> {
        let (container, call) = address(id, ExecCall::Start)?;
        self.stream(container, call).await.map(streams::receive_stdio)
    }

    async fn detached(&self, id: &str) -> Result<()> {
        self.call_exec(id, ExecCall::Detached).await
    }

    async fn hang_up(&self, id: &str) -> Result<()> {
        self.call_exec(id, ExecCall::HangUp).await
    }

    async fn resize(&self, id: &str, height: u16, width: u16) -> Result<()> {
        self.call_exec(id, ExecCall::Resize { height, width }).await
    }
}
