//! The binary `esker`. Its code is in the library, so that fuzz targets and tests can use it too.

#![forbid(unsafe_code)]

use mimalloc::MiMalloc;

/// Requests allocate small, short-lived blocks, and another thread often frees them. The allocator of glibc
/// often takes a lock for such a free, and mimalloc does not.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

fn main() -> std::process::ExitCode {
    esker_server::main()
}
