//! The service `Control`: builds, their progress, sessions, and the cache.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;

use async_trait::async_trait;
use skep_build::{BuildResultUse, Built};
use skep_types::Time;
use skep_types::clock::now;
use tokio_stream::Stream;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use crate::builds::{EndOnDrop, OpenedBuild, SharedBuild, SolvedPlan};
use crate::failure::{returned, status, unsupported};
use crate::message::{
    BytesMessage, DiskUsageRequest, DiskUsageResponse, Empty, HistoryEvent, HistoryRequest, InfoResponse, ListWorkersResponse,
    PruneRequest, SolveRequest, SolveResponse, StatusRequest, StatusResponse, UpdateHistoryRequest, UsageRecord,
};
use crate::outputs::{self, Outputs};
use crate::policy::Policies;
use crate::rpc::control_server::Control;
use crate::usage::{self, UsageFilter};
use crate::{Frontend, ServerState, tunnel, warn};

/// A stream of messages to the client.
type MessageStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// Implements the service.
pub(crate) struct ControlService(pub(crate) Arc<ServerState>);

#[async_trait]
impl Control for ControlService {
    type PruneStream = MessageStream<UsageRecord>;
    type StatusStream = MessageStream<StatusResponse>;
    type SessionStream = ReceiverStream<Result<BytesMessage, Status>>;
    type ListenBuildHistoryStream = MessageStream<HistoryEvent>;

    async fn info(&self, _: Request<Empty>) -> Result<Response<InfoResponse>, Status> {
        Ok(Response::new(InfoResponse { version: self.0.worker().version }))
    }

    async fn list_workers(&self, _: Request<Empty>) -> Result<Response<ListWorkersResponse>, Status> {
        Ok(Response::new(ListWorkersResponse { record: vec![self.0.worker()] }))
    }

    async fn solve(&self, request: Request<SolveRequest>) -> Result<Response<SolveResponse>, Status> {
        let request = request.into_inner();
        let build = self.0.builds.get(&request.build)?;
        // Always end the other calls of the build: the client waits for all of them.
        let _end = EndOnDrop(Arc::clone(&build));
        let recorder = if request.internal { None } else { build.recorder() };
        let record = recorder.map(|recorder| self.0.history.start(recorder, &request));
        let result = tokio::select! {
            result = self.build(&build, request) => result,
            never = build.discard_unread() => match never {},
        };
        if let Some(record) = record {
            record.end(&result);
        }
        Ok(Response::new(SolveResponse { response: result? }))
    }

    async fn status(&self, request: Request<StatusRequest>) -> Result<Response<Self::StatusStream>, Status> {
        let id = request.into_inner().build;
        // The first call is that of the build's client, which gets all output. Later ones are `history logs`.
        if let Some(replay) = self.0.history.replay(&id)
            && !self.0.builds.is_unread(&id)
        {
            return Ok(Response::new(replay));
        }
        let build = self.0.builds.get(&id)?;
        // An ID without a build must not keep the stream open.
        if build.opened().await.is_err() && !build.is_ended() {
            return Err(Status::not_found("no such build"));
        }
        Ok(Response::new(build.updates()?))
    }

    async fn session(&self, request: Request<Streaming<BytesMessage>>) -> Result<Response<Self::SessionStream>, Status> {
        let metadata = request.metadata();
        let text = |name: &str| metadata.get(name).and_then(|v| v.to_str().ok()).unwrap_or_default().to_owned();
        let id = text("x-docker-expose-session-uuid");
        let methods = metadata.get_all("x-docker-expose-session-grpc-method");
        let methods: Vec<String> = methods.iter().filter_map(|v| v.to_str().ok()).map(str::to_owned).collect();
        let (connection, outgoing) = tunnel::open(request.into_inner());
        let shared = Arc::clone(&self.0);
        tokio::spawn(async move {
            if let Err(e) = shared.sessions.serve(id, methods, connection).await {
                tracing::warn!(error = e, "session of a build rejected");
            }
        });
        Ok(Response::new(outgoing))
    }

    async fn disk_usage(&self, request: Request<DiskUsageRequest>) -> Result<Response<DiskUsageResponse>, Status> {
        let request = request.into_inner();
        let filter = UsageFilter::parse(&request.filter)?;
        let limit = Time(now().0.saturating_sub(request.age_limit));
        let records = self.0.builder.usage().await.map_err(|e| Status::unknown(e.message))?;
        let record =
            records.into_iter().filter(|r| filter.matches(r) && (request.age_limit <= 0 || r.used <= limit)).map(usage::record);
        Ok(Response::new(DiskUsageResponse { record: record.collect() }))
    }

    async fn prune(&self, request: Request<PruneRequest>) -> Result<Response<Self::PruneStream>, Status> {
        let records = self.0.builder.usage().await.map_err(|e| Status::unknown(e.message))?;
        let pruned = match usage::prune(request.get_ref(), &records, now())? {
            Some(prune) => self.0.builder.prune(prune).await.map_err(|e| Status::unknown(e.message))?,
            None => Vec::new(),
        };
        let pruned = pruned.into_iter().map(|record| Ok::<_, Status>(usage::record(record)));
        Ok(Response::new(Box::pin(tokio_stream::iter(pruned))))
    }

    async fn listen_build_history(
        &self,
        request: Request<HistoryRequest>,
    ) -> Result<Response<Self::ListenBuildHistoryStream>, Status> {
        let events = self.0.history.list(request.get_ref()).into_iter().map(Ok::<_, Status>);
        let mut response = Response::new(Box::pin(tokio_stream::iter(events)) as Self::ListenBuildHistoryStream);
        // buildx needs it for the duration of running builds.
        let time = now().rfc3339().parse().map_err(|e| Status::internal(format!("send the time: {e}")))?;
        response.metadata_mut().insert("buildkit-current-timestamp", time);
        Ok(response)
    }

    async fn update_build_history(&self, request: Request<UpdateHistoryRequest>) -> Result<Response<Empty>, Status> {
        self.0.history.update(request.get_ref()).map(|()| Response::new(Empty {}))
    }
}

impl ControlService {
    /// Runs a build, and returns facts about its result.
    async fn build(&self, build: &SharedBuild, request: SolveRequest) -> Result<BTreeMap<String, String>, Status> {
        let Outputs { outputs, warnings } = outputs::read(&request)?;
        if request.definition.is_some() {
            return Err(unsupported("a build from an LLB graph"));
        }
        if request.proxy_network {
            return Err(unsupported("a proxy for the network requests of steps"));
        }
        build.open(OpenedBuild {
            session: request.session.clone(),
            entitlements: request.entitlements.clone(),
            cache: request.cache.clone(),
            policies: Policies {
                given: request.source_policy.iter().cloned().collect(),
                session: request.policy_session.clone(),
            },
        })?;
        let plan = if request.frontend.is_empty() {
            // The client calls `LLBBridge/Solve`, and returns the selected result, or an error.
            let decision = build.returned().await;
            if let Some(error) = decision.error {
                return Err(returned(error));
            }
            let reference = decision
                .result
                .and_then(|r| r.reference.or_else(|| r.references?.all.into_values().next()))
                .map(|r| r.id)
                .unwrap_or_default();
            if reference.is_empty() {
                return Ok(BTreeMap::new());
            }
            build.plan(&reference).ok_or_else(|| Status::not_found(format!("no such result: {reference}")))?
        } else {
            let frontend = Frontend {
                name: &request.frontend,
                options: &request.frontend_attrs,
                inputs: &request.frontend_inputs,
                policies: &[],
            };
            self.0.plan(build, &frontend).await?
        };
        let names = outputs.iter().flat_map(BuildResultUse::names).cloned().collect::<Vec<_>>().join(",");
        let (SolvedPlan { planned, client }, reporter) = (plan, build.reporter()?);
        warn(&reporter, warnings).await;
        let built =
            self.0.builder.run(planned.into_iter().map(|(_, planned)| planned).collect(), outputs, client, reporter).await;
        Ok(facts(built.map_err(|e| status(&e, &build.dockerfile))?, names))
    }
}

/// Returns the facts about a result under BuildKit's names.
fn facts(built: Built, names: String) -> BTreeMap<String, String> {
    let mut out = BTreeMap::from_iter(built.cache.map(|descriptor| ("cache.manifest".to_owned(), descriptor)));
    if !built.image.is_empty() {
        // Compose compares it with the ID of its containers' image.
        out.insert("containerimage.digest".to_owned(), built.digest.unwrap_or_else(|| built.image.clone()));
        out.insert("containerimage.config.digest".to_owned(), built.image);
        if !names.is_empty() {
            out.insert("image.name".to_owned(), names);
        }
    }
    out
}
