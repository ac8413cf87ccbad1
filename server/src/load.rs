//! From a file and flags to options that a server can start with, or go on with.

use crate::health::{Cause, Kind, Reason};
use crate::server::Server;
use crate::{clock, operators, tls};
use gust_account::{AccountError, AccountSet};
use gust_config::cli::CliOptions;
use gust_config::{LoadError, Options};

/// A configuration ready to start with.
pub(crate) struct Loaded {
    pub(crate) options: Options,
    pub(crate) digest: String,
    pub(crate) warnings: Vec<String>,
}

/// Reads the file, applies flags and defaults, checks everything. `None`: only
/// a check was wanted and it passed.
pub(crate) fn load(cli: &CliOptions) -> Result<Option<Loaded>, String> {
    let (mut options, digest, warnings) = match &cli.config_file {
        None => (Options::default(), String::new(), Vec::new()),
        Some(path) => {
            let mut loader = read_file;
            let env = |k: &str| std::env::var(k).ok();
            let loaded = gust_config::load(path, &mut loader, &env).map_err(|e| e.to_string())?;
            if cli.check_config {
                loaded.check().map_err(|e| e.to_string())?;
                let mut options = loaded.options.clone();
                options.apply_cli(&cli.flags).map_err(|e| e.to_string())?;
                gust_config::validate_flags(&options).map_err(|e| e.to_string())?;
                operators::read(&mut options)?;
                check_exchange(&options)?;
                tls::prepare(&options)?;
                for link in options.missing_links() {
                    eprint!("{}", cli.error_line(&link));
                }
                eprint!("{}", cli.valid_line(&loaded.digest));
                return Ok(None);
            }
            let warnings = loaded.warnings.iter().map(ToString::to_string).collect();
            (loaded.options, loaded.digest, warnings)
        }
    };
    options.apply_cli(&cli.flags).map_err(|e| e.to_string())?;
    if let Some(serve) = &cli.flags.serve {
        crate::managed::node::configure(serve, &mut options)?;
    }
    options.apply_defaults();
    operators::read(&mut options)?;
    gust_config::validate_start(&options).map_err(|e| e.to_string())?;
    Ok(Some(Loaded { options, digest, warnings }))
}

/// What the parser cannot see: mappings, exports and imports that do not fit
/// together.
fn check_exchange(options: &Options) -> Result<(), String> {
    if options.is_operator_mode() {
        return Ok(());
    }
    match AccountSet::build(options, None, clock::wall() / 1_000_000_000, jiff::tz::TimeZone::UTC) {
        Err(e @ (AccountError::Exchange(_) | AccountError::Mapping { .. })) => Err(e.to_string()),
        _ => Ok(()),
    }
}

/// Passwords that whoever reads the configuration can use.
pub(crate) fn plain_passwords(rules: &AccountSet) -> Option<String> {
    rules.has_plain_passwords().then(|| {
        "Passwords or tokens are configured in plain text: write their bcrypt hashes (nats server \
         passwd) or use nkeys"
            .to_owned()
    })
}

fn read_file(path: &str) -> Result<Vec<u8>, LoadError> {
    std::fs::read(path).map_err(|e| match e.kind() {
        std::io::ErrorKind::NotFound => LoadError::not_found(path),
        _ => LoadError(format!("open {path}: {e}")),
    })
}

/// Tells which settings do nothing, unless that was so `before`. What leaves users without
/// a part of the service stays in the health.
pub(crate) fn tell_inactive(server: &Server, options: &Options, before: Option<&Options>) {
    let missing = options.missing_links();
    if before.is_none_or(|b| b.missing_links() != missing) {
        missing.iter().for_each(|link| tracing::error!("{link}"));
    }
    let reasons = missing.into_iter().map(|link| Reason::server(Kind::Connection, link));
    server.health.set(Cause::MissingLinks, reasons.collect());
    let inactive = options.inactive();
    if !inactive.is_empty() && before.is_none_or(|b| b.inactive() != inactive) {
        tracing::warn!(
            "Configured but not active in this version: {}. These settings were checked and have \
             no effect",
            inactive.join(", ")
        );
    }
}
