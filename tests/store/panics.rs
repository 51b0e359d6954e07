//! Panics in code that the user gave to the store. The store must report them, because nobody notices a panic
//! on a background thread. It must also go on, because the data that caused a panic is still there at the
//! next opening.

use esker::hooks::{CompactionFilter, FilterDecision};
use esker::layers::{Collector, CollectorFactory, EntryCount, Fold, Folded, Shadow};
use esker::operator::{Append, MergeOperator};
use esker::stats::Event;
use esker::testing::SimEnv;
use esker::{Db, Durability, Error, KeyspaceOptions, MAX_VALUE_LEN, WriteBatch, WriteOptions};
use std::sync::{Arc, mpsc};
use std::time::Duration;

/// Every kind of hook. It fails in the method that it names, and only for the key `bad` if that method gets a
/// key.
#[derive(Clone, Copy)]
struct Fragile(&'static str);

impl Fragile {
    fn slip(&self, method: &str, key: &[u8]) {
        if self.0 == method && key == b"bad" {
            // Unlike `panic!`, this prints nothing.
            std::panic::resume_unwind(Box::new("a slip"));
        }
    }

    fn options(self) -> KeyspaceOptions {
        let (options, hook) = (KeyspaceOptions::new(), Arc::new(self));
        match self.0 {
            "merge" | "combine" => options.merge_operator(hook),
            "filter" | "long filter" => options.filter(hook),
            _ => options.fold(hook.clone()).collector(hook),
        }
    }
}

impl MergeOperator for Fragile {
    fn name(&self) -> &str {
        "fragile"
    }

    fn merge(&self, key: &[u8], value: Option<&[u8]>, operands: &[&[u8]]) -> Result<Vec<u8>, String> {
        self.slip("merge", key);
        Append.merge(key, value, operands)
    }

    fn combine(&self, key: &[u8], _: &[&[u8]]) -> Option<Vec<u8>> {
        self.slip("combine", key);
        None
    }
}

impl CompactionFilter for Fragile {
    fn name(&self) -> &str {
        "fragile"
    }

    fn filter(&self, key: &[u8], _: &[u8]) -> FilterDecision {
        self.slip("filter", key);
        if key == b"bad" { FilterDecision::Replace(vec![0; MAX_VALUE_LEN + 1]) } else { FilterDecision::Keep }
    }
}

impl Fold for Fragile {
    fn name(&self) -> &str {
        "fragile"
    }

    fn fold(&self, shadow: &Shadow<'_>) -> Folded {
        self.slip("fold", shadow.user_key);
        if self.0 == "long fold" { Folded::Value(vec![0; MAX_VALUE_LEN + 1]) } else { Folded::Newer }
    }

    fn drop_at_bottom(&self, key: &[u8], value: Option<&[u8]>) -> bool {
        self.slip("drop_at_bottom", key);
        value.is_none()
    }
}

impl Collector for Fragile {
    fn add(&mut self, key: &[u8], _: u64, _: Option<&[u8]>) {
        self.slip("add", key);
    }

    fn finish(self: Box<Self>) -> Vec<u8> {
        self.slip("finish", b"bad");
        vec![1]
    }
}

impl CollectorFactory for Fragile {
    fn name(&self) -> &str {
        "fragile"
    }

    fn collector(&self) -> Box<dyn Collector> {
        self.slip("collector", b"bad");
        Box::new(*self)
    }

    fn is_outdated(&self, _: Option<&[u8]>) -> bool {
        self.slip("is_outdated", b"bad");
        false
    }

    fn droppable(&self, _: &[u8]) -> Option<EntryCount> {
        self.slip("droppable", b"bad");
        let hook = *self;
        Some(Box::new(move || {
            hook.slip("count", b"bad");
            0
        }))
    }

    fn check(&self, _: &[&[u8]], _: &[&[u8]], _: bool) -> Result<(), String> {
        self.slip("check", b"bad");
        Ok(())
    }
}

#[test]
fn a_hook_that_fails_is_reported_loses_nothing_and_stops_nothing() {
    let methods = "merge,combine,filter,long filter,fold,long fold,drop_at_bottom,collector,add,finish,is_outdated,\
        droppable,count,check,listener";
    for hook in methods.split(',').map(Fragile) {
        let (env, (tell, told)) = (SimEnv::new(), mpsc::channel());
        let listener = move |event: &Event| match event {
            Event::BackgroundError { what } => tell.send(what.clone()).unwrap(),
            _ => hook.slip("listener", b"bad"),
        };
        let builder = Db::builder().env(Arc::new(env.clone())).listener(Arc::new(listener));
        for run in 0..3 {
            let db = builder.clone().keyspace_options("default", hook.options()).open("store").unwrap();
            let has_operands = db.options().merge_operator.is_some();
            for _ in 0..3 {
                env.advance(Duration::from_secs(10));
                while db.step_background().unwrap() {}
            }
            for key in ["bad", "good"] {
                db.put(key, "a").and_then(|()| db.flush()).unwrap();
                for value in ["b", "c"] {
                    if has_operands { db.merge(key, value) } else { db.put(key, value) }.unwrap();
                }
            }
            db.compact(..).unwrap();
            let expected = if has_operands { "abc" } else { "c" };
            assert_eq!(db.get("good").unwrap().unwrap(), expected, "{}, run {run}", hook.0);
            match db.get("bad") {
                Err(Error::Unmergeable { what, .. }) if hook.0 == "merge" => assert!(what.contains("a slip")),
                found => assert_eq!(found.unwrap().unwrap(), expected, "{}, run {run}", hook.0),
            }
            db.close().unwrap();
        }
        let expected = if hook.0.starts_with("long") { "but a value may have" } else { "panicked: a slip" };
        assert!(told.try_iter().any(|what| what.contains(expected)), "{}: nobody was told", hook.0);
    }
}

#[test]
fn a_callback_that_panics_harms_nobody_else() {
    let dir = tempfile::tempdir().unwrap();
    let (tell, told) = mpsc::channel();
    let listener = move |event: &Event| {
        if let Event::BackgroundError { what } = event {
            tell.send(what.clone()).unwrap();
        }
    };
    let db = Db::builder().listener(Arc::new(listener)).open(dir.path()).unwrap();
    let submit = || {
        let mut batch = WriteBatch::new();
        batch.put("k", "v");
        db.submit(&batch, WriteOptions::new(Durability::Synced)).unwrap()
    };
    // If the write is already durable, its callback runs at once on this thread, which then gets the panic.
    let mut caught = 0;
    while told.try_recv().is_err() {
        let commit = submit();
        let asked = std::panic::AssertUnwindSafe(|| commit.on_done(|_| panic!("a slip")));
        caught += usize::from(std::panic::catch_unwind(asked).is_err());
        assert!(caught < 10_000, "every write was durable before its callback was there");
        db.sync().unwrap();
        if let Ok(what) = told.try_recv() {
            assert_eq!(what, "the callback of a write panicked: a slip");
            break;
        }
    }
    // Later callbacks are called, and later writes succeed.
    let (done, wait) = mpsc::channel();
    submit().on_done(move |result| done.send(result).unwrap());
    wait.recv().unwrap().unwrap();
    db.put("after", "it").unwrap();
    db.close().unwrap();
}
