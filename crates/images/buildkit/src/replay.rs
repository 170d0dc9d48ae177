//! Replays the requests of buildx 0.36, which no package registry has, on a connection in memory.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::{Ready, ready};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message;
use skep_build::BuildService;
use skep_dockerfile::Platform;
use skep_engine_api::{BuildEngine, BuildKit as _, EventPublisher, Result as ApiResult, StepEnd, StepProgram};
use skep_host_api::reach::{ReachOutcome, ReachRequest};
use skep_image::{ImageStore, RegistryOptions};
use skep_types::control::{Code as ControlCode, ControlError};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};
use tonic::metadata::{AsciiMetadataValue, MetadataMap};
use tonic::server::{Grpc, UnaryService};
use tonic::{Code, Request, Response, Status};

use crate::codec::Protobuf;
use crate::graph::digest;
use crate::message::{
    BridgeSolveRequest, BridgeSolveResponse, CheckPolicyRequest, CheckPolicyResponse, Definition, Empty, ExporterMessage,
    FileRange, GraphOperation, HistoryEvent, HistoryRequest, Input, PolicyDecision, PongResponse, ReadFileRequest,
    ReadFileResponse, Reason, ReturnRequest, SolveRequest, SolveResponse, SourceOperation, StatFileRequest, StatFileResponse,
    UpdateHistoryRequest,
};
use crate::session::{ClientSession, ClientSessions};
use crate::{BuildKitServer, WorkerFacts};

/// A host that only downloads files.
struct Downloads;

fn unused<T>() -> ApiResult<T> {
    Err(ControlError::new(ControlCode::Internal, "this host only downloads files"))
}

#[async_trait]
impl BuildEngine for Downloads {
    async fn reach(&self, _: ReachRequest) -> ApiResult<ReachOutcome> {
        unused()
    }
    async fn run(&self, _: StepProgram, _: mpsc::Sender<(bool, Vec<u8>)>, _: oneshot::Receiver<()>) -> ApiResult<StepEnd> {
        unused()
    }
}

impl EventPublisher for Downloads {
    fn emit(&self, _: &str, _: &str, _: &str, _: BTreeMap<String, String>) {}
    fn committed(&self, _: &str, _: &str, _: &str, _: &str, _: Duration) {}
}

/// Content of all files on the web server.
const CONTENT: &str = "FROM scratch";

/// Starts a web server on the loopback interface.
async fn serve_files() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut request = Vec::new();
            while !request.ends_with(b"\r\n\r\n") && stream.read_buf(&mut request).await.is_ok_and(|n| n > 0) {}
            let length = CONTENT.len();
            let answer = format!("HTTP/1.1 200 OK\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n{CONTENT}");
            // The client may have disconnected.
            let _ = stream.write_all(answer.as_bytes()).await;
        }
    });
    address
}

/// The decisions of a `Dockerfile.rego` that allows a single download.
struct Decisions;

impl UnaryService<CheckPolicyRequest> for Decisions {
    type Response = CheckPolicyResponse;
    type Future = Ready<Result<Response<CheckPolicyResponse>, Status>>;

    fn call(&mut self, request: Request<CheckPolicyRequest>) -> Self::Future {
        let source = request.into_inner().source.and_then(|meta| meta.source).unwrap_or_default().identifier;
        let decision = if source.ends_with("/allowed") {
            PolicyDecision::default()
        } else {
            PolicyDecision { action: 1, messages: vec![Reason { message: "not on the list".to_owned() }], update: None }
        };
        ready(Ok(Response::new(CheckPolicyResponse { decision: Some(decision), request: None })))
    }
}

/// A client with a connection to the daemon. Calls of the client are like those of the daemon on a session, in the other direction.
struct Client {
    connection: ClientSession,
    /// Address of a web server.
    web: String,
    daemon: BuildKitServer,
    _root: tempfile::TempDir,
}

impl Client {
    async fn new() -> Self {
        let root = tempfile::tempdir().unwrap();
        let store = ImageStore::open(root.path(), RegistryOptions::default()).unwrap();
        let builds = BuildService::open(store, Arc::new(Downloads), Arc::new(Downloads), root.path(), None).unwrap();
        let platform = Platform { os: "linux".to_owned(), architecture: "amd64".to_owned(), variant: String::new() };
        let facts = WorkerFacts { platform, version: "0.1.0".to_owned(), host_gateway: None };
        let daemon = BuildKitServer::new(Arc::new(builds), facts);
        let (near, far) = tokio::io::duplex(1 << 16);
        let serving = daemon.clone();
        tokio::spawn(async move { serving.serve(Box::new(far)).await });
        let connections = Arc::new(ClientSessions::new());
        let serving = Arc::clone(&connections);
        tokio::spawn(async move { serving.serve("daemon".to_owned(), [], near).await });
        let web = format!("http://{}", serve_files().await);
        Self { connection: connections.get("daemon").await.unwrap(), web, daemon, _root: root }
    }

    /// Opens the session `s`, in which the client decides about sources.
    fn decide(&self) {
        let (near, far) = tokio::io::duplex(1 << 16);
        let service = service_fn(|request: hyper::Request<hyper::body::Incoming>| async move {
            let codec = Protobuf::<CheckPolicyResponse, CheckPolicyRequest>::default();
            Ok::<_, Infallible>(Grpc::new(codec).unary(Decisions, request).await)
        });
        let server = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
        tokio::spawn(server.serve_connection(TokioIo::new(far), service));
        let daemon = self.daemon.clone();
        tokio::spawn(async move { daemon.session("s".to_owned(), Vec::new(), Box::new(near)).await });
    }

    /// Sends a request that belongs to the build `b`.
    async fn call<A: Message + Default + 'static>(
        &self,
        path: &'static str,
        request: impl Message + 'static,
    ) -> Result<A, Status> {
        let mut metadata = MetadataMap::new();
        metadata.insert("buildkit-controlapi-buildid", AsciiMetadataValue::from_static("b"));
        let mut answers = self.connection.stream(path, metadata, tokio_stream::once(request)).await?;
        answers.message().await?.ok_or_else(|| Status::internal("no answer"))
    }
}

const SOLVE: &str = "/moby.buildkit.v1.Control/Solve";
const PING: &str = "/moby.buildkit.v1.frontend.LLBBridge/Ping";
const PLAN: &str = "/moby.buildkit.v1.frontend.LLBBridge/Solve";
const STAT: &str = "/moby.buildkit.v1.frontend.LLBBridge/StatFile";
const READ: &str = "/moby.buildkit.v1.frontend.LLBBridge/ReadFile";
const RETURN: &str = "/moby.buildkit.v1.frontend.LLBBridge/Return";

/// Returns the graph for a download.
fn download(url: &str) -> Definition {
    let attrs = [("http.filename".to_owned(), "context".to_owned())].into();
    let source =
        GraphOperation { source: Some(SourceOperation { identifier: url.to_owned(), attrs }), ..GraphOperation::default() }
            .encode_to_vec();
    let last = GraphOperation { inputs: vec![Input { digest: digest(&source), index: 0 }], ..GraphOperation::default() }
        .encode_to_vec();
    Definition { operations: vec![source, last], ..Definition::default() }
}

#[tokio::test]
async fn policy_files_are_looked_up_in_remote_contexts() {
    let client = Client::new().await;
    let internal = SolveRequest { build: "b".to_owned(), ..SolveRequest::default() };
    let dialogue = async {
        let pong: PongResponse = client.call(PING, Empty {}).await.unwrap();
        let known = |name: &str| pong.frontend_caps.iter().chain(&pong.graph_caps).any(|cap| cap.id == name && cap.enabled);
        assert!(["statfile", "readfile", "file.base", "gc.freespacefilter", "exporter.multiple"].into_iter().all(known));
        // Without these, buildx sends no graph at all.
        assert!(["constraints", "platform", "meta.description", "source.http", "source.git"].into_iter().all(known));
        // Without this, buildx itself rejects `--provenance`.
        assert!(known("exporter.image.attestations"));
        let definition = Some(download(&format!("{}/Dockerfile", client.web)));
        let request = BridgeSolveRequest { definition, ..BridgeSolveRequest::default() };
        let solved: BridgeSolveResponse = client.call(PLAN, request).await.unwrap();
        let reference = solved.result.unwrap().reference.unwrap().id;
        let stat = |path: &str| StatFileRequest { reference: reference.clone(), path: path.to_owned() };
        let missing = client.call::<StatFileResponse>(STAT, stat("Dockerfile.rego")).await.unwrap_err();
        assert!(missing.message().contains("no such file"), "{missing}");
        let found: StatFileResponse = client.call(STAT, stat("context")).await.unwrap();
        assert_eq!(usize::try_from(found.stat.unwrap().size), Ok(CONTENT.len()));
        let range = Some(FileRange { offset: 0, length: 5 });
        let read = ReadFileRequest { reference: reference.clone(), path: "context".to_owned(), range };
        assert_eq!(client.call::<ReadFileResponse>(READ, read).await.unwrap().data, b"FROM ");
        client.call::<Empty>(RETURN, ReturnRequest::default()).await.unwrap();
    };
    let (solved, ()) = tokio::join!(client.call::<SolveResponse>(SOLVE, internal), dialogue);
    assert_eq!(solved.unwrap(), SolveResponse::default());
}

#[tokio::test]
async fn options_of_pushes_and_contexts_are_accepted() {
    let client = Client::new().await;
    let attrs = [("name", "a:1"), ("push", "true"), ("unpack", "false")].map(|(k, v)| (k.to_owned(), v.to_owned())).into();
    let request = SolveRequest {
        build: "b".to_owned(),
        exporters: vec![ExporterMessage { kind: "moby".to_owned(), attrs }],
        ..SolveRequest::default()
    };
    let dialogue = async {
        let context = format!("{}/none", client.web);
        let options = [
            ("context", context.as_str()),
            ("context:shared", "local:shared"),
            ("sharedkey:localdir:shared", "shared:node"),
            ("memory", "1073741824"),
            ("cpuquota", "50000"),
        ];
        let options = options.map(|(k, v)| (k.to_owned(), v.to_owned())).into();
        let plan = BridgeSolveRequest { frontend: "dockerfile.v0".to_owned(), options, ..BridgeSolveRequest::default() };
        let error = client.call::<BridgeSolveResponse>(PLAN, plan).await.unwrap_err();
        // The host cannot unpack the context, but all options were valid.
        assert!(error.message().contains("only downloads files"), "{error}");
        client.call::<Empty>(RETURN, ReturnRequest::default()).await.unwrap();
    };
    let (solved, ()) = tokio::join!(client.call::<SolveResponse>(SOLVE, request), dialogue);
    assert!(solved.is_ok());
}

#[tokio::test]
async fn policies_of_a_file_apply_to_graphs() {
    let client = Client::new().await;
    let selector = crate::message::PolicySelector { identifier: format!("{}/*", client.web), ..Default::default() };
    let rule = crate::message::PolicyRule { action: 1, selector: Some(selector), updates: None };
    let source_policy = Some(crate::message::SourcePolicy { rules: vec![rule] });
    let request = SolveRequest { build: "b".to_owned(), source_policy, ..SolveRequest::default() };
    let dialogue = async {
        let definition = Some(download(&format!("{}/Dockerfile", client.web)));
        let request = BridgeSolveRequest { definition, ..BridgeSolveRequest::default() };
        let denied = client.call::<BridgeSolveResponse>(PLAN, request).await.unwrap_err();
        assert!(denied.message().contains("denied by policy"), "{denied}");
        client.call::<Empty>(RETURN, ReturnRequest::default()).await.unwrap();
    };
    let (solved, ()) = tokio::join!(client.call::<SolveResponse>(SOLVE, request), dialogue);
    assert!(solved.is_ok());
}

#[tokio::test]
async fn the_client_decides_about_each_source() {
    let client = Client::new().await;
    client.decide();
    let session = || "s".to_owned();
    let request =
        SolveRequest { build: "b".to_owned(), session: session(), policy_session: session(), ..SolveRequest::default() };
    let dialogue = async {
        let pong: PongResponse = client.call(PING, Empty {}).await.unwrap();
        // Without this, buildx refuses `--policy strict=true`.
        assert!(pong.graph_caps.iter().any(|cap| cap.id == "source.policy.session"));
        let get = |file: &str| {
            let definition = Some(download(&format!("{}/{file}", client.web)));
            client.call::<BridgeSolveResponse>(PLAN, BridgeSolveRequest { definition, ..BridgeSolveRequest::default() })
        };
        get("allowed").await.unwrap();
        // buildx searches the error for this text.
        let text = format!("source \"{}/other\" not allowed by policy: action DENY: not on the list", client.web);
        let denied = get("other").await.unwrap_err();
        assert!(denied.message().contains(&text), "{denied}");
        // The client's own directories are sources, too, also if only the Dockerfile is read.
        let build = BridgeSolveRequest { frontend: "dockerfile.v0".to_owned(), ..BridgeSolveRequest::default() };
        let denied = client.call::<BridgeSolveResponse>(PLAN, build).await.unwrap_err();
        assert!(denied.message().contains("source \"local://"), "{denied}");
        assert!(denied.message().contains("not allowed by policy: action DENY"), "{denied}");
        client.call::<Empty>(RETURN, ReturnRequest::default()).await.unwrap();
    };
    let (solved, ()) = tokio::join!(client.call::<SolveResponse>(SOLVE, request), dialogue);
    assert!(solved.is_ok());
}

#[tokio::test]
async fn the_history_has_each_build_until_it_is_removed() {
    const LIST: &str = "/moby.buildkit.v1.Control/ListenBuildHistory";
    const UPDATE: &str = "/moby.buildkit.v1.Control/UpdateBuildHistory";
    let client = Client::new().await;
    for (build, internal) in [("question", true), ("b", false)] {
        let request =
            SolveRequest { build: build.to_owned(), internal, frontend: "other".to_owned(), ..SolveRequest::default() };
        client.call::<SolveResponse>(SOLVE, request).await.unwrap_err();
    }
    let oldest: HistoryEvent = client.call(LIST, HistoryRequest::default()).await.unwrap();
    let record = oldest.record.unwrap();
    assert_eq!((oldest.kind, record.build.as_str()), (1, "b"));
    assert!(record.error.unwrap().message.contains("the build frontend"));
    let removal = UpdateHistoryRequest { build: record.build, pinned: false, delete: true };
    client.call::<Empty>(UPDATE, removal.clone()).await.unwrap();
    assert_eq!(client.call::<Empty>(UPDATE, removal).await.unwrap_err().code(), Code::NotFound);
}
