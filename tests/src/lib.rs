//! Shared pieces of the test suites: starting the real binary, the workspace's
//! own rules, and the simulator.

pub mod console;
pub mod mqtt;
pub mod process;
pub mod sim;
pub mod small_disk;

/// Says that a test is left out because it `needs` namespaces that it did not get.
///
/// # Panics
/// In the gate (`CI=true`), as root and with the tools installed: there it has to run.
pub fn skip(needs: &str) {
    let probe = r#"[ "$CI" = true ]; [ "$(id -u)" = 0 ]; PATH=$PATH:/usr/sbin:/sbin
        for tool in unshare nsenter ip nft; do command -v $tool; done"#;
    let probed = std::process::Command::new("sh").args(["-ec", probe]).output();
    assert!(
        !probed.is_ok_and(|o| o.status.success()),
        "the gate cannot run this: it needs {needs}"
    );
    eprintln!("skipped: this needs {needs}");
}
