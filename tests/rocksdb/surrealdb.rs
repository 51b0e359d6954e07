//! Embeds SurrealDB in the store that the argument names. Each line of the input names a file with a query on
//! each line. The program runs those in 16 tasks, writes their answers beside the file, and prints the
//! seconds.
#![recursion_limit = "256"]

use std::time::Instant;
use std::{fs, io, sync::Arc};
use surrealdb_core::{dbs::Session, kvs::Datastore};

const TASKS: usize = 16;

async fn ask(store: Arc<Datastore>, queries: Vec<String>) -> String {
    let session = Session::owner().with_ns("shop").with_db("shop");
    let mut answers = String::new();
    for query in queries {
        for answer in store.execute(&query, &session, None).await.expect(&query) {
            answers += &format!("{:?}\n", answer.result.expect(&query));
        }
    }
    answers
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let address = std::env::args().nth(1).ok_or("name a store, as in rocksdb://DIR")?;
    let store = Arc::new(Datastore::new(&address).await?);
    store.check_version().await?;
    store.bootstrap().await?;
    for file in io::stdin().lines() {
        let file = file?;
        let queries = Vec::from_iter(fs::read_to_string(&file)?.lines().map(str::to_owned));
        let began = Instant::now();
        let shares = queries.chunks(queries.len().div_ceil(TASKS));
        let tasks = Vec::from_iter(shares.map(|share| tokio::spawn(ask(store.clone(), share.to_vec()))));
        let mut answers = Vec::new();
        for task in tasks {
            answers.push(task.await?);
        }
        let seconds = began.elapsed().as_secs_f64();
        fs::write(format!("{file}.answers"), answers.concat())?;
        println!("{seconds}");
    }
    Ok(store.shutdown().await?)
}
