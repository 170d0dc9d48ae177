//! End-to-end tests: real daemons, kernels and clients. They are one program, because each further one would link the product again.

mod api;
mod applications;
mod builds;
mod buildx;
mod clients;
mod coexist_engines;
mod confinement;
mod daemon;
mod details;
mod docs;
mod firewalls;
mod hosts;
mod import;
mod journeys;
mod lifecycle;
mod like_docker;
mod networks;
mod one_host;
mod packages;
mod page;
mod playground;
mod registries;
mod released;
mod run_options;
mod swarm;
mod unattended;
