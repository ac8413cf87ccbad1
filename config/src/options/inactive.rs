//! Options that are read and checked but do nothing in this version.

use super::Options;

impl Options {
    /// Names of configured features that are not active yet and that nobody misses who
    /// connects; the server warns of each once.
    #[must_use]
    pub fn inactive(&self) -> Vec<String> {
        let leads_to_domain = self.default_js_domain.values().any(|domain| !domain.is_empty());
        let features = [
            ("prof_port", self.profile_port != 0),
            ("prof_block_rate", self.profile_block_rate != 0),
            ("syslog", self.log.syslog || !self.log.remote_syslog.is_empty()),
            ("feature_flags", !self.feature_flags.is_empty()),
            ("default_js_domain with operators", leads_to_domain && self.is_operator_mode()),
            (
                "extension_hint: will_extend",
                self.jetstream.extension_hint.eq_ignore_ascii_case("will_extend"),
            ),
        ];
        features.iter().filter(|(_, used)| *used).map(|(name, _)| (*name).to_owned()).collect()
    }

    /// Configured connections that are not made, a sentence each that begins with the option: a
    /// server with any of it does less than it was told to.
    #[must_use]
    pub fn missing_links(&self) -> Vec<String> {
        let is_nameless = !self.gateway.listen.is_set() && !self.gateway.gateways.is_empty();
        let told = "gateway is configured, but without a name and a port: other clusters are not \
                    reached. Add both, or remove gateway";
        is_nameless.then(|| told.to_owned()).into_iter().collect()
    }
}
