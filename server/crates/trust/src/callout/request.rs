//! Making the request: what is known of the client, signed and perhaps sealed.

use crate::identity::ServerKeys;
use gust_account::callout::request::{
    AuthorizationRequest, AuthorizationRequestClaims, ClientInformation, ClientTls, ConnectOptions,
    ServerId,
};
use gust_account::callout::{CalloutQuestion, CalloutRefusal, REQUEST_AUDIENCE};
use gust_account::{ConnectionKind, jwt};
use gust_edge::clock;
use gust_edge::tls::TlsFacts;
use gust_wire::connect::Connect;
use rustls::pki_types::CertificateDer;
use std::net::IpAddr;
use std::sync::Arc;

/// Nanoseconds of a second: tokens count in seconds.
const SECOND: i64 = 1_000_000_000;

/// Who wants to log in.
#[derive(Debug)]
pub struct Applicant<'a> {
    /// How it is connected.
    pub kind: ConnectionKind,
    /// Its address.
    pub ip: IpAddr,
    /// Connection id.
    pub cid: u64,
    /// MQTT client identifier, or empty.
    pub mqtt_client: &'a str,
    /// The nonce INFO offered it.
    pub nonce: Option<&'a str>,
    /// What it presented, if anything.
    pub connect: Option<&'a Connect>,
    /// What its TLS handshake agreed on, if there was one,
    pub tls: Option<Arc<TlsFacts>>,
    /// and the certificates it showed, its own first.
    pub certificates: Vec<CertificateDer<'static>>,
    /// Time its login may take, ns.
    pub timeout: i64,
}

/// The payload of the request of `server`, whose keys sign and seal it.
pub fn make(
    applicant: &Applicant<'_>,
    (server, keys): (ServerId, &ServerKeys),
    question: &CalloutQuestion,
    user_nkey: &str,
) -> Result<Vec<u8>, CalloutRefusal> {
    let nothing = Connect::default();
    let connect = applicant.connect.unwrap_or(&nothing);
    let sealed = !question.xkey.is_empty();
    let now = clock::wall();
    let claims = AuthorizationRequestClaims {
        subject: question.issuer.clone(),
        audience: REQUEST_AUDIENCE.to_owned(),
        issued_at: now / SECOND,
        // Rounded up: a timeout below a second is not over before it began.
        expires: (now + applicant.timeout + SECOND - 1) / SECOND,
        nats: AuthorizationRequest {
            server_id: ServerId {
                xkey: if sealed { keys.curve.public().to_owned() } else { String::new() },
                ..server
            },
            user_nkey: user_nkey.to_owned(),
            client_info: client_info(applicant, question, connect),
            connect_opts: connect_opts(question, connect),
            client_tls: client_tls(applicant),
        },
        ..AuthorizationRequestClaims::default()
    };
    let failed = |e: &dyn std::fmt::Display| CalloutRefusal::Request(e.to_string());
    let token = jwt::sign(&claims, &keys.server).map_err(|e| failed(&e))?;
    if !sealed {
        return Ok(token.into_bytes());
    }
    let nonce = clock::secret();
    keys.curve.seal(token.as_bytes(), &question.xkey, nonce).map_err(|e| failed(&e))
}

fn client_info(
    applicant: &Applicant<'_>,
    question: &CalloutQuestion,
    connect: &Connect,
) -> ClientInformation {
    let nonce = applicant.nonce.filter(|_| !connect.sig.is_empty());
    ClientInformation {
        host: applicant.ip.to_string(),
        id: applicant.cid,
        user: question.user.clone(),
        name: connect.name.clone(),
        kind: if applicant.kind.is_leafnode() { "Leafnode" } else { "Client" }.to_owned(),
        client_type: match applicant.kind {
            ConnectionKind::Websocket => "websocket".to_owned(),
            ConnectionKind::Mqtt | ConnectionKind::MqttWs => "mqtt".to_owned(),
            _ => "nats".to_owned(),
        },
        mqtt_id: applicant.mqtt_client.to_owned(),
        nonce: nonce.unwrap_or_default().to_owned(),
    }
}

/// A certificate that was accepted was verified: others end the handshake. What
/// is told is the chain as the client presented it.
fn client_tls(applicant: &Applicant<'_>) -> Option<ClientTls> {
    let facts = applicant.tls.as_ref()?;
    let chain: Vec<_> = applicant.certificates.iter().map(|c| pem(c)).collect();
    Some(ClientTls {
        version: facts.version.to_owned(),
        cipher: facts.cipher.to_owned(),
        certs: Vec::new(),
        verified_chains: if chain.is_empty() { Vec::new() } else { vec![chain] },
    })
}

fn pem(der: &[u8]) -> String {
    let text = data_encoding::BASE64.encode(der);
    let mut out = String::from("-----BEGIN CERTIFICATE-----\n");
    for line in text.as_bytes().chunks(64) {
        out.extend(line.iter().map(|b| char::from(*b)));
        out.push('\n');
    }
    out.push_str("-----END CERTIFICATE-----\n");
    out
}

fn connect_opts(question: &CalloutQuestion, connect: &Connect) -> ConnectOptions {
    // A name the server gives to who presents nothing is told as if it were said.
    let nothing = [&connect.user, &connect.pass, &connect.auth_token, &connect.nkey];
    let user = if nothing.iter().all(|s| s.is_empty()) { &question.user } else { &connect.user };
    let jwt = if question.default_jwt.is_empty() { &connect.jwt } else { &question.default_jwt };
    ConnectOptions {
        jwt: jwt.clone(),
        nkey: connect.nkey.clone(),
        sig: connect.sig.clone(),
        auth_token: connect.auth_token.clone(),
        user: user.clone(),
        pass: connect.pass.clone(),
        name: connect.name.clone(),
        lang: connect.lang.clone(),
        version: connect.version.clone(),
        protocol: connect.protocol,
    }
}
