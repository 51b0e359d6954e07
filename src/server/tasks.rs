//! Starts tasks on the async runtime, with their types erased.
//!
//! The compiler generates about 40 KB of code for each type of future or closure that tokio gets. Through
//! these functions it gets one of each, at the price of an allocation. Work that starts for each request
//! should call tokio itself.

use esker_redis::keyspace::ThreadQuota;
use std::any::Any;
use std::pin::Pin;
use std::sync::LazyLock;
use tokio::task::{JoinError, JoinHandle};

/// The threads that HTTP requests may block. The limit on connections does not bound them, because HTTP/2 has
/// many requests on one.
pub(crate) static HTTP_THREADS: LazyLock<ThreadQuota> = LazyLock::new(|| ThreadQuota::new(16));

/// A future of any type.
pub(crate) type Boxed<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// Like [`tokio::spawn`].
pub(crate) fn spawn(task: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
    tokio::spawn::<Boxed<()>>(Box::pin(task))
}

/// Like [`tokio::task::spawn_blocking`]: `work` starts at once, and runs to its end even if the future is
/// dropped. Only for the server's own work, of which there is a fixed amount. The work of clients needs a
/// [`ThreadQuota`].
pub(crate) fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = Result<T, JoinError>> + Send + 'static {
    let work: Box<dyn FnOnce() -> Box<dyn Any + Send> + Send> = Box::new(|| Box::new(work()));
    let task = tokio::task::spawn_blocking(work);
    async { Ok(*task.await?.downcast().expect("the work returns a `T`")) }
}
