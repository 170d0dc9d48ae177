//! Offers BuildKit's protocol to the API.

use std::sync::Arc;

use async_trait::async_trait;
use hyper_util::rt::{TokioExecutor, TokioIo};
use skep_build::{BuildClient, BuildResultUse, DOCKERFILE_FOLDER, FileSink, read_order};
use skep_engine_api::{AgentConnection, BuildKit, BuildMessage, BuildOrder, BuildOutput, Result, Upload};
use tokio::sync::mpsc;
use tower_service::Service;

use crate::both::Both;
use crate::{BuildKitServer, MAX_CONNECTIONS, http};

/// Max concurrent calls on a connection. A build needs fewer than ten at a time.
const MAX_CALLS: u32 = 200;

#[async_trait]
impl BuildKit for BuildKitServer {
    async fn serve(&self, connection: Box<dyn AgentConnection>) {
        let Ok(_permit) = self.shared.connections.try_acquire() else {
            tracing::warn!("connection of a build closed: {MAX_CONNECTIONS} are open");
            return;
        };
        let routes = self.routes.clone();
        let service = hyper::service::service_fn(move |request: hyper::Request<hyper::body::Incoming>| {
            let mut routes = routes.clone();
            async move { routes.call(request).await }
        });
        let mut server = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
        server.max_concurrent_streams(MAX_CALLS);
        // Clients close most connections without a request, which is not worth a message.
        if let Err(e) = server.serve_connection(TokioIo::new(connection), service).await {
            tracing::debug!(error = %e, "connection of a build ended");
        }
    }

    async fn session(&self, id: String, methods: Vec<String>, connection: Box<dyn AgentConnection>) {
        if let Err(e) = self.shared.sessions.serve(id, methods, connection).await {
            tracing::warn!(error = e, "session of a build rejected");
        }
    }

    async fn build(
        &self,
        given: BuildOrder,
        output: BuildOutput,
        session: String,
        context: Upload,
    ) -> Result<mpsc::Receiver<BuildMessage>> {
        let (order, names, client) = if given.files_in_session {
            let (mut order, names) = read_order(given)?;
            DOCKERFILE_FOLDER.clone_into(&mut order.dockerfile_context);
            (order, names, self.client(session))
        } else {
            let credentials = given.credentials.clone();
            let (order, names, files) = self.classic.receive(given, context, None).await?;
            let client: Arc<dyn BuildClient> =
                if session.is_empty() { files } else { Arc::new(Both { files, session: self.client(session), credentials }) };
            (order, names, client)
        };
        let output = match output {
            BuildOutput::Image => BuildResultUse::Image { names, push: skep_build::Push::No },
            BuildOutput::Files => BuildResultUse::Files(FileSink::Directory),
            BuildOutput::Archive => BuildResultUse::Files(FileSink::Archive),
        };
        Ok(http::build(Arc::clone(&self.shared.builder), order, output, client))
    }
}
