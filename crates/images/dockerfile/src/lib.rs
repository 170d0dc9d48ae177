//! Turns a Dockerfile into a graph of steps.
//!
//! This crate is pure: it reads the text, the client's options and the configurations of the base images, and returns data. The
//! crate `build` runs the steps.
//!
//! ```text
//!   text ──parse──► instructions ──bases──► images to look up ──plan──► Graph
//! ```
//!
//! # Example
//!
//! A Dockerfile, and the steps with the numbers of those that they need. The last one is the image:
//!
//! ```text
//! FROM golang AS build
//! COPY . /src
//! RUN make -C /src
//! FROM alpine
//! COPY --from=build /src/app /app
//!
//! 0  [build 1/3] FROM docker.io/library/golang:latest   []
//! 1  [build 2/3] COPY . /src                            [0]
//! 2  [build 3/3] RUN make -C /src                       [1]
//! 3  [stage-1 1/2] FROM docker.io/library/alpine:latest []
//! 4  [stage-1 2/2] COPY --from=build /src/app /app      [3, 2]
//! ```

#![forbid(unsafe_code)]

mod answer;
mod changes;
mod config;
mod dockerfile;
mod epoch;
mod excerpt;
mod fault;
mod flags;
mod graph;
mod image;
mod instruction;
mod json;
mod lines;
mod lint;
mod mode;
mod mount;
mod path;
mod paths;
mod pattern;
mod plan;
mod ports;
mod recipe;
mod request;
mod stages;
mod suggest;
mod text;
mod wildcard;
mod words;

pub use answer::{BuildError, Findings, LineRange, Offer, Outline, Parameter, SourceFile, TargetStage, TargetStages};
pub use dockerfile::{Dockerfile, NeededImage, parse};
pub use epoch::Epoch;
pub use excerpt::excerpt;
pub use fault::{Fault, Warning};
pub use graph::{
    BaseReference, BuildStep, CacheMount, CacheSharing, CopySource, CopyStep, FileSource, Graph, HistoryEntry,
    ListedInstruction, RunStep, SecretMount, SshMount, StepMount, StepMountKind, StepNetwork, StepWork,
};
pub use image::{Healthcheck, Platform, RunConfig, or_default};
pub use mode::Mode;
pub use pattern::{Ignore, IgnoreVerdict, Pattern};
pub use plan::is_git;
pub use request::{BaseImage, BuildRequest, Fresh, NamedContext};
