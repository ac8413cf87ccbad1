//! TLS of the listeners: what is in force, and who is let in.

use crate::leafnode::remote::Settings;
use arc_swap::{ArcSwap, ArcSwapOption};
use gust_config::Options;
use gust_config::options::ocsp::OcspCache;
use gust_config::options::tls::TlsOptions;
use gust_edge::tls::TlsSettings;
use gust_edge::tls::client::client_config;
use gust_edge::tls::files::Stapled;
use gust_edge::tls::settings::{Own, place};
use gust_trust::ocsp::{Cache, PeerCheck, Staple, Staples};
use rustls::ClientConfig;
use std::collections::BTreeMap;
use std::sync::Arc;

/// TLS of one listener, with what OCSP has to do with it. Immutable, as
/// [`TlsSettings`] are.
#[derive(Debug)]
pub struct ListenerTls {
    /// Certificates and rules.
    pub settings: TlsSettings,
    /// Statuses that are handed out with the certificates.
    staples: Vec<Arc<Staple>>,
    /// Clients with revoked certificates are refused.
    pub ocsp_peer: Option<PeerCheck>,
}

impl ListenerTls {
    /// Reads the files of `tls`, the block named `name`; see [`TlsSettings::build`].
    fn build(
        tls: &TlsOptions,
        name: &str,
        options: &Options,
        warnings: &mut Vec<String>,
    ) -> Result<Self, String> {
        let mut staples = Vec::new();
        let mut find = |own: &Own<'_>, notes: &mut Vec<String>| {
            let staple = Staple::new(options, own, notes)?.map(Arc::new);
            staples.extend(staple.clone());
            Ok(staple.map(|s| s as Arc<dyn Stapled>))
        };
        let settings = TlsSettings::build(tls, name, &mut find, warnings)?;
        let provider = settings.config.crypto_provider();
        let ocsp_peer = PeerCheck::new(tls, provider, &place(tls, name))?;
        Ok(Self { settings, staples, ocsp_peer })
    }
}

/// TLS with the other servers, always in both directions.
#[derive(Debug)]
pub struct RouteTls {
    /// For servers that connect to this one.
    pub listener: ListenerTls,
    /// For connections to others.
    pub client: Arc<ClientConfig>,
    /// For those to the clusters that have their own.
    pub clusters: BTreeMap<String, Arc<ClientConfig>>,
    /// Whoever comes must be a configured route.
    pub check_known_urls: bool,
}

impl RouteTls {
    fn build(
        tls: &TlsOptions,
        name: &str,
        options: &Options,
        warnings: &mut Vec<String>,
    ) -> Result<Self, String> {
        let tls = TlsOptions { verify: true, ..tls.clone() };
        Ok(Self {
            listener: ListenerTls::build(&tls, name, options, warnings)?,
            client: client_config(&tls, name)?,
            clusters: BTreeMap::new(),
            check_known_urls: tls.check_known_urls,
        })
    }
}

/// TLS of the listeners and, from the `tls` block, of the HTTPS monitor.
#[derive(Debug, Default)]
pub struct TlsState {
    clients: ArcSwapOption<ListenerTls>,
    mqtt: ArcSwapOption<ListenerTls>,
    websocket: ArcSwapOption<ListenerTls>,
    admin: ArcSwapOption<ListenerTls>,
    routes: ArcSwapOption<RouteTls>,
    gateways: ArcSwapOption<RouteTls>,
    leafnodes: ArcSwapOption<ListenerTls>,
    remotes: ArcSwap<Vec<Arc<Settings>>>,
    /// OCSP answers about the certificates of clients.
    pub statuses: Arc<Cache>,
    /// Statuses that are handed out with the certificates in force.
    pub staples: Arc<Staples>,
}

/// Settings that were built and are not in force yet.
#[derive(Debug)]
pub struct Prepared {
    clients: Option<Arc<ListenerTls>>,
    mqtt: Option<Arc<ListenerTls>>,
    websocket: Option<Arc<ListenerTls>>,
    admin: Option<Arc<ListenerTls>>,
    routes: Option<Arc<RouteTls>>,
    gateways: Option<Arc<RouteTls>>,
    leafnodes: Option<Arc<ListenerTls>>,
    remotes: Vec<Arc<Settings>>,
    ocsp_cache: Option<OcspCache>,
    /// It was configured and not only implied.
    cache_on_disk: bool,
    /// What is configured and cannot be done, for the log.
    pub warnings: Vec<String>,
}

/// Reads all files that `options` name. A reload calls this before it changes
/// anything, so that a bad file leaves everything as it was.
pub fn prepare(options: &Options) -> Result<Prepared, String> {
    if options.http.tls_port != 0 && options.tls.is_none() {
        return Err("https needs a certificate: add a tls block with cert_file and key_file".into());
    }
    let mut warnings = Vec::new();
    let mut build = |name, tls: Option<&TlsOptions>| {
        tls.map(|tls| ListenerTls::build(tls, name, options, &mut warnings).map(Arc::new))
            .transpose()
    };
    let clients = build("tls", options.tls.as_ref())?;
    let mqtt = build("mqtt tls", options.mqtt.tls.as_ref())?;
    let websocket = build("websocket tls", options.websocket.tls.as_ref())?;
    let leafnodes = build("leafnodes tls", options.leafnodes.tls.as_ref())?;
    let remotes = options.leafnodes.remotes.iter().map(Settings::read).collect::<Result<_, _>>()?;
    let admin = build("admin tls", options.admin.tls.as_ref())?;
    if clients.as_ref().is_some_and(|tls| tls.settings.first && tls.settings.fallback.is_none()) {
        warnings.push(
            "Clients that are not using \"TLS Handshake First\" option will fail to connect".into(),
        );
    }
    let routes = options.cluster.tls.as_ref();
    let routes =
        routes.map(|tls| RouteTls::build(tls, "cluster tls", options, &mut warnings).map(Arc::new));
    let routes = routes.transpose()?;
    let checks = |t: &Option<Arc<ListenerTls>>| t.as_ref().is_some_and(|t| t.ocsp_peer.is_some());
    let ocsp_cache =
        (checks(&clients) || checks(&websocket) || checks(&mqtt) || checks(&leafnodes))
            .then(|| options.ocsp_cache.clone().unwrap_or_default());
    let cache_on_disk = options.ocsp_cache.is_some();
    Ok(Prepared {
        clients,
        mqtt,
        websocket,
        admin,
        routes,
        gateways: gateways(options, &mut warnings)?,
        leafnodes,
        remotes,
        ocsp_cache,
        cache_on_disk,
        warnings,
    })
}

/// TLS with other clusters. The block of one of them takes the place of the common one when
/// connecting there.
fn gateways(
    options: &Options,
    warnings: &mut Vec<String>,
) -> Result<Option<Arc<RouteTls>>, String> {
    let mut clusters = BTreeMap::new();
    for remote in &options.gateway.gateways {
        let Some(tls) = &remote.tls else { continue };
        let name = format!("tls of gateway {}", remote.name);
        clusters.insert(remote.name.clone(), client_config(tls, &name)?);
    }
    let Some(tls) = &options.gateway.tls else { return Ok(None) };
    let common = RouteTls::build(tls, "gateway tls", options, warnings)?;
    Ok(Some(Arc::new(RouteTls { clusters, ..common })))
}

impl Prepared {
    fn staples(&self) -> Vec<Arc<Staple>> {
        let listeners = [&self.clients, &self.mqtt, &self.websocket, &self.admin, &self.leafnodes]
            .into_iter()
            .flatten();
        let listeners = listeners.map(|tls| &**tls);
        let routes = self.routes.iter().chain(&self.gateways).map(|tls| &tls.listener);
        listeners.chain(routes).flat_map(|tls| tls.staples.iter().cloned()).collect()
    }

    /// Gets the OCSP statuses that the certificates need, those `in_force` has or
    /// the disk keeps without asking anybody. Blocks; not for a thread that runs
    /// tasks.
    pub fn obtain_staples(&self, in_force: Option<&TlsState>) -> Result<(), String> {
        let staples = self.staples();
        if staples.is_empty() {
            return Ok(());
        }
        let before = in_force.map(|tls| tls.staples.all()).unwrap_or_default();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|e| format!("OCSP: {e}"))?;
        runtime.block_on(async {
            for staple in staples {
                staple.obtain(&before).await?;
            }
            Ok(())
        })
    }
}

impl TlsState {
    /// When the certificate of each listener ends, ns since the epoch.
    pub fn expiries(&self) -> impl Iterator<Item = (&'static str, i64)> {
        let of = |tls: &ArcSwapOption<ListenerTls>| tls.load_full()?.settings.not_after;
        let of_peers = |tls: &ArcSwapOption<RouteTls>| tls.load_full()?.listener.settings.not_after;
        let all = [
            ("client", of(&self.clients)),
            ("mqtt", of(&self.mqtt)),
            ("websocket", of(&self.websocket)),
            ("admin", of(&self.admin)),
            ("leafnode", of(&self.leafnodes)),
            ("cluster", of_peers(&self.routes)),
            ("gateway", of_peers(&self.gateways)),
        ];
        all.into_iter().filter_map(|(listener, at)| Some((listener, at?)))
    }

    /// Puts `prepared` in force for new connections.
    pub fn install(&self, prepared: Prepared) {
        for w in &prepared.warnings {
            tracing::warn!("{w}");
        }
        let staples = prepared.staples();
        if !staples.is_empty() {
            tracing::info!("OCSP Stapling enabled for Client connections");
        }
        if prepared.ocsp_cache.is_some() {
            let kind = if prepared.ocsp_cache.as_ref().is_some_and(|c| c.local) {
                "local"
            } else {
                "none"
            };
            tracing::info!("OCSP peer cache online, type [{kind}]");
        }
        self.statuses.configure(prepared.ocsp_cache, prepared.cache_on_disk);
        self.clients.store(prepared.clients);
        self.mqtt.store(prepared.mqtt);
        self.websocket.store(prepared.websocket);
        self.admin.store(prepared.admin);
        self.gateways.store(prepared.gateways);
        self.routes.store(prepared.routes);
        self.leafnodes.store(prepared.leafnodes);
        self.remotes.store(Arc::new(prepared.remotes));
        self.staples.replace(staples);
    }

    /// TLS of the client listener; `None`: plain TCP.
    pub fn clients(&self) -> Option<Arc<ListenerTls>> {
        self.clients.load_full()
    }

    /// TLS of the MQTT listener; `None`: plain TCP.
    pub fn mqtt(&self) -> Option<Arc<ListenerTls>> {
        self.mqtt.load_full()
    }

    /// TLS with other servers of this cluster, or at the `gateway`; `None`: plain TCP.
    pub fn routes(&self, gateway: bool) -> Option<Arc<RouteTls>> {
        if gateway { self.gateways.load_full() } else { self.routes.load_full() }
    }

    /// TLS of the listener for leafnodes; `None`: plain TCP.
    pub fn leafnodes(&self) -> Option<Arc<ListenerTls>> {
        self.leafnodes.load_full()
    }

    /// The leafnode remotes, each with its TLS.
    pub fn remotes(&self) -> Arc<Vec<Arc<Settings>>> {
        self.remotes.load_full()
    }

    /// TLS of the admin listener; `None`: plain HTTP.
    pub fn admin(&self) -> Option<Arc<ListenerTls>> {
        self.admin.load_full()
    }

    /// TLS of the WebSocket listener; `None`: plain HTTP.
    pub fn websocket(&self) -> Option<Arc<ListenerTls>> {
        self.websocket.load_full()
    }
}
