//! The service `LLBBridge`, through which clients plan their builds.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use async_trait::async_trait;
use serde_json::json;
use skep_build::{BuildClient, PlannedBuild};
use skep_dockerfile::Platform;
use tonic::{Request, Response, Status};

use crate::builds::SharedBuild;
use crate::failure::{rejected, status, unsupported};
use crate::files::lookup;
use crate::message::{
    ApiCap, BridgeResult, BridgeSolveRequest, BridgeSolveResponse, BuildReference, Definition, Empty, EvaluateRequest,
    PlatformReferences, PongResponse, ReadDirRequest, ReadDirResponse, ReadFileRequest, ReadFileResponse, ReturnRequest,
    SourcePolicy, StatFileRequest, StatFileResponse,
};
use crate::questions::{AnswerParts, BuildQuestion, ask};
use crate::rpc::l_l_b_bridge_server::LLBBridge;
use crate::sources::{self, GraphFiles};
use crate::{Frontend, ServerState, graph};

/// Optional parts of the API that clients need.
const CAPABILITIES: &[&str] = &[
    // Otherwise buildx never ends its part of a build.
    "return",
    // Otherwise buildx returns an empty result.
    "proto.refarray",
    // For several platforms.
    "returnmap",
    // For targets that use each other's results.
    "reference.output",
    "gateway.evaluate",
    // For clients that read single files.
    "solve.base",
    "readfile",
    "readdir",
    "statfile",
];
/// Optional parts of graphs and other services that clients check before they use them. Each graph needs `constraints` and `platform`.
const GRAPH_CAPABILITIES: &[&str] = &[
    "constraints",
    "exec.meta.linux.resources",
    "exporter.image.attestations",
    "exporter.multiple",
    "file.base",
    "gc.freespacefilter",
    "meta.description",
    "meta.exportcache",
    "meta.ignorecache",
    "platform",
    "source.git",
    "source.git.checksum",
    "source.git.fetchbycommit",
    "source.git.fullurl",
    "source.git.httpauth",
    "source.git.keepgitdir",
    "source.git.knownsshhosts",
    "source.git.mountsshsock",
    "source.git.mtime",
    "source.git.skipsubmodules",
    "source.git.subdir",
    "source.http",
    "source.http.checksum",
    "source.image",
    "source.image.resolvemode",
    "source.local",
    "source.local.differ",
    "source.local.excludepatterns",
    "source.local.followpaths",
    "source.local.includepatterns",
    "source.local.sessionid",
    "source.local.sharedkeyhint",
    "source.local.unique",
    "source.policy",
    "source.policy.session",
];

/// Name of the fact with the configuration of an image.
const CONFIG: &str = "containerimage.config";

fn enabled(names: &[&str]) -> Vec<ApiCap> {
    names.iter().map(|id| ApiCap { id: (*id).to_owned(), enabled: true }).collect()
}

/// Describes planned builds for the client, which may use them in other builds.
fn result_of(planned: &[(Platform, PlannedBuild)]) -> BridgeResult {
    let reference =
        |build: &PlannedBuild| BuildReference { id: build.id().to_owned(), definition: Some(graph::of_build(build.id())) };
    if let [(_, only)] = planned {
        return BridgeResult {
            reference: Some(reference(only)),
            references: None,
            metadata: [(CONFIG.to_owned(), only.config())].into(),
        };
    }
    let platforms =
        Vec::from_iter(planned.iter().map(|(platform, _)| json!({"ID": platform.to_string(), "Platform": platform})));
    let list = ("refs.platforms".to_owned(), json!({"Platforms": platforms}).to_string().into_bytes());
    let metadata =
        planned.iter().map(|(platform, build)| (format!("{CONFIG}/{platform}"), build.config())).chain([list]).collect();
    let all = planned.iter().map(|(platform, build)| (platform.to_string(), reference(build))).collect();
    BridgeResult { reference: None, references: Some(PlatformReferences { all }), metadata }
}

/// Implements the service.
pub(crate) struct BridgeService(pub(crate) Arc<ServerState>);

impl BridgeService {
    /// Returns the build to which a call belongs.
    fn build<T>(&self, request: &Request<T>) -> Result<Arc<SharedBuild>, Status> {
        let id = request.metadata().get("buildkit-controlapi-buildid").and_then(|v| v.to_str().ok());
        self.0.builds.get(id.unwrap_or_default())
    }

    /// Answers a question about a Dockerfile.
    async fn answer(&self, build: &SharedBuild, request: &BridgeSolveRequest) -> Result<AnswerParts, Status> {
        let (options, client) = self.0.order(build, &Frontend::of(request)).await?;
        let question = BuildQuestion::named(&options.question)?;
        let answer = ask(&self.0.builder, question, options.order, client, &build.reporter()?).await;
        answer.map_err(|e| status(&e, &build.dockerfile))
    }

    /// Downloads the files of a graph, so that the client can read them.
    async fn gather(
        &self,
        build: &SharedBuild,
        definition: Definition,
        policies: Vec<SourcePolicy>,
    ) -> Result<BridgeResult, Status> {
        let GraphFiles { origin, sessions } = sources::read(&definition)?;
        let opened = build.opened().await?;
        let client = self.0.client(build, opened, sessions, policies);
        let client: Arc<dyn BuildClient> = Arc::new(client);
        let gathered = self.0.builder.gather(&origin, &client, &build.reporter()?).await;
        let id = build.keep_files(gathered.map_err(|e| status(&e, &build.dockerfile))?)?;
        Ok(BridgeResult { reference: Some(BuildReference { id, definition: Some(definition) }), ..BridgeResult::default() })
    }

    /// Calls `read` with the files of a graph.
    async fn look_up<Q, T: Send + 'static>(
        &self,
        request: &Request<Q>,
        (reference, path): (&str, &str),
        look: impl FnOnce(&Path, &Path) -> io::Result<T> + Send + 'static,
    ) -> Result<T, Status> {
        let build = self.build(request)?;
        let Some(files) = build.files(reference) else {
            return Err(match build.plan(reference) {
                Some(_) => unsupported("reading single files of a build's result"),
                None => Status::not_found(format!("no such result: {reference}")),
            });
        };
        let name = PathBuf::from(path);
        let found = tokio::task::spawn_blocking(move || look(&files.path(), &name)).await;
        // Clients match on this text.
        found.unwrap_or_else(|e| Err(io::Error::other(e))).map_err(|e| match e.kind() {
            io::ErrorKind::NotFound | io::ErrorKind::NotADirectory => {
                rejected(format!("open {path}: no such file or directory"))
            }
            _ => rejected(format!("open {path}: {e}")),
        })
    }
}

#[async_trait]
impl LLBBridge for BridgeService {
    async fn ping(&self, request: Request<Empty>) -> Result<Response<PongResponse>, Status> {
        self.build(&request)?.opened().await?;
        let frontend_caps = enabled(CAPABILITIES);
        let graph_caps = enabled(GRAPH_CAPABILITIES);
        Ok(Response::new(PongResponse { frontend_caps, graph_caps, workers: vec![self.0.worker()] }))
    }

    async fn solve(&self, request: Request<BridgeSolveRequest>) -> Result<Response<BridgeSolveResponse>, Status> {
        let build = self.build(&request)?;
        let request = request.into_inner();
        let result = if let Some(definition) = request.definition.clone().filter(|_| request.frontend.is_empty()) {
            self.gather(&build, definition, request.source_policies).await?
        } else if request.options.get("requestid").is_some_and(|id| !id.is_empty()) {
            BridgeResult { metadata: self.answer(&build, &request).await?, ..BridgeResult::default() }
        } else {
            let plan = self.0.plan(&build, &Frontend::of(&request)).await?;
            let result = result_of(&plan.planned);
            build.keep(plan);
            result
        };
        Ok(Response::new(BridgeSolveResponse { result: Some(result) }))
    }

    async fn evaluate(&self, request: Request<EvaluateRequest>) -> Result<Response<Empty>, Status> {
        let build = self.build(&request)?;
        let reference = request.into_inner().reference;
        // The steps run when the client returns the result or another build uses it. If they also ran here, they would be
        // reported twice.
        match build.plan(&reference) {
            Some(_) => Ok(Response::new(Empty {})),
            None if build.files(&reference).is_some() => Ok(Response::new(Empty {})),
            None => Err(Status::not_found(format!("no such result: {reference}"))),
        }
    }

    async fn read_file(&self, request: Request<ReadFileRequest>) -> Result<Response<ReadFileResponse>, Status> {
        let ReadFileRequest { reference, path, range } = request.get_ref().clone();
        let data = self.look_up(&request, (&reference, &path), move |root, path| lookup::contents(root, path, range)).await?;
        Ok(Response::new(ReadFileResponse { data }))
    }

    async fn read_dir(&self, request: Request<ReadDirRequest>) -> Result<Response<ReadDirResponse>, Status> {
        let ReadDirRequest { reference, path, pattern } = request.get_ref().clone();
        let look = move |root: &Path, path: &Path| lookup::entries(root, path, &pattern);
        Ok(Response::new(ReadDirResponse { entries: self.look_up(&request, (&reference, &path), look).await? }))
    }

    async fn stat_file(&self, request: Request<StatFileRequest>) -> Result<Response<StatFileResponse>, Status> {
        let StatFileRequest { reference, path } = request.get_ref().clone();
        let stat = self.look_up(&request, (&reference, &path), lookup::stat).await?;
        Ok(Response::new(StatFileResponse { stat: Some(stat) }))
    }

    async fn return_result(&self, request: Request<ReturnRequest>) -> Result<Response<Empty>, Status> {
        self.build(&request)?.return_result(request.into_inner());
        Ok(Response::new(Empty {}))
    }
}
