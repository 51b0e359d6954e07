//! Many keyspaces in one store share the fixed costs of a flush. A keyspace has the options that its program
//! states.

use esker::hooks::{CompactionFilter, FilterDecision};
use esker::layers::{Fold, Folded, Shadow};
use esker::operator::Counter;
use esker::options::CompactionStrategy;
use esker::testing::{Op, SimEnv};
use esker::{Db, Durability, Error, KeyspaceOptions, Writable, WriteBatch};
use esker_tests::collected::Everything;
use esker_tests::hooks::Carry;
use std::sync::Arc;
use std::time::Duration;

const KEYSPACES: u64 = 200;

#[test]
fn small_memtables_are_flushed_together() {
    let env = SimEnv::new();
    // Nothing is compacted, so that only flushes sync the directory.
    let options = KeyspaceOptions::new().compaction(CompactionStrategy::Fifo { max_bytes: u64::MAX });
    let builder =
        Db::builder().env(Arc::new(env.clone())).memory_budget(8 << 20).keyspace_defaults(options.clone());
    let db = builder.open("/store").unwrap();
    let create = |i| db.create_keyspace(&format!("tenant{i}"), options.clone()).unwrap();
    let tenants: Vec<_> = (0..KEYSPACES).map(create).collect();
    env.start_trace();
    let writes = 30_000u64;
    for i in 0..writes {
        // Writes to all tenants in turn, and now and then to two of them in one batch.
        let tenant = |n: u64| &tenants[(n * 77 % KEYSPACES) as usize];
        if i % 100 == 0 {
            let mut batch = WriteBatch::new();
            batch.keyspace(&tenant(i)).put(i.to_be_bytes(), [b'.'; 100]).unwrap();
            batch.keyspace(&tenant(i + 1)).put(i.to_be_bytes(), [b'.'; 100]).unwrap();
            db.write(batch, Durability::Buffered).unwrap();
        } else {
            tenant(i).put(i.to_be_bytes(), [b'.'; 100]).unwrap();
        }
        if i % 16 == 0 {
            db.step_background().unwrap();
        }
    }
    let flushes = db.stats().flushes;
    let syncs = env.trace().iter().filter(|call| call.op == Op::SyncDir).count() as u64;
    assert!(
        flushes >= KEYSPACES && syncs * 10 <= flushes,
        "{flushes} tables, {syncs} syncs of the directory"
    );
    let kept: usize = tenants.iter().map(|tenant| tenant.range(..).count()).sum();
    assert_eq!(kept as u64, writes + writes / 100);
}

/// Keeps everything. Each copy holds a reference, which tells how many copies exist.
struct KeepAll(#[allow(dead_code, reason = "only its count matters")] Arc<()>);

impl CompactionFilter for KeepAll {
    fn name(&self) -> &str {
        "keep-all"
    }

    fn filter(&self, _: &[u8], _: &[u8]) -> FilterDecision {
        FilterDecision::Keep
    }
}

#[test]
fn options_that_were_replaced_are_freed() {
    let (db, copies) = (Db::builder().env(Arc::new(SimEnv::new())).open("/store").unwrap(), Arc::new(()));
    let filtered = || KeyspaceOptions::new().filter(Arc::new(KeepAll(copies.clone())));
    let lasting = db.keyspace_or_create("events", filtered()).unwrap();
    let first = lasting.options();
    for n in 1..100 {
        assert!(db.keyspace_or_create("events", filtered()).unwrap().options().filter.is_some());
        lasting.set_options(filtered().ttl(Duration::from_secs(n))).unwrap();
    }
    assert_eq!(Arc::strong_count(&copies) - 1, 2, "the first filter, which is lent out, and the current one");
    assert_eq!((first.ttl, lasting.options().ttl), (None, Some(Duration::from_secs(99))));
}

#[test]
fn a_program_gives_a_keyspace_the_same_options_in_every_run() {
    let (new, second) = (KeyspaceOptions::new, Duration::from_secs(1));
    let given = new().ttl(5 * second).compaction(CompactionStrategy::Fifo { max_bytes: 1 }).block_bytes(512);
    let given = given.filter(Arc::new(KeepAll(Arc::default()))).keep_unreadable(true);
    let builders = [
        Db::builder(),
        Db::builder().keyspace_defaults(given.clone()),
        Db::builder().keyspace_options("users", given.clone()),
        Db::builder().keyspace_options_by(move |_| Some(given.clone())),
    ];
    let keeping = new().compaction(CompactionStrategy::default());
    for (own, keeps) in [
        (new(), false),
        (new().block_bytes(1024), false),
        (keeping.clone().no_ttl(), true),
        (keeping.ttl(3600 * second), true),
    ] {
        for (builder, call) in builders.iter().flat_map(|one| ["each", "create", "set"].map(|by| (one, by))) {
            let env = SimEnv::new();
            let runs = [0, 1, 2].map(|run| {
                let db = builder.clone().env(Arc::new(env.clone())).open("/store").unwrap();
                while db.step_background().unwrap() {}
                let users = match (call, run) {
                    ("each", _) => db.keyspace_or_create("users", own.clone()),
                    ("create", 0) => db.create_keyspace("users", own.clone()),
                    (_, 0) => {
                        db.create_keyspace("users", new()).inspect(|k| k.set_options(own.clone()).unwrap())
                    }
                    _ => db.keyspace("users"),
                }
                .unwrap();
                users.put([run], "").and_then(|()| users.flush()).unwrap();
                env.advance(60 * second);
                assert!(
                    !keeps || users.range(..).count() == usize::from(run) + 1,
                    "{own}, {call}, run {run}"
                );
                format!("{:?}", users.options())
            });
            assert!(runs[0] == runs[1] && runs[1] == runs[2], "{runs:#?}");
        }
    }
}

#[test]
fn a_builder_replaces_an_option_unless_its_program_has_overruled_that_value() {
    let env = Arc::new(SimEnv::new());
    let ttl = |seconds| KeyspaceOptions::new().ttl(Duration::from_secs(seconds));
    // What the builder gives, what is in force then, and what the program sets.
    for (step, (given, expected, set)) in [
        (Some(5), 5, Some(9)),
        (None, 9, None),
        (Some(5), 9, None),
        (Some(7), 7, None),
        (Some(5), 5, Some(9)),
        (Some(5), 9, Some(5)),
        (None, 5, Some(1)),
        (Some(5), 5, None),
    ]
    .into_iter()
    .enumerate()
    {
        let db = Db::builder().env(env.clone()).keyspace_options_by(move |_| given.map(ttl));
        let db = db.open("/store").unwrap();
        assert_eq!(db.options().ttl, ttl(expected).ttl, "step {step}");
        db.set_options(set.map(ttl).unwrap_or_default()).unwrap();
    }
}

#[test]
fn a_keyspace_takes_no_default_that_conflicts_with_its_own_options() {
    let new = KeyspaceOptions::new;
    let (ttl, counter) = (new().ttl(Duration::from_secs(5)), new().merge_operator(Arc::new(Counter)));
    let (fold, collector) = (new().fold(Arc::new(Carry)), new().collector(Arc::new(Everything)));
    for (defaults, own) in [(&ttl, &fold), (&fold, &ttl), (&fold, &counter), (&collector, &counter)] {
        let builder = Db::builder().env(Arc::new(SimEnv::new())).keyspace_defaults(defaults.clone());
        for run in 0..2 {
            // A builder without the fold can only read.
            let db = builder.clone().read_only(run > 0 && own.fold.is_some()).open("/store").unwrap();
            let made = if run == 0 { db.create_keyspace("k", own.clone()) } else { db.keyspace("k") };
            let options = made.unwrap().options();
            assert_eq!(options.ttl, own.ttl);
            assert!(options.collector.is_none() && (options.fold.is_none() || own.fold.is_some()));
        }
    }
}

/// The second run creates the keyspace as release 0.1.1 did under these defaults: without them.
#[test]
fn defaults_that_delete_do_not_spread_to_a_keyspace_that_got_its_data_without_them() {
    let fifo = CompactionStrategy::Fifo { max_bytes: 1 };
    for defaults in
        [KeyspaceOptions::new().ttl(Duration::from_secs(1)), KeyspaceOptions::new().compaction(fifo)]
    {
        let env = SimEnv::new();
        let open = |defaults| {
            Db::builder().env(Arc::new(env.clone())).keyspace_defaults(defaults).open("/store").unwrap()
        };
        drop(open(defaults.clone()));
        let users = open(KeyspaceOptions::new()).create_keyspace("users", KeyspaceOptions::new()).unwrap();
        users.put("ada", "Lovelace").and_then(|()| users.flush()).unwrap();
        drop(users);
        for block_bytes in [512, 1024] {
            let users = open(defaults.clone().block_bytes(block_bytes)).keyspace("users").unwrap();
            env.advance(Duration::from_secs(60));
            users.compact(..).unwrap();
            assert_eq!(
                (users.contains_key("ada").unwrap(), users.options().block_bytes),
                (true, block_bytes)
            );
        }
    }
}

#[test]
fn a_fold_gets_no_range_deletes_unless_it_allows_them() {
    struct Newest;
    impl Fold for Newest {
        fn name(&self) -> &str {
            "newest"
        }

        fn fold(&self, _: &Shadow<'_>) -> Folded {
            Folded::Newer
        }
    }
    let db = Db::in_memory().unwrap();
    let keyspace = db.create_keyspace("k", KeyspaceOptions::new().fold(Arc::new(Newest))).unwrap();
    keyspace.put("key", "value").unwrap();
    assert!(matches!(keyspace.delete_range(..), Err(Error::Invalid { .. })));
    assert!(matches!(keyspace.drop_tables(..), Err(Error::Invalid { .. })));
    assert_eq!(keyspace.get("key").unwrap().unwrap(), "value");
}
