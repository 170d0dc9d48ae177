//! Generates the server code of BuildKit's gRPC services. Their messages are written by hand in `src/message.rs`.

use tonic_build::manual::{Builder, Method, MethodBuilder, Service};

fn method(name: &str, route: &str, input: &str, output: &str) -> MethodBuilder {
    Method::builder()
        .name(name)
        .route_name(route)
        .input_type(format!("crate::message::{input}"))
        .output_type(format!("crate::message::{output}"))
        .codec_path("crate::codec::Protobuf")
}

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let control = Service::builder()
        .name("Control")
        .package("moby.buildkit.v1")
        .method(method("disk_usage", "DiskUsage", "DiskUsageRequest", "DiskUsageResponse").build())
        .method(method("prune", "Prune", "PruneRequest", "UsageRecord").server_streaming().build())
        .method(method("solve", "Solve", "SolveRequest", "SolveResponse").build())
        .method(method("status", "Status", "StatusRequest", "StatusResponse").server_streaming().build())
        .method(method("session", "Session", "BytesMessage", "BytesMessage").client_streaming().server_streaming().build())
        .method(method("list_workers", "ListWorkers", "Empty", "ListWorkersResponse").build())
        .method(method("info", "Info", "Empty", "InfoResponse").build())
        .method(
            method("listen_build_history", "ListenBuildHistory", "HistoryRequest", "HistoryEvent").server_streaming().build(),
        )
        .method(method("update_build_history", "UpdateBuildHistory", "UpdateHistoryRequest", "Empty").build())
        .build();
    let bridge = Service::builder()
        .name("LLBBridge")
        .package("moby.buildkit.v1.frontend")
        .method(method("ping", "Ping", "Empty", "PongResponse").build())
        .method(method("solve", "Solve", "BridgeSolveRequest", "BridgeSolveResponse").build())
        .method(method("evaluate", "Evaluate", "EvaluateRequest", "Empty").build())
        .method(method("read_file", "ReadFile", "ReadFileRequest", "ReadFileResponse").build())
        .method(method("read_dir", "ReadDir", "ReadDirRequest", "ReadDirResponse").build())
        .method(method("stat_file", "StatFile", "StatFileRequest", "StatFileResponse").build())
        .method(method("return_result", "Return", "ReturnRequest", "Empty").build())
        .build();
    let content = Service::builder()
        .name("Content")
        .package("containerd.services.content.v1")
        .method(method("info", "Info", "BlobRequest", "BlobInfoResponse").build())
        .method(method("read", "Read", "BlobRequest", "BlobChunk").server_streaming().build())
        .build();
    Builder::new().build_client(false).build_transport(false).compile(&[control, bridge, content]);
}
