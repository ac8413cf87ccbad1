//! Asking an auth service about a login (contract core.md §4.5): publishing the
//! request in the account of the service, waiting for the answer, following it.

use crate::client::pending::Asked;
use crate::client::session::{Session, Stop};
use crate::clock;
use crate::deliver::{Message, OwnedMessage};
use crate::server::{COMPATIBLE, Server};
use crate::subscription::{Subscription, Target};
use gust_account::callout::request::ServerId;
use gust_account::callout::{
    Answer, Answered, CalloutQuestion, CalloutRefusal, REQUEST_SUBJECT, XKEY_HEADER,
};
use gust_account::nkey::{KeyKind, KeyPair};
use gust_account::{AuthDecision, Login, Refusal};
use gust_trust::callout::MAX_IN_FLIGHT;
use gust_trust::callout::request::{self, Applicant};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;

impl Session {
    /// Asks the service and does what it says. Nothing is heard from a service
    /// that is not there, so the login waits for the auth timeout as well: a
    /// service that restarts would otherwise turn clients away for good.
    pub async fn ask_service(&mut self, question: &CalloutQuestion) -> Option<Stop> {
        let result = self.ask(question).await;
        match result {
            Err(Asked::Closed(reason)) => Some(Stop::Close(reason)),
            Err(Asked::Refused(reason)) => {
                let account = Some(question.account.name.clone());
                Some(self.refuse(&Refusal { account, ..reason.into() }))
            }
            Ok(Answered::Accept(identity)) => self.follow(AuthDecision::Accept(*identity)),
            // With the account it is asked again: the answer is for one request.
            Ok(Answered::FetchAccount { id }) => self.follow(AuthDecision::FetchAccount { id }),
        }
    }

    async fn ask(&self, question: &CalloutQuestion) -> Result<Answered, Asked> {
        let server = self.shard.server.clone();
        let time = Duration::from_nanos(server.auth_timeout(self.client.kind()) as u64);
        let end = Instant::now() + time;
        let place = self.wait_for(server.callouts.place(), time).await?;
        let _place = place.ok_or(CalloutRefusal::Full(MAX_IN_FLIGHT))?;
        let user = KeyPair::from_random(KeyKind::User, clock::secret());
        let user = user.map_err(|e| CalloutRefusal::Request(e.to_string()))?;
        let mqtt_client = self.client.facts.lock().mqtt_client.clone();
        let applicant = Applicant {
            kind: self.client.kind(),
            ip: self.client.addr.ip(),
            cid: self.client.cid,
            mqtt_client: &mqtt_client,
            nonce: self.nonce.as_deref(),
            connect: self.presented.as_deref(),
            tls: self.client.facts.lock().tls.clone(),
            certificates: self.peer_certificates(),
            timeout: server.auth_timeout(self.client.kind()),
        };
        let from = (server_id(&server), &server.keys);
        let request = request::make(&applicant, from, question, user.public())?;

        let (tx, mut answers) = mpsc::channel(1);
        let reply = format!("$SYS._INBOX.{}.{}", &server.id[..8], server.nuid());
        let sub = Arc::new(inbox(&reply, server.next_sub_id(), tx));
        let account = server.accounts.get_or_make(&question.account.name);
        server.subscribe(&self.shard, &account, &sub);
        let headers = match question.xkey.as_str() {
            "" => String::new(),
            _ => format!("NATS/1.0\r\n{XKEY_HEADER}: {}\r\n\r\n", server.keys.curve.public()),
        };
        let subject = REQUEST_SUBJECT.as_bytes();
        let message = Message::request(subject, reply.as_bytes(), headers.as_bytes(), &request);
        self.shard.publish(&account, subject, &message, b"");
        let answer = self.wait_for(answers.recv(), end - Instant::now()).await;
        server.unsubscribe(&self.shard, &account, &sub);

        let silent = || CalloutRefusal::Silent(question.account.name.to_string());
        let answer = answer?.flatten().ok_or_else(silent)?;
        let answer = Answer {
            payload: &answer.payload,
            curve: &server.keys.curve,
            user_nkey: user.public(),
            server_id: &server.id,
        };
        let login = Login {
            kind: self.client.kind(),
            now: clock::wall(),
            peer: Some(self.client.addr.ip()),
            ..Login::default()
        };
        server.rules.load().callout_answer(question, answer, &login).map_err(Asked::Refused)
    }
}

/// How the service is told who asks.
fn server_id(server: &Server) -> ServerId {
    let options = server.options.load();
    ServerId {
        name: server.name.clone(),
        host: options.listen.host.clone(),
        id: server.id.clone(),
        version: COMPATIBLE.to_owned(),
        tags: options.server_tags.clone(),
        ..ServerId::default()
    }
}

fn inbox(subject: &str, id: u64, to: mpsc::Sender<OwnedMessage>) -> Subscription {
    Subscription {
        max: AtomicU64::new(1),
        ..Subscription::new(subject.as_bytes(), id, Target::Channel(to))
    }
}
