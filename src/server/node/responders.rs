//! Delivers responses to the callers of requests, also when the node stops before it has answered.

use esker_cluster::request::{Operation, Rejection, Request, Response};
use esker_cluster::store::Store;
use std::sync::Arc;

/// The reason that callers get from a stopped node.
pub(super) const STOPPED: &str = "the node is stopped: ask another one";

/// The response to a request that the node did not finish because it stopped.
pub(super) fn interrupted(is_write: bool) -> Response {
    if is_write {
        Response::Unknown { acks: 0, why: "the node was stopped before the write came to its end".to_owned() }
    } else {
        Response::Rejected(Rejection::NotReady(STOPPED.to_owned()))
    }
}

/// Takes the response to a request. It runs in the driver's task and must not block.
pub(super) type ResponseCallback = Box<dyn FnOnce(Response) + Send>;

/// Takes the responses to requests that were made together. It runs in the driver's task and must not block.
pub(crate) trait ResponseSink: Send + Sync {
    /// Takes the response to one request. `number` is its index. This is called once for each request.
    fn answer(&self, number: usize, response: Response);
}

/// A request that has no response yet.
pub(super) struct PendingRequest {
    pub(super) to: Responder,
    pub(super) is_write: bool,
}

/// Where a response goes.
pub(super) enum Responder {
    /// To the caller of a single request.
    One(ResponseCallback),
    /// To the caller of a batch of requests.
    Batch(BatchResponder),
}

impl Responder {
    /// Holds back the response to a read until the writes that it may show are durable. A node that is alone
    /// needs this, because its Redis commands write to the store past its replica.
    pub(super) fn after_sync(self, store: &Arc<Store>, request: &Request) -> Responder {
        let key = match &request.operation {
            Operation::Get { key, .. } => Some(key.clone()),
            Operation::Scan { .. } => None,
            _ => return self,
        };
        let (store, keyspace) = (store.clone(), request.keyspace);
        Responder::One(Box::new(move |response| match store.pending_sync(keyspace, key.as_deref()) {
            None => self.answer(response),
            Some(sync) => sync.on_done(move |synced| match synced {
                Ok(()) => self.answer(response),
                Err(error) => self.answer(Response::Rejected(Rejection::NotReady(error.to_string()))),
            }),
        }))
    }

    pub(super) fn answer(self, response: Response) {
        match self {
            Responder::One(answer) => answer(response),
            Responder::Batch(one) => one.answer(response),
        }
    }
}

/// Responds to one request of a batch. If it is dropped before that, it responds that the node was stopped.
pub(super) struct BatchResponder {
    answers: Option<Arc<dyn ResponseSink>>,
    number: usize,
    is_write: bool,
}

impl BatchResponder {
    pub(super) fn new(request: &Request, answers: Arc<dyn ResponseSink>, number: usize) -> BatchResponder {
        BatchResponder { answers: Some(answers), number, is_write: request.operation.is_write() }
    }

    pub(super) fn answer(mut self, response: Response) {
        if let Some(answers) = self.answers.take() {
            answers.answer(self.number, response);
        }
    }
}

impl Drop for BatchResponder {
    fn drop(&mut self) {
        if let Some(answers) = self.answers.take() {
            answers.answer(self.number, interrupted(self.is_write));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use esker::testing::SimEnv;
    use esker::{Durability, Slice};
    use esker_cluster::causality::ConflictMode;
    use esker_cluster::request::Level;
    use esker_cluster::store::{
        Change, Continuity, KeyspaceDefinition, KeyspaceId, Pair, StoreConfig, StoreOperation,
    };
    use std::sync::Mutex;
    use std::time::Duration;

    #[derive(Default)]
    struct Heard(Mutex<Vec<(usize, Response)>>);

    impl ResponseSink for Heard {
        fn answer(&self, number: usize, response: Response) {
            self.0.lock().unwrap().push((number, response));
        }
    }

    fn request(operation: Operation) -> Request {
        Request {
            keyspace: KeyspaceId(0),
            operation,
            level: Level::Quorum,
            sloppy: false,
            durability: Durability::Synced,
            timeout: Duration::from_secs(1),
        }
    }

    #[test]
    fn a_read_is_answered_once_the_write_of_its_key_is_durable() {
        let config = StoreConfig { env: Arc::new(SimEnv::new()), ..StoreConfig::default() };
        let store = Store::open("store", config, Continuity { fingerprint: 1, boot: 1 }, 1, 1).unwrap();
        let (id, name, mode) = (KeyspaceId(0), "k".to_owned(), ConflictMode::Causal);
        let keyspaces = vec![KeyspaceDefinition { id, name, mode, replicas: 1 }];
        store.execute(StoreOperation::KeepClusterState { bytes: Vec::new(), keyspaces, gained: None });
        let paid = Pair { key: "order".into(), value: "paid".into(), expires_at: None };
        store.put_all(id, &[paid], 1, Durability::Synced).unwrap();

        let (store, heard) = (Arc::new(store), Arc::new(Heard::default()));
        let get = |key: &str| Operation::Get { key: key.into(), context: None };
        let scan = Operation::Scan { from: Vec::new(), limit: 1, values: true };
        for (number, read) in [get("order"), scan, get("other")].map(request).iter().enumerate() {
            let to = Responder::Batch(BatchResponder::new(read, heard.clone(), number));
            to.after_sync(&store, read).answer(Response::Scanned { pairs: Vec::new(), next: None });
        }
        let answered = || Vec::from_iter(heard.0.lock().unwrap().iter().map(|(number, _)| *number));
        assert_eq!(answered(), [2]);
        store.db().sync().unwrap();
        assert_eq!(answered(), [2, 0, 1]);
    }

    #[test]
    fn every_request_of_a_batch_gets_one_response() {
        let heard = Arc::new(Heard::default());
        let key = Slice::from("k");
        let read = request(Operation::Get { key: key.clone(), context: None });
        let write = request(Operation::Write { key, change: Change::Delete, context: None });
        let one =
            |request: &Request, number| Responder::Batch(BatchResponder::new(request, heard.clone(), number));
        one(&read, 0).answer(Response::Rejected(Rejection::Overloaded));
        drop(one(&read, 1));
        drop(one(&write, 2));
        let heard = heard.0.lock().unwrap();
        assert!(matches!(heard[0], (0, Response::Rejected(Rejection::Overloaded))), "{heard:?}");
        assert!(matches!(heard[1], (1, Response::Rejected(Rejection::NotReady(_)))), "{heard:?}");
        assert!(
            matches!(heard[2], (2, Response::Unknown { acks: 0, .. })),
            "a write may have been done: {heard:?}"
        );
        assert_eq!(heard.len(), 3);
    }
}
