//! The gRPC messages and services, generated from the `.proto` files beside this one.

/// The types of `proto/peer.proto`, for connections between nodes.
#[allow(missing_docs, clippy::all, reason = "generated; documented in the specification")]
pub mod peer {
    include!("esker.peer.rs");
}

/// The types of `proto/esker.proto`.
#[allow(missing_docs, clippy::all, reason = "generated; documented in the specification")]
pub mod v1 {
    include!("esker.v1.rs");
}
