//! [`Env`]: the node, the timers and the tasks, which are real in a server and simulated in tests.

use esker_cluster::request::{Operation, Response};
use esker_cluster::store::{KeyspaceId, Store};
use std::future::poll_fn;
use std::ops::Deref;
use std::pin::pin;
use std::task::Poll;
use std::time::{Duration, Instant};

/// All I/O of this crate.
pub trait Env: Send + Sync + 'static {
    /// This node's store. Its copies may be stale.
    fn store(&self) -> impl Deref<Target = Store>;

    /// How long a request may take.
    fn timeout(&self) -> Duration;

    /// Has this node run `operation` on a strict quorum of the replicas.
    fn ask(
        &self,
        keyspace: KeyspaceId,
        operation: Operation,
        timeout: Duration,
    ) -> impl Future<Output = Response> + Send;

    /// A time that has surely been reached, by which keys expire. In milliseconds since 1970.
    fn now_ms(&self) -> u64 {
        esker_redis::value::now_ms()
    }

    /// Reads the monotonic clock.
    fn now() -> Instant;

    /// Waits until [`now`](Env::now) has reached `end`.
    fn sleep_until(end: Instant) -> impl Future<Output = ()> + Send;

    /// Starts a task, which goes on if the client leaves.
    fn spawn(task: impl Future<Output = ()> + Send + 'static);
}

/// Awaits `future`. Returns `None` if it is not ready by `deadline`.
pub(crate) async fn timeout_at<E: Env, T>(deadline: Instant, future: impl Future<Output = T>) -> Option<T> {
    let mut future = pin!(future);
    let mut timer = pin!(E::sleep_until(deadline));
    poll_fn(|context| match future.as_mut().poll(context) {
        Poll::Ready(output) => Poll::Ready(Some(output)),
        Poll::Pending => timer.as_mut().poll(context).map(|()| None),
    })
    .await
}
