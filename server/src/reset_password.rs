//! `gust admin reset-password`: who can write to a store gets back into its console.

use crate::jetstream::recovery;
use crate::load;
use gust_config::cli::CliOptions;
use std::io::Write;
use std::process::ExitCode;

/// Prints a token for the console of the store that `options` name.
pub fn run(options: &CliOptions) -> ExitCode {
    match issue(options) {
        Ok(token) => {
            let _ = writeln!(
                std::io::stdout(),
                "Open the console, choose \"Locked out?\" and enter this token. It works once, \
                 within an hour.\n\n{token}"
            );
            ExitCode::SUCCESS
        }
        Err(e) => {
            eprintln!("gust: {}", e.trim_end());
            ExitCode::FAILURE
        }
    }
}

fn issue(cli: &CliOptions) -> Result<String, String> {
    let loaded = load::load(cli)?.ok_or("nothing was loaded")?;
    let directory = recovery::store_root(&loaded.options.jetstream).join("meta");
    gust_admin::reset::issue(&directory).map_err(|e| {
        format!(
            "{}: {e}. Name the server's store with --data, -c or --store_dir, and run this as \
             the user that the server runs as",
            directory.display()
        )
    })
}
