//! The gRPC messages and services, generated from `esker.proto`. Both ends of a connection between nodes use
//! them.

/// The types of `proto/esker.proto`.
#[allow(missing_docs, clippy::all, reason = "generated; documented in the specification")]
pub mod v1 {
    include!("esker.v1.rs");
}
