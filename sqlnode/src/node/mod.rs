//! Node startup and shutdown: wires together the data folder, identity, listeners, engine, database, SQL sessions and
//! services.
//!
//! ```text
//!   start:  folder checked, locked -> ports bound -> identity (create a cluster, join one, or resume) -> engine open
//!           -> listeners serve -> [a majority] -> system tables -> announced -> services open -> ready
//!   stop:   leadership handed over -> sessions and streams drained -> last backup -> engine closed -> listeners closed
//! ```
//!
//! Ports are bound first, so a node whose port is in use does not consume its join token. Steps that need a majority
//! run after the listeners start, because Raft traffic uses them. A node with an external store has no engine, and waits
//! for its database in place of a majority (`stateless`).

mod clock;
mod folder_check;
mod full_disk;
mod identify;
mod maintenance;
mod migration;
mod probe;
mod push_client;
mod reach;
mod root_password;
mod scheduled_backups;
mod stateless;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use folder_check::engine_error;
use identify::NodeIdentity;
pub(crate) use migration::StoppedNode;
use parking_lot::Mutex;
use probe::NodeProbe;
use reach::DeviceListeners;
pub(crate) use reach::reachable_address;
use rockpool_admin::administration::AdministrationService;
use rockpool_admin::console::{Console, DataSources, StatisticsService};
use rockpool_admin::feed::FeedService;
use rockpool_admin::hosting::{HostingService, Reach};
use rockpool_admin::operations::OperationsService;
use rockpool_admin::rotation::{NodeCredentials, RotationService, follow_rotations, link_tls_options};
use rockpool_backup::backup::{BackupHistory, BackupNode, BackupService, ExternalBackups, ParcelParts};
use rockpool_cluster::admission::DescriptorBudget;
use rockpool_cluster::cluster::{Addresses, AdminService, AuditService, MemberTable, Members, MembershipService};
use rockpool_cluster::config::{Config, NodeConfig, WebUrl, join_port};
use rockpool_cluster::error::{ConfigError, StartError};
use rockpool_cluster::identity::{
    DataFolder, Fingerprint, Identity, IdentityRecord, NodeTls, RootPassword, StoreState,
};
use rockpool_cluster::listen::{GrpcServer, LateRoutes, bind, http_acceptor, serve_http};
use rockpool_database::clock::NodeClock;
use rockpool_database::database::{Database, ExternalStore};
use rockpool_database::locks::LockTimes;
use rockpool_database::memory::default_sql_memory;
use rockpool_database::metrics::Metrics;
use rockpool_database::traces::Tracer;
use rockpool_metadata::coordinators::Coordinators;
use rockpool_metadata::ice::{CREDENTIAL_TTL, IceServers};
use rockpool_metadata::relay::RelaySettings;
use rockpool_metadata::services::PasswordlessSettings;
use rockpool_metadata::web_push::PushSettings;
use rockpool_pgwire::pg::{PgOptions, PgSecrets, PgServer};
use rockpool_runtime::{Engine, EngineOptions, GroupStatus};
use rockpool_sql::Caches;
use scheduled_backups::BackupTask;
use tokio::net::TcpListener;
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::service::Routes;

#[doc(hidden)]
pub use crate::aliases::node::*;

/// Deadline for the whole shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(9_500);
/// Grace period for open SQL transactions at shutdown.
const SQL_DRAIN_TIMEOUT: Duration = Duration::from_secs(3);
/// Grace period for pool coordinators to hand over their devices at shutdown.
const COORDINATOR_DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout for transferring leadership at shutdown.
const LEADER_TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

/// How long the SQL clients of a single node wait for the timeline to record its start.
const DATING_TIMEOUT: Duration = Duration::from_secs(5);

/// A node's lifecycle state.
#[derive(Clone, Debug)]
pub enum NodeState {
    /// The node is waiting for a majority. The text says what it is needed for.
    Waiting(String),
    /// The node is serving.
    Ready,
    /// The node has failed permanently.
    Failed(Arc<StartError>),
}

/// A running node.
pub struct Node {
    folder: Arc<DataFolder>,
    identity: Identity,
    table: Arc<MemberTable>,
    addresses: Addresses,
    web_url: Option<WebUrl>,
    pub(crate) hosting: HostingService,
    engine: Option<Engine>,
    database: Database,
    pg: Arc<PgServer>,
    coordinators: Arc<Mutex<Option<Coordinators>>>,
    stage: watch::Receiver<NodeState>,
    /// Stops the maintenance task and anything that waits for a majority.
    stopping: CancellationToken,
    /// Stops the gRPC and HTTP listeners.
    closing: CancellationToken,
    tasks: TaskTracker,
    backups: BackupTask,
}

/// State shared by a running node's components.
struct NodeContext {
    folder: std::path::PathBuf,
    identity: Identity,
    table: Arc<MemberTable>,
    members: Members,
    /// `None` on a stateless node.
    engine: Option<Engine>,
    database: Database,
    clock: Arc<NodeClock>,
    /// Cancelled once the timeline has this start. An earlier commit would count towards the run before.
    dated: CancellationToken,
    late: LateRoutes,
    metrics: Arc<Metrics>,
    coordinators: Arc<Mutex<Option<Coordinators>>>,
    /// Notified when a member announces itself.
    changed: Arc<Notify>,
    stage: watch::Sender<NodeState>,
    ready: Arc<AtomicBool>,
    stopping: CancellationToken,
    root_password: Arc<RootPassword>,
    passwordless: PasswordlessSettings,
    mailbox_disk: u64,
    mailbox_files_disk: u64,
    parcel_parts: Arc<ParcelParts>,
    push: PushSettings,
    reach: Arc<Reach>,
    relay: Option<RelaySettings>,
    sign_ups_per_hour: u32,
    ice: IceServers,
}

struct Listeners {
    grpc: TcpListener,
    pg: TcpListener,
    http: TcpListener,
}

impl Node {
    /// Starts a node, and returns once it is listening. [`Node::ready`] waits until it is serving.
    pub async fn start(config: Config) -> Result<Node, StartError> {
        Node::start_with(config.into()).await
    }

    #[doc(hidden)]
    pub async fn start_with(config: NodeConfig) -> Result<Node, StartError> {
        let parcel_parts = config.mailbox_files_store.as_deref().map(ParcelParts::at).transpose()?;
        let data = config.data.clone();
        let checked = tokio::task::spawn_blocking(move || folder_check::check_folder(&data)).await;
        checked.map_err(|error| StartError::Store(error.to_string()))??;
        let folder = Arc::new(DataFolder::open(&config.data)?);
        let clock = clock::open(folder.path());
        let external = ExternalStore::new(&config.store, clock.clone());
        folder_check::check_store_setting(folder.path(), external.is_some())?;
        let (listeners, own) = bind_listeners(&config).await?;
        let for_devices = DeviceListeners::bind(&config, &own).await?;
        let reach = Arc::new(for_devices.describe(&config, &own));
        let DeviceListeners { web, udp, address: device_address, ice_servers, relay } = for_devices;
        let web_url = web.as_ref().map(|web| web.url.clone());
        let NodeIdentity { record, keyring, tls, root_password, addresses, joined } = match &external {
            Some(store) => stateless::establish_identity(&config, &folder, store, own).await?,
            None => identify::establish_identity(&config, &folder, own).await?,
        };
        let identity = record.identity;

        let (tasks, closing) = (TaskTracker::new(), CancellationToken::new());
        let (tracer, exporter) = start_tracer(&config, identity, &closing)?.unzip();
        let (engine, database) = match external {
            Some(store) => (None, Database::from_external(store)),
            None => {
                let engine = open_engine(&folder, &record, &tls, &config).await?;
                (
                    Some(engine.clone()),
                    Database::new(engine, Caches::scaled(rockpool_os::memory::budgeted), clock.clone()),
                )
            }
        };
        folder.write_identity_as(&IdentityRecord { identity, store: StoreState::Opened }, engine.is_none())?;
        let table = MemberTable::open(folder.path(), identity, addresses.clone(), tls.clone(), joined)?;
        table.set_device_address(identity.node_id, device_address.clone());
        let table = Arc::new(table);
        if let Some(engine) = &engine {
            engine.set_peers(&table.engine_peers()).map_err(engine_error)?;
        }

        let root_password = Arc::new(root_password);
        let metrics = Arc::new(Metrics::new().with_tracer(tracer.unwrap_or_default()));
        if let Some(web) = &web {
            web.register_metrics(&metrics);
        }
        if let Some(store) = database.external() {
            metrics.add_external_store(store.counters());
        }
        let shares = DescriptorBudget::of_process(config.pg_connections_max);
        let pg = Arc::new(PgServer::new(
            database.clone(),
            PgSecrets {
                tls: Arc::new(tls.server_config()?),
                certificate_hash: tls.certificate_hash(),
                nobody_secret: keyring.decoy_secret(),
                root_password: Some(Arc::clone(&root_password)),
            },
            PgOptions {
                plaintext: config.pg_plaintext_loopback,
                connections_max: shares.sql_connections_max,
                sql_memory: config.sql_memory.unwrap_or_else(default_sql_memory),
                statement_timeout: config.statement_timeout,
                idle_in_transaction_timeout: config.idle_in_transaction_timeout,
                node: identity.node_id,
                lock_times: LockTimes::default(),
            },
            Arc::clone(&metrics),
        ));
        let members = Members::new(database.with_reserve(), identity.cluster_id);
        let authority = Arc::new(keyring.current().clone());
        let credentials = Arc::new(NodeCredentials::new(
            folder.path().to_owned(),
            keyring,
            database.with_reserve(),
            Arc::clone(&table),
            engine.as_ref().map(Engine::link_acceptor),
            Arc::clone(&pg),
            &metrics,
        ));
        let (stage, stage_seen) = watch::channel(NodeState::Waiting("the node is starting".to_owned()));
        let context = Arc::new(NodeContext {
            folder: folder.path().to_owned(),
            identity,
            table: Arc::clone(&table),
            members: members.clone(),
            engine: engine.clone(),
            database: database.clone(),
            clock: Arc::clone(&clock),
            dated: CancellationToken::new(),
            late: LateRoutes::default(),
            metrics: Arc::clone(&metrics),
            coordinators: Arc::default(),
            changed: Arc::default(),
            stage,
            ready: Arc::new(AtomicBool::new(false)),
            stopping: CancellationToken::new(),
            root_password,
            mailbox_disk: config.mailbox_disk,
            mailbox_files_disk: config.mailbox_files_disk,
            parcel_parts: Arc::new(
                parcel_parts.unwrap_or_else(|| ParcelParts::in_data_folder(folder.path(), Arc::clone(&table))),
            ),
            push: push_client::push_settings(&config.push_services, web_url.as_ref()),
            passwordless: PasswordlessSettings {
                guest_stay: config.guest_stay,
                passkey_origin: config.passkey_origin.clone(),
                web_url: reach.invite_site.clone(),
            },
            reach: Arc::clone(&reach),
            relay,
            sign_ups_per_hour: config.sign_ups_per_hour,
            ice: IceServers::new(&ice_servers, config.turn_secret.clone(), CREDENTIAL_TTL),
        });
        let served = Arc::new(BackupHistory::open(folder.path()));
        let probe = Arc::new(NodeProbe::new(&context, &folder, Arc::clone(&pg), Arc::clone(&served)));

        let membership = MembershipService::new(
            Arc::clone(&probe) as Arc<dyn rockpool_cluster::cluster::LocalNode>,
            members.clone(),
            Arc::clone(&authority),
            Arc::clone(&context.root_password),
            Arc::clone(&context.changed),
        )
        .following(credentials.subscribe());
        let rotation = RotationService {
            node: Arc::clone(&probe) as _,
            local: Arc::clone(&credentials),
            members: members.clone(),
            audit: pg.audit_log().clone(),
        };
        let backup_node = engine.clone().map(|engine| BackupNode {
            node: Arc::clone(&probe) as _,
            engine,
            database: database.with_reserve(),
            history: served,
            data_folder: folder.path().to_owned(),
        });
        let store_routes = match &backup_node {
            Some(local) => {
                let (engine, audit_log, stopping) = (&local.engine, pg.audit_log(), &context.stopping);
                let backups = BackupService::server(local.clone(), stopping.clone(), audit_log.clone());
                let feeds = FeedService::server(
                    probe.clone(),
                    engine.clone(),
                    database.clone(),
                    audit_log.clone(),
                    stopping.clone(),
                );
                Routes::new(engine.grpc_service()).add_service(backups).add_service(feeds)
            }
            None => Routes::new(ExternalBackups::server()),
        };
        let admin =
            AdminService::new(Arc::clone(&probe) as _, members, authority, tls.clone(), Arc::clone(&context.changed))
                .following(credentials.subscribe(), table.subscribe_tls())
                .with_audit_log(pg.audit_log().clone());
        let administration =
            AdministrationService::new(Arc::clone(&probe) as _, database.with_reserve(), pg.audit_log().clone());
        let operations = OperationsService {
            members: Arc::clone(&table),
            pg: Arc::clone(&pg),
            node: Arc::clone(&probe) as _,
            database: database.with_reserve(),
            clock: Arc::clone(&clock),
            root_password: Arc::clone(&context.root_password),
            audit: pg.audit_log().clone(),
        };
        let hosting = HostingService {
            node: Arc::clone(&probe) as _,
            database: database.with_reserve(),
            members: Arc::clone(&table),
            audit: pg.audit_log().clone(),
            reach: Arc::clone(&reach),
            console_codes: Arc::default(),
        };
        let statistics = StatisticsService::new(probe.clone(), Arc::clone(&table), pg.clone(), database.clone());
        let sources = DataSources {
            members: Arc::clone(&table),
            statistics: statistics.clone(),
            hosting: hosting.clone(),
            probe: probe.clone(),
            admin: admin.clone(),
            administration: administration.clone(),
            database: database.clone(),
            clock,
            pg: pg.clone(),
            metrics,
        };
        let (console, http_tls) = (Console::open(sources, folder.path()), http_acceptor(table.subscribe_tls())?);
        let routes = store_routes
            .add_service(membership.server())
            .add_service(admin.server())
            .add_service(administration.server())
            .add_service(AuditService::server(probe.clone(), pg.audit_log().clone()))
            .add_service(pg.share_sessions(probe.clone(), Arc::clone(&table)))
            .add_service(statistics.server())
            .add_service(operations.server())
            .add_service(hosting.clone().server())
            .add_service(rotation.server());
        let mut grpc = GrpcServer::new(routes, context.late.clone(), &tls, table, shares.grpc)?
            .with_local_socket()
            .with_join_service(Arc::clone(&context.coordinators) as _);
        if let Some(engine) = &engine {
            grpc = grpc.with_links(engine.link_acceptor());
        }

        let node = Node {
            folder,
            identity,
            table: Arc::clone(&context.table),
            addresses,
            web_url,
            hosting: hosting.clone(),
            engine,
            database,
            pg: Arc::clone(&pg),
            coordinators: Arc::clone(&context.coordinators),
            stage: stage_seen,
            stopping: context.stopping.clone(),
            closing: closing.clone(),
            tasks: tasks.clone(),
            backups: BackupTask::default(),
        };
        if let Some(web) = web {
            let shared_state = grpc.shared_state(context.late.clone());
            let tls = context.table.subscribe_tls();
            let fingerprint = move || Fingerprint::of(&tls.borrow().authority);
            tasks.spawn(web.serve(
                shared_state,
                device_address,
                fingerprint,
                Arc::clone(&reach.relay),
                closing.clone(),
            ));
        }
        tasks.spawn(grpc.serve(listeners.grpc, closing.clone()));
        if let Some(udp) = udp {
            tasks.spawn(closing.clone().run_until_cancelled_owned(udp.serve(Arc::clone(&reach.relay))));
        }
        tasks.spawn(context.stopping.clone().run_until_cancelled_owned(hosting.follow_device_addresses()));
        if let Some(exporter) = exporter {
            tasks.spawn(exporter);
        }
        tasks.spawn(Arc::clone(&console).run_metrics_sampler(context.stopping.clone()));
        tasks.spawn(Arc::clone(&console).run_usage_counter(context.stopping.clone()));
        tasks.spawn(serve_http(probe, console.router(), http_tls, shares.http, listeners.http, closing));
        tasks.spawn(clock::run(Arc::clone(&context)));
        // With other members there may be no majority, which clients must be told.
        let dated = (context.table.all().len() == 1).then(|| context.dated.clone());
        tasks.spawn(async move {
            if let Some(dated) = dated {
                let _ = tokio::time::timeout(DATING_TIMEOUT, dated.cancelled()).await;
            }
            pg.serve(listeners.pg).await
        });
        if let Some(backup_node) = backup_node {
            tasks.spawn(node.backups.run(backup_node, context.dated.clone()));
        }
        tasks.spawn(follow_rotations(credentials, context.stopping.clone()));
        match context.engine.clone() {
            Some(engine) => tasks.spawn(maintenance::run(context, engine)),
            None => tasks.spawn(stateless::run(context)),
        };
        Ok(node)
    }

    /// Waits until the node is serving or has failed.
    pub async fn ready(&self) -> Result<(), Arc<StartError>> {
        let mut stage = self.stage.clone();
        loop {
            let seen = stage.borrow_and_update().clone();
            match seen {
                NodeState::Ready => return Ok(()),
                NodeState::Failed(error) => return Err(error),
                NodeState::Waiting(_) => {}
            }
            if stage.changed().await.is_err() {
                return Err(Arc::new(StartError::Store("the node stopped while it was starting".to_owned())));
            }
        }
    }

    /// Waits until the node fails, and returns the cause.
    pub async fn failed(&self) -> Arc<StartError> {
        let mut stage = self.stage.clone();
        loop {
            if let NodeState::Failed(error) = &*stage.borrow_and_update() {
                return Arc::clone(error);
            }
            if stage.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    /// Returns a receiver for the node's lifecycle state.
    pub fn stage(&self) -> watch::Receiver<NodeState> {
        self.stage.clone()
    }

    /// Returns the ids of the node and its cluster.
    pub fn identity(&self) -> Identity {
        self.identity
    }

    /// Returns the node's advertised addresses.
    pub fn addresses(&self) -> &Addresses {
        &self.addresses
    }

    /// Returns the URL of the web app, if the node serves browsers.
    pub fn web_url(&self) -> Option<&WebUrl> {
        self.web_url.as_ref()
    }

    pub fn folder(&self) -> &DataFolder {
        &self.folder
    }

    /// Returns the fingerprint of the cluster's CA.
    pub fn fingerprint(&self) -> Fingerprint {
        Fingerprint::of(&self.table.tls().authority)
    }

    pub fn database(&self) -> &Database {
        &self.database
    }

    /// Shuts the node down gracefully, always within ten seconds.
    pub async fn stop(self) {
        let Node { engine, database, pg, coordinators, stopping, closing, tasks, backups, .. } = self;
        let in_order = async {
            stopping.cancel();
            let leads = |group: &GroupStatus| group.role == rockpool_runtime::Role::Leader && group.voters.len() > 1;
            if let Some(engine) = engine.as_ref().filter(|engine| engine.status().groups.iter().any(leads)) {
                // The other nodes may be stopping too.
                backups.finish().await;
                match tokio::time::timeout(LEADER_TRANSFER_TIMEOUT, engine.transfer_leadership(None)).await {
                    Ok(Ok(())) => tracing::info!("leadership was handed over"),
                    Ok(Err(error)) => {
                        tracing::info!(%error, "leadership could not be handed over; another will be elected")
                    }
                    Err(_) => tracing::info!("nobody took leadership over in time; another will be elected"),
                }
            }
            pg.stop();
            let coordinators = coordinators.lock().take();
            let drain_coordinators = async {
                if let Some(coordinators) = coordinators
                    && tokio::time::timeout(COORDINATOR_DRAIN_TIMEOUT, coordinators.drain()).await.is_err()
                {
                    tracing::warn!("the pool coordinators could not be stopped in time");
                }
            };
            tokio::join!(pg.drained(SQL_DRAIN_TIMEOUT), drain_coordinators);
            backups.finish().await;
            if let Some(engine) = engine {
                engine.shutdown().await;
            }
            if let Some(store) = database.external() {
                store.close();
            }
            closing.cancel();
            tasks.close();
            tasks.wait().await;
        };
        if tokio::time::timeout(SHUTDOWN_TIMEOUT, in_order).await.is_err() {
            tracing::warn!("the shutdown deadline passed before all tasks had ended");
        }
    }
}

async fn bind_listeners(config: &NodeConfig) -> Result<(Listeners, Addresses), StartError> {
    let (grpc, grpc_address) = bind("--grpc", config.grpc).await?;
    let (pg, pg_address) = bind("--pg", config.pg).await?;
    let (http, http_address) = bind("--http", config.http).await?;
    let host = config.advertised_host();
    let own = Addresses {
        node_id: rockpool_proto::NodeId(0),
        grpc: join_port(&host, config.access.advertised_port.unwrap_or(grpc_address.port())),
        pg: join_port(&host, pg_address.port()),
        http: join_port(&host, http_address.port()),
    };
    Ok((Listeners { grpc, pg, http }, own))
}

/// Creates the tracer and its export task, if a collector is configured.
fn start_tracer(
    config: &Config,
    identity: Identity,
    stop: &CancellationToken,
) -> Result<Option<(Tracer, impl Future<Output = ()> + use<>)>, ConfigError> {
    let (cluster, node) = (identity.cluster_id.to_string(), identity.node_id.to_string());
    let started = config.otlp.as_ref().map(|to| Tracer::start(to, config.otlp_sample, cluster, node, stop.clone()));
    started
        .transpose()
        .map_err(|why| ConfigError::Combination(format!("--otlp can't be used; look at the OTEL_ variables: {why}")))
}

async fn open_engine(
    folder: &DataFolder,
    record: &IdentityRecord,
    tls: &NodeTls,
    config: &Config,
) -> Result<Engine, StartError> {
    let mut options = EngineOptions::new(folder.store_path(), record.identity.node_id);
    // Only a cluster's first node may bootstrap a Raft group, and only if it has no store yet.
    options.bootstrap = record.identity.node_id == identify::FIRST_NODE && record.store == StoreState::Absent;
    options.timing.leases = config.leases;
    options.keep_versions = config.keep_versions;
    options.staging = config.staging;
    options.transport.tls = Some(link_tls_options(tls));
    let engine = Engine::open(options).await.map_err(engine_error)?;
    // The catalog and the sequences come before the rows, whose keys start with 3.
    engine.set_schema_keys(vec![1]..vec![3]);
    Ok(engine)
}
