//! The life cycle of the server: it opens the store, listens, serves, and stops.
//!
//! - *Start*: the server binds all addresses and answers health checks. Then it opens the store, which may
//!   take long after a crash. After that it accepts clients and other nodes. If it cannot start, it prints
//!   one sentence and leaves nothing running.
//! - *Stop*, at SIGTERM or SIGINT: the server accepts no more connections. Each connection answers what it
//!   has received and closes. The node ends, and the backup sends the last writes. Then the store is closed,
//!   which makes everything durable. A second signal ends the process at once, without losing acknowledged
//!   writes. While the store is opening, one signal is enough.

mod cache;
mod continuous_backup;
mod descriptors;
mod listener;
mod signals;
mod store_watch;
mod users_watch;

use crate::access::check_metadata;
use crate::addresses::Addresses;
use crate::backup::{Mark, unfinished_restore};
use crate::commands::COMMANDS;
use crate::config::{Config, Sources};
use crate::keyspaces::{Choice, Levels};
use crate::server::Server;
use crate::tls::Tls;
use crate::{events, health, http, log, node, resp, rpc, tasks};
use esker::encryption::MasterKey;
use esker::tools::ContinuousBackup;
use esker_cluster::NodeConfig;
use esker_cluster::store::{OpenError, StoreConfig};
use esker_redis::keyspace::wait_for_store;
use listener::ReservedAddress;
pub(crate) use signals::Signals;
use std::io;
use std::net::SocketAddr;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tonic::Status;

/// The exit status after a second signal. It is the usual status of a process killed by SIGINT.
const STATUS_FORCED: u8 = 130;

/// The most threads for work that blocks, besides one for each worker that meets a stalled store. The
/// [quotas](esker_redis::keyspace::ThreadQuota) of clients add up to 208, and the driver takes 36. So a
/// worker always finds a thread to move to.
const BLOCKING_THREADS: usize = 292;

/// A node that copies data gathers 1/`COPY_BUFFER_SHARE` of its memory budget, up to this many bytes. It
/// stores as much meanwhile.
const COPY_BUFFER_SHARE: u64 = 16;
const MAX_COPY_BUFFER: u64 = 64 << 20;

/// Longer than any server runs.
const FOR_EVER: Duration = Duration::from_secs(100 * 365 * 24 * 3600);

/// Why the server cannot start or stop cleanly.
pub(crate) enum ServeError {
    /// The store cannot be opened. The command line adds advice to such errors.
    Store(OpenError),
    /// A sentence that says what is wrong.
    Said(String),
}

impl From<String> for ServeError {
    fn from(why: String) -> ServeError {
        ServeError::Said(why)
    }
}

/// The error if the operating system refuses a resource, such as a thread or a signal handler.
fn no_system(source: io::Error) -> String {
    format!("the system does not let the server run: {source}")
}

/// Runs the server until it is told to stop. `announce` gets a line for each listener, once the server is
/// ready.
pub(crate) fn run(
    mut config: Config,
    sources: Sources,
    announce: fn(&[String]),
) -> Result<ExitCode, ServeError> {
    let _log = log::start(config.log).map_err(no_system)?;
    let wanted_clients = config.max_clients;
    config.max_clients = descriptors::available_connections(wanted_clients);
    let runtime = runtime(config.threads).map_err(no_system)?;
    let ended = runtime.block_on(serve(config, sources, wanted_clients, announce));
    // Do not wait for the remaining tasks. They may be serving clients that do not read their replies, or
    // still opening the store.
    runtime.shutdown_background();
    ended
}

/// Builds the tokio runtime, with `threads` worker threads.
fn runtime(threads: usize) -> io::Result<Runtime> {
    let build = || {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(threads)
            .max_blocking_threads(BLOCKING_THREADS + threads)
            .thread_name("esker-serve")
            .thread_keep_alive(FOR_EVER)
            // Nested calls in a script need a large stack.
            .thread_stack_size(8 << 20)
            .enable_all()
            .build()?;
        // Start the first blocking thread now: a later blocking call would panic if there were no such thread
        // and none could be spawned. Once one exists, such a call waits for it instead.
        let entered = runtime.enter();
        drop((tasks::blocking(|| ()), entered));
        Ok(runtime)
    };
    // The runtime panics if it cannot spawn a thread. The empty hook hides the message of the panic.
    let hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(|_| {}));
    let built = catch_unwind(AssertUnwindSafe(build));
    std::panic::set_hook(hook);
    built.unwrap_or_else(|_| Err(io::Error::new(io::ErrorKind::WouldBlock, "it gives no thread")))
}

async fn serve(
    config: Config,
    sources: Sources,
    wanted_clients: usize,
    announce: fn(&[String]),
) -> Result<ExitCode, ServeError> {
    let mut signals = Signals::listen().map_err(no_system)?;
    let resp = ReservedAddress::take("listen-resp", &config.listen_resp).await?;
    let http = ReservedAddress::take("listen-http", &config.listen_http).await?;
    let peer = ReservedAddress::take("listen-peer", &config.listen_peer).await?;
    let addresses = Addresses { resp: resp.at, peer: peer.at, http: http.at };
    let tls = load_tls(&config, addresses)?;
    let (http_listener, health) = split_listener(http.listen()?).map_err(no_system)?;
    let opening = http::Opening::begin(&config.data, tls.clone());
    let opened = tasks::blocking(move || open(config, addresses, peer, tls));
    let (server, peer_listener, mut fatal, backup) = tokio::select! {
        opened = opened => opened.map_err(|panic| panic.to_string())??,
        () = opening.serve(health) => return Ok(ExitCode::SUCCESS),
        () = signals.stop() => {
            tracing::info!("stopped while the store was opening; acknowledged writes are kept");
            return Ok(ExitCode::SUCCESS);
        }
    };
    let answering = tasks::spawn(http::serve(server.clone(), http_listener));
    descriptors::warn_if_fewer(server.config.max_clients, wanted_clients);
    let (expired, pages) =
        (server.clone().remove_expired_keys(), crate::keyspaces::collect_pages(server.clone()));
    let sweeping = tasks::spawn(async { _ = tokio::join!(expired, pages) });
    // This comes before the first request to join can.
    health::update_refusal(&server).await;
    let (end_peers, peers_end) = oneshot::channel::<()>();
    let peering = tasks::spawn(serve_peers(server.clone(), peer_listener, peers_end));
    let defining = tasks::spawn(define_databases(server.clone()));
    let watching = tasks::spawn(users_watch::watch_users(server.clone(), sources));
    let announcing = tasks::spawn(health::watch(server.clone()));
    let listening = tasks::spawn(serve_events(server.clone()));
    let identity = server.node.store().identity();
    if server.config.join.is_empty() || identity.alone && identity.cluster != 0 {
        wait_until_formed(&server).await;
    }
    // A client that gets an answer to PING expects its next command to work.
    let accepting = tasks::spawn(resp::accept(server.clone(), resp.listen()?));
    server.warnings().iter().for_each(|warning| tracing::warn!("{warning}"));
    // The server must be ready before the addresses are printed.
    server.set_ready(true);
    let lines = lines(addresses, &server.config);
    // Announce on another thread, because the reader of the output may be slow, or may not read at all.
    drop(tasks::blocking(move || announce(&lines)));
    let why = tokio::select! {
        () = signals.stop() => None,
        Ok(why) = &mut fatal => Some(why),
        () = store_watch::watch_store(&server) => None,
    };
    let stopping = async {
        stop_clients(&server, accepting, sweeping).await;
        [defining, watching, announcing, listening].iter().for_each(JoinHandle::abort);
        stop_node(&server, backup).await
    };
    let failures = tokio::select! {
        failures = stopping => Some(failures),
        () = signals.stop() => None,
    };
    answering.abort();
    let Some(failures) = failures else {
        tracing::warn!("stopped by a second signal; some requests may not be answered");
        return Ok(ExitCode::from(STATUS_FORCED));
    };
    drop(end_peers);
    let _ = peering.await;
    let failures = Vec::from_iter(why.into_iter().chain(failures));
    if !failures.is_empty() {
        return Err(failures.join("; and ").into());
    }
    tracing::info!("stopped");
    Ok(ExitCode::SUCCESS)
}

/// Duplicates `listener`, so that one task can accept while the store opens, and another task afterwards.
/// Both share one backlog, so no connection is lost at the handover.
fn split_listener(listener: TcpListener) -> io::Result<(TcpListener, TcpListener)> {
    let listener = listener.into_std()?;
    let other = listener.try_clone()?;
    Ok((TcpListener::from_std(listener)?, TcpListener::from_std(other)?))
}

/// Returns the lines to print once the server is ready, one for each listener and one for the console.
fn lines(Addresses { resp, peer, http }: Addresses, config: &Config) -> [String; 4] {
    let authority = config.tls_files().map(|files| files.authority.display().to_string());
    let cli = authority.as_ref().map_or_else(String::new, |file| format!(" --tls --cacert {file}"));
    let scheme = if authority.is_some() { "https" } else { "http" };
    // Browsers refuse the address 0.0.0.0.
    let local =
        if http.ip().is_unspecified() { format!("localhost:{}", http.port()) } else { http.to_string() };
    let curl = authority.map_or_else(|| "http".to_owned(), |file| format!("--cacert {file} https"));
    [
        format!("resp  {resp}  redis-cli{cli}{} -p {}", host_flag(resp), resp.port()),
        if config.is_cache() {
            format!(
                "peer  {peer}  closed: with `maxmemory`, the server takes no other nodes and no gRPC clients"
            )
        } else {
            format!("peer  {peer}  esker serve --data DIR --join {peer}")
        },
        format!("http  {http}  curl {curl}://{http}/status"),
        format!("console  {scheme}://{}/", config.advertise_http.as_ref().unwrap_or(&local)),
    ]
}

/// Reads the certificates, if there are any, and begins to watch their files.
fn load_tls(config: &Config, bound: Addresses) -> Result<Option<Arc<Tls>>, ServeError> {
    let Some(files) = config.tls_files() else { return Ok(None) };
    let advertised = advertised_address(&config.advertise_peer, bound.peer);
    let (tls, watch) = Tls::load(files, config.tls_optional.clone(), &advertised)?;
    tasks::spawn(watch.run());
    Ok(Some(tls))
}

/// The result of `open`: the shared state, the peer listener (a cache has none), a channel that receives the
/// reason if the node fails, and the continuous backup.
type OpenServer = (Arc<Server>, Option<TcpListener>, oneshot::Receiver<String>, Option<ContinuousBackup>);

/// Opens the store, starts the node and creates the shared state. After a crash this replays the log first.
fn open(
    config: Config,
    addresses: Addresses,
    peer: ReservedAddress,
    tls: Option<Arc<Tls>>,
) -> Result<OpenServer, ServeError> {
    let place = continuous_backup::place_of(&config)?;
    let key = master_key(&config)?;
    let peer_address = advertised_address(&config.advertise_peer, addresses.peer);
    continuous_backup::restore_or_refuse(place.as_ref(), &config, &peer_address, key.clone())?;
    let store = open_store(&config, key)?;
    Mark::migrate(store.store.db())?;
    let cache = cache::open(&config, &store.store)?;
    // Other nodes and gRPC clients would reach the store on disk, which a cache does not serve.
    let peer_listener = if cache.is_some() { None } else { Some(peer.listen()?) };
    let started =
        node::start_with(node_config(&config, addresses), store, tls, crate::access::admission(&config))
            .map_err(|e| e.to_string())?;
    let server = Server::new(config, started.handle, cache, COMMANDS).map_err(|e| e.to_string())?;
    let _ = server.addresses.set(addresses);
    server.is_restoring.store(unfinished_restore(&server.db).is_some(), Ordering::Relaxed);
    let backup =
        place.map(|place| continuous_backup::start(&server.db, place, &server.config)).transpose()?;
    Ok((Arc::new(server), peer_listener, started.fatal, backup))
}

fn master_key(config: &Config) -> Result<Option<MasterKey>, String> {
    let key_file = Some(&config.key_file).filter(|path| !path.as_os_str().is_empty());
    key_file.map(MasterKey::from_file).transpose().map_err(|error| format!("`key-file`: {error}"))
}

fn open_store(config: &Config, key: Option<MasterKey>) -> Result<node::Opened, ServeError> {
    let memory_budget = usize::try_from(config.memory_budget).unwrap_or(usize::MAX);
    // If the store makes a thread wait, the other tasks of that thread move to another one first.
    let wait: fn(&mut dyn FnMut()) = |work| wait_for_store(work);
    let joins = !config.join.is_empty();
    let store =
        StoreConfig { memory_budget, table_io: config.table_io(), wait, joins, ..StoreConfig::default() };
    let opened = node::open(&config.data, store, key).map_err(ServeError::Store)?;
    let rate = (config.compaction_rate > 0).then_some(config.compaction_rate);
    opened.store.db().set_compaction_rate(rate).map_err(|error| error.to_string())?;
    if opened.store.joins_again() {
        tracing::info!(
            "the node had left its cluster: it joins as a new one, and has removed its old copies of the cluster's data"
        );
    }
    for torn in &opened.store.db().recovery().torn {
        tracing::warn!(
            "the end of {} was torn by a crash before it was synced; {} bytes of it are not used",
            torn.path.display(),
            torn.bytes
        );
    }
    Ok(opened)
}

fn advertised_address(advertised: &Option<String>, bound: SocketAddr) -> String {
    advertised.clone().unwrap_or_else(|| bound.to_string())
}

fn node_config(config: &Config, bound: Addresses) -> NodeConfig {
    let mut node = NodeConfig::new(advertised_address(&config.advertise_peer, bound.peer));
    node.resp_address = advertised_address(&config.advertise_resp, bound.resp);
    node.http_address = advertised_address(&config.advertise_http, bound.http);
    node.join.clone_from(&config.join);
    if !config.is_cache() {
        node.found_after = node::FOUND_AFTER;
    }
    node.zone.clone_from(&config.zone);
    node.dc.clone_from(&config.dc);
    node.weight = config.weight;
    node.copy_pause = config.copy_pause;
    node.copy_buffer_bytes = (config.memory_budget / COPY_BUFFER_SHARE).min(MAX_COPY_BUFFER) as usize;
    node.replicas = u8::try_from(config.replicas).unwrap_or(u8::MAX);
    node.mode = config.conflicts;
    node.max_pair_bytes = usize::try_from(config.max_pair_bytes).unwrap_or(usize::MAX);
    node
}

/// Runs the background work for events: heartbeats, and the search for expired keys.
async fn serve_events(server: Arc<Server>) {
    let (events, level, acks) = (server.events.clone(), server.config.level, Arc::default());
    let keyspaces: events::Keyspaces = Arc::new(move |database| {
        Choice::of(&server, database, Levels { read: level, write: level })?.keyspace(&server, &acks)
    });
    tokio::join!(events.keep_in_touch(), events::watch_expiries(&events, keyspaces));
}

/// Serves other nodes and gRPC clients.
async fn serve_peers(server: Arc<Server>, listener: Option<TcpListener>, end: oneshot::Receiver<()>) {
    let Some(listener) = listener else { return };
    let access = server.clone();
    let check: rpc::Check = Arc::new(move |metadata, from| {
        if from.is_some_and(|from| access.access.refuses(from.ip())) {
            return Err(Status::permission_denied(
                "this server is in protected mode and has no password: it accepts only clients on its own machine",
            ));
        }
        if access.is_restoring.load(Ordering::Relaxed) {
            return Err(Status::unavailable(
                "a restore of a backup has not finished; see `esker cluster status`",
            ));
        }
        check_metadata(&access.access, metadata)
    });
    let defaults = rpc::ClientDefaults {
        durability: server.config.durability,
        timeout: server.config.request_timeout,
        check: Some(check),
        memory: Some(server.client_memory.clone()),
    };
    let ended = rpc::serve(listener, server.node.clone(), defaults, async { drop(end.await) }).await;
    if let Err(error) = ended {
        tracing::error!("the listener for peers ended: {error}");
    }
}

/// Waits until the cluster has the keyspaces of all databases, but at most two seconds. That is enough for a
/// node that needs no other nodes. A node that needs others starts without these keyspaces, and reports what
/// is missing.
async fn wait_until_formed(server: &Server) {
    let mut views = server.node.views();
    let has_all = |view: &Arc<node::View>| {
        server.databases.iter().all(|database| view.keyspace(&database.name).is_some())
    };
    let _ = tokio::time::timeout(Duration::from_secs(2), views.wait_for(has_all)).await;
}

/// Defines the keyspaces of the databases in the cluster. The leader does so at once. Any other member waits
/// first, because the leader may be about to define them, with its own settings.
async fn define_databases(server: Arc<Server>) {
    const WAIT: Duration = Duration::from_secs(3);
    let mut views = server.node.views();
    loop {
        let view = views.borrow_and_update().clone();
        let missing = || server.databases.iter().filter(|database| view.keyspace(&database.name).is_none());
        let Some(state) = view.state.as_ref().filter(|_| missing().next().is_some()) else {
            if views.changed().await.is_err() {
                return;
            }
            continue;
        };
        if state.founder != view.id
            && let Ok(changed) = tokio::time::timeout(WAIT, views.changed()).await
        {
            match changed {
                Ok(()) => continue,
                Err(_) => return,
            }
        }
        for database in missing() {
            let (mode, replicas) = (server.config.conflicts, server.copies_of_new_keyspaces(state.replicas));
            if let Err(why) = server.node.define_keyspace(&database.name, mode, replicas).await {
                tracing::warn!("the keyspace `{}` is not defined: {why}", database.name);
            }
        }
        // Wait for a new view, but not forever: if the request was lost, the next round sends it again.
        if matches!(tokio::time::timeout(WAIT, views.changed()).await, Ok(Err(_))) {
            return;
        }
    }
}

/// Accepts no more connections. Lets open connections answer what they have received and close, for at most
/// `shutdown_timeout`.
async fn stop_clients(server: &Arc<Server>, accepting: JoinHandle<()>, sweeping: JoinHandle<()>) {
    server.set_ready(false);
    server.node.leave();
    tracing::info!("stopping; {} connections answer what they received", server.clients.count());
    accepting.abort();
    sweeping.abort();
    // After this, no new connection is added to the list.
    let _ = accepting.await;
    let _ = sweeping.await;
    server.clients.stop();
    let patience = server.config.shutdown_timeout;
    if tokio::time::timeout(patience, server.clients.all_gone()).await.is_err() {
        tracing::warn!(
            "{} connections did not take their answers in {} s and are cut off",
            server.clients.count(),
            patience.as_secs()
        );
    }
}

/// Ends the node, then the backup, and then closes the store. Other nodes and gRPC clients write through the
/// node, so none of their writes follows the last shipment. Returns what has failed.
async fn stop_node(server: &Server, backup: Option<ContinuousBackup>) -> Vec<String> {
    let (start, started) = oneshot::channel::<()>();
    let (end, ended) = oneshot::channel::<()>();
    let closing = server.node.clone().stop_with(Box::pin(async {
        drop(start);
        let _ = ended.await;
    }));
    let sending = async {
        // A node that has failed drops its work, which starts this too.
        let _ = started.await;
        let sent = continuous_backup::finish(backup, &server.db, server.config.shutdown_timeout).await;
        drop(end);
        sent
    };
    let (closed, sent) = tokio::join!(closing, sending);
    closed.err().map(|failure| failure.to_string()).into_iter().chain(sent.err()).collect()
}

fn host_flag(address: SocketAddr) -> String {
    let is_default = address.ip().is_loopback() && address.is_ipv4() || address.ip().is_unspecified();
    if is_default { String::new() } else { format!(" -h {}", address.ip()) }
}
