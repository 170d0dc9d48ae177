//! Implements [`BuildClient`] with the sessions of a client.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use async_trait::async_trait;
use skep_build::{BuildClient, BuildFailure, ContextSelection, FileSink};
use skep_dockerfile::Platform;
use skep_engine_api::{AgentConnection, Upload};
use skep_types::host::RegistryAuth;
use tokio::sync::watch;
use tonic::Code;

use crate::failure::{DockerfileText, of_client};
use crate::message::{
    CheckAgentRequest, CredentialsRequest, CredentialsResponse, Empty, GetSecretRequest, GetSecretResponse, SourceInfo,
};
use crate::policy::Policies;
use crate::session::{ClientSession, ClientSessions};
use crate::tunnel;
use crate::upload::LazyContext;
use crate::{content, files};

const GET_SECRET: &str = "/moby.buildkit.secrets.v1.Secrets/GetSecret";
const CHECK_AGENT: &str = "/moby.sshforward.v1.SSH/CheckAgent";
const CREDENTIALS: &str = "/moby.filesync.v1.Auth/Credentials";

/// The client of one build.
pub(crate) struct SessionClient {
    pub(crate) sessions: Arc<ClientSessions>,
    /// ID of the session for everything that does not have its own session.
    pub(crate) session: String,
    /// IDs of the sessions for single directories. Builds of the same command share them.
    pub(crate) directories: BTreeMap<String, String>,
    /// Context and path of the Dockerfile.
    pub(crate) dockerfile_at: (String, String),
    /// The Dockerfile, once it has been read.
    pub(crate) dockerfile: DockerfileText,
    /// The main context, if the client sends it as an archive.
    pub(crate) upload: Option<LazyContext>,
    /// Rules about the sources of the build.
    pub(crate) policies: Policies,
    /// Platform of this host, for the policies.
    pub(crate) platform: Platform,
}

/// Name of the main context in a session.
const MAIN: &str = "context";

impl SessionClient {
    /// Returns the session and the name of a context.
    async fn context<'a>(&self, name: &'a str) -> Result<(ClientSession, &'a str), BuildFailure> {
        let name = if name.is_empty() { MAIN } else { name };
        let id = self.directories.get(name).unwrap_or(&self.session);
        let session = self.sessions.get(id).await.map_err(|e| of_client(&format!("open the context {name}"), &e))?;
        Ok((session, name))
    }

    async fn main(&self, what: &str) -> Result<ClientSession, BuildFailure> {
        self.sessions.get(&self.session).await.map_err(|e| of_client(what, &e))
    }
}

#[async_trait]
impl BuildClient for SessionClient {
    async fn read(&self, context: &str, path: &str) -> Result<Option<Vec<u8>>, BuildFailure> {
        let (session, directory) = self.context(context).await?;
        let data = match &self.upload {
            Some(upload) if directory == MAIN => upload.read(&session, path).await?,
            _ => files::read(&session, directory, path).await?,
        };
        if let Some(data) = &data
            && (context, path) == (self.dockerfile_at.0.as_str(), self.dockerfile_at.1.as_str())
        {
            let file = SourceInfo { filename: path.to_owned(), data: data.clone(), language: "Dockerfile".to_owned() };
            // A second read returns the same file.
            let _ = self.dockerfile.set(file);
        }
        Ok(data)
    }

    async fn fetch(
        &self,
        context: &str,
        selection: &ContextSelection,
        to: &Path,
        received: &watch::Sender<u64>,
    ) -> Result<(), BuildFailure> {
        let (session, directory) = self.context(context).await?;
        match &self.upload {
            Some(upload) if directory == MAIN => upload.take(&session, to).await,
            _ => files::receive(&session, directory, selection, to, received).await,
        }
    }

    async fn secret(&self, id: &str) -> Result<Option<Vec<u8>>, BuildFailure> {
        let what = format!("get the secret {id}");
        let session = self.main(&what).await?;
        if !session.offers(GET_SECRET) {
            return Ok(None);
        }
        let secret: Result<GetSecretResponse, _> = session.call(GET_SECRET, GetSecretRequest { id: id.to_owned() }).await;
        match secret {
            Ok(secret) => Ok(Some(secret.data)),
            Err(e) if e.code() == Code::NotFound => Ok(None),
            Err(e) => Err(of_client(&what, &e)),
        }
    }

    async fn ssh(&self, id: &str) -> Result<Option<Box<dyn AgentConnection>>, BuildFailure> {
        let what = format!("open the SSH agent {id}");
        let session = self.main(&what).await?;
        if !session.offers(CHECK_AGENT) {
            return Ok(None);
        }
        // The client answers with an error if it has no agent of this name.
        let found: Result<Empty, _> = session.call(CHECK_AGENT, CheckAgentRequest { id: id.to_owned() }).await;
        match found {
            Ok(_) => Ok(Some(Box::new(tunnel::forward_agent(session, id)))),
            Err(e) if e.code() == Code::Unavailable => Err(of_client(&what, &e)),
            Err(_) => Ok(None),
        }
    }

    async fn credentials(&self, registry: &str) -> Result<RegistryAuth, BuildFailure> {
        let what = format!("get the credentials for {registry}");
        let session = self.main(&what).await?;
        if !session.offers(CREDENTIALS) {
            return Ok(RegistryAuth::default());
        }
        // Clients know Docker Hub by the name of its server.
        let host = if registry == "docker.io" { "registry-1.docker.io" } else { registry };
        let request = CredentialsRequest { host: host.to_owned() };
        let found: CredentialsResponse = session.call(CREDENTIALS, request).await.map_err(|e| of_client(&what, &e))?;
        let auth = if found.username.is_empty() {
            RegistryAuth { identity_token: found.secret, ..RegistryAuth::default() }
        } else {
            RegistryAuth { username: found.username, password: found.secret, ..RegistryAuth::default() }
        };
        Ok(auth)
    }

    async fn send(&self, from: &Path, to: FileSink, output: usize) -> Result<(), BuildFailure> {
        let session = self.main("send the result to the client").await?;
        match to {
            FileSink::Directory => files::send_directory(&session, from, output).await,
            FileSink::Archive => files::send_archive(&session, from, output).await,
            FileSink::File => files::send_file(&session, from, output).await,
        }
    }

    async fn open_blob(&self, directory: &str, digest: &str) -> Result<Upload, BuildFailure> {
        let what = format!("read the cache in {directory}");
        content::open(&self.main(&what).await?, directory, digest).await.map_err(|e| of_client(&what, &e))
    }

    async fn store_blob(&self, directory: &str, digest: &str, from: &Path) -> Result<(), BuildFailure> {
        let what = format!("write the cache in {directory}");
        content::store(&self.main(&what).await?, directory, digest, from).await.map_err(|e| of_client(&what, &e))
    }

    async fn permit(&self, source: &str) -> Result<Option<String>, BuildFailure> {
        self.policies.permit(&self.sessions, &self.platform, source).await
    }
}
