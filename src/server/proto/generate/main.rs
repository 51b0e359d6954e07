//! Writes the Rust types of the `.proto` files beside them, without `protoc`.
//!
//! The generated files are committed, so that a build of Esker needs none of the crates that make them:
//!
//! ```text
//! cargo run --manifest-path src/server/proto/generate/Cargo.toml             write them
//! cargo run --manifest-path src/server/proto/generate/Cargo.toml -- --check  fail if they are not what would be written
//! ```

use std::error::Error;
use std::path::{Path, PathBuf};

/// What is generated: the `.proto` file, the folder that holds it and takes the result, the package it
/// declares, and whether the server's side is wanted besides the client's.
const SPECIFICATIONS: &[(&str, &str, &str, bool)] = &[
    ("esker.proto", "src/server/proto", "esker.v1", true),
    ("peer.proto", "src/server/proto", "esker.peer", true),
    ("messages.proto", "src/cluster/message/encoding", "esker.messages", false),
    ("etcd.proto", "benches/cluster/load/proto", "etcdserverpb", false),
];

/// Large fields of rare messages. Unboxed, they would set the size of every message, which is moved often.
const BOXED: &[&str] = &[
    ".esker.messages.Envelope.message.gossip",
    ".esker.messages.Envelope.message.join",
    ".esker.messages.Joined.result.done",
    ".esker.messages.Envelope.message.state",
    ".esker.messages.Envelope.message.state_refused",
    ".esker.messages.Forward.request",
    ".esker.messages.Claim.state",
    ".esker.messages.ClaimAnswer.state",
];

fn main() -> Result<(), Box<dyn Error>> {
    let check = match std::env::args().nth(1).as_deref() {
        None => false,
        Some("--check") => true,
        Some(other) => return Err(format!("unknown argument `{other}`: there is only `--check`").into()),
    };
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../..").canonicalize()?;
    for (specification, folder, package, server) in SPECIFICATIONS {
        let folder = root.join(folder);
        let generated = generate(&folder, specification, package, *server)?;
        let target = folder.join(format!("{package}.rs"));
        if !check {
            std::fs::write(&target, generated)?;
            println!("wrote {}", target.display());
        } else if std::fs::read_to_string(&target)? != generated {
            return Err(format!("{} is not what {specification} gives: run this again without --check", target.display()).into());
        }
    }
    Ok(())
}

fn generate(folder: &Path, specification: &str, package: &str, server: bool) -> Result<String, Box<dyn Error>> {
    let out = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("target/generated");
    std::fs::create_dir_all(&out)?;
    let files = protox::compile([specification], [folder])?;
    // With `bytes`, keys, values and frames stay parts of what was received.
    let builder = tonic_prost_build::configure().bytes(".").build_server(server).out_dir(&out);
    BOXED.iter().fold(builder, |builder, field| builder.boxed(field)).compile_fds(files)?;
    let code = std::fs::read_to_string(out.join(format!("{package}.rs")))?;
    Ok(format!("// Generated from {specification}; see src/server/proto/generate.\n{code}"))
}
