//! Logins that only leafnodes have: `leafnodes { authorization }` (contract/cluster.md §3.1).

use crate::authenticate::by_password;
use crate::decision::{AuthDecision, Identity, RefusalReason};
use crate::dn::DistinguishedName;
use crate::login::Login;
use crate::secret;
use crate::set::AccountSet;
use gust_config::options::leafnodes::LeafAuthorization;
use gust_config::options::users::User;

/// The block, without its secrets in logs.
#[derive(Clone)]
pub(crate) struct LeafGate(pub(crate) LeafAuthorization);

impl std::fmt::Debug for LeafGate {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LeafGate").finish_non_exhaustive()
    }
}

impl AccountSet {
    /// Decides the login of a leafnode. `None`: it is decided as that of a client.
    pub(crate) fn decide_leafnode(
        &self,
        login: &Login<'_>,
    ) -> Option<Result<AuthDecision, RefusalReason>> {
        let gate = &self.leafnodes.0;
        if !login.kind.is_leafnode() {
            return None;
        }
        let no_proxy = || Err(RefusalReason::ProxyRequired(login.user.to_owned()));
        let unknown = || Err(RefusalReason::UnknownUser(login.user.to_owned()));
        Some(if gate.proxy_required && !login.via_trusted_proxy {
            no_proxy()
        } else if !gate.user.is_empty() {
            match secret::same(&gate.user, login.user) {
                true => self.enter(&gate.account, &gate.user, Some(&gate.pass), login),
                false => unknown(),
            }
        } else if !gate.nkey.is_empty() {
            match secret::signature_is_valid(&gate.nkey, login.nonce, login.sig) {
                _ if login.nkey != gate.nkey => Err(RefusalReason::UnknownNkey(login.nkey.into())),
                true => self.enter(&gate.account, &gate.nkey, None, login),
                false => Err(RefusalReason::BadSignature(gate.nkey.clone())),
            }
        } else if !gate.users.is_empty() {
            let certified = login.certificate_names.is_some();
            match gate.users.iter().find(|user| is_named(user, login)) {
                None => unknown(),
                Some(user) if user.proxy_required && !login.via_trusted_proxy => no_proxy(),
                // The WebSocket port may not ask for the certificate.
                Some(user) if user.pass.is_empty() && self.certificates_map && !certified => {
                    Err(RefusalReason::CertificateRequired(user.user.clone()))
                }
                Some(user) => self.enter(&user.account, &user.user, Some(&user.pass), login),
            }
        } else if self.auth_required(login.kind)
            && !(self.stays_open(login.kind) && login.user.is_empty())
        {
            return None;
        } else {
            self.enter(&gate.account, "", None, login)
        })
    }

    fn enter(
        &self,
        account: &str,
        name: &str,
        password: Option<&str>,
        login: &Login<'_>,
    ) -> Result<AuthDecision, RefusalReason> {
        let found = if account.is_empty() { Some(&self.global) } else { self.account(account) };
        let Some(found) = found else {
            return Ok(AuthDecision::FetchAccount { id: account.to_owned() });
        };
        let mut identity = Identity::new(found.clone(), name.into());
        if name.is_empty() {
            // A reload may bring users: then it has to log in.
            identity.proof = crate::Proof::Nothing;
        }
        match password {
            Some(password) => by_password(password, login.pass, identity, login),
            None => Ok(AuthDecision::Accept(identity)),
        }
    }
}

/// Whether the login is that of `user`: by its certificate, where those name users.
fn is_named(user: &User, login: &Login<'_>) -> bool {
    let Some(names) = login.certificate_names else { return user.user == login.user };
    let subjects = DistinguishedName::parse(&user.user).zip(names.subject.as_ref());
    names.alternative.contains(&user.user)
        || names.subject_texts.contains(&user.user)
        || subjects.is_some_and(|(ours, theirs)| ours.in_any_order() == theirs.in_any_order())
}
