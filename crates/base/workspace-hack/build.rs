//! Makes cargo count the build dependencies of this crate.

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
}
