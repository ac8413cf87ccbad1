//! Settings and lifecycle of a managed cluster, as data: what is wanted, and how far the
//! operation that leads there has come. `reconcile.rs` does the steps.
//!
//! Progress is a list of finished steps that only grows and is replicated, so it survives a
//! crash and a new leader, and the percentage never falls.

use serde::{Deserialize, Serialize};

/// Operations that are remembered.
const OPERATIONS: usize = 10;

/// See the module documentation.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Runtime {
    /// What is wanted; `None`: disabled.
    pub settings: Option<Settings>,
    /// Who archived it and when (ns): nothing is changed through the admin plane.
    pub archived: Option<(String, i64)>,
    /// The last operations, oldest first. Only the newest can be under way.
    pub(crate) operations: Vec<Operation>,
}

/// What an operator chooses.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Settings {
    /// Nodes that are waited for, and replicas of streams that name no number: 1, 3 or 5.
    pub replicas: usize,
    /// GiB that file streams may take on each node.
    pub storage_gi: u32,
    /// A label for the kind of volume; fixed while messaging is enabled.
    pub storage_class: String,
    /// Whether clients may come by WebSocket,
    pub websocket: bool,
    /// and on which port.
    pub websocket_port: u16,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            replicas: 1,
            storage_gi: 10,
            storage_class: "standard".to_owned(),
            websocket: false,
            websocket_port: 8080,
        }
    }
}

/// What an operation does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Change {
    Enable,
    Update,
    Disable,
}

/// A part of an operation. Doing one twice does no harm.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Step {
    Settings,
    Stores,
    Listeners,
    Nodes,
    Accounts,
    Replicas,
    Login,
    RoundTrip,
    Clients,
    Streams,
    Forget,
}

impl Step {
    pub fn title(self) -> &'static str {
        match self {
            Self::Settings => "Settings on all nodes",
            Self::Stores => "Stores writable",
            Self::Listeners => "Listeners open",
            Self::Nodes => "Nodes joined",
            Self::Accounts => "Accounts in force",
            Self::Replicas => "Streams at their replicas",
            Self::Login => "Test log-in",
            Self::RoundTrip => "Test message stored and read",
            Self::Clients => "Clients disconnected",
            Self::Streams => "Streams deleted",
            Self::Forget => "Accounts and credentials removed",
        }
    }
}

impl Change {
    /// Its steps, each with the percentage that is reached by it.
    pub fn steps(self) -> &'static [(Step, u8)] {
        use Step::*;
        match self {
            Self::Enable => &[
                (Settings, 5),
                (Stores, 15),
                (Listeners, 25),
                (Nodes, 60),
                (Accounts, 80),
                (Login, 90),
                (RoundTrip, 100),
            ],
            Self::Update => &[
                (Settings, 5),
                (Stores, 15),
                (Listeners, 25),
                (Nodes, 60),
                (Replicas, 90),
                (RoundTrip, 100),
            ],
            Self::Disable => &[(Clients, 20), (Streams, 80), (Forget, 100)],
        }
    }
}

/// Work that takes a while.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Operation {
    pub id: u64,
    pub kind: Change,
    /// When it was asked for, ns.
    pub started: i64,
    /// The settings before it.
    pub before: Option<Settings>,
    /// When each finished step ended, ns.
    pub done: Vec<i64>,
    /// What the next step waits for, with the remedy.
    pub waiting: Option<String>,
    /// Why the next step failed. Nothing is done until somebody retries.
    pub error: Option<String>,
}

impl Operation {
    /// The step to do; `None`: all are done.
    pub fn step(&self) -> Option<Step> {
        self.kind.steps().get(self.done.len()).map(|(step, _)| *step)
    }

    pub fn percent(&self) -> u8 {
        self.kind
            .steps()
            .iter()
            .take(self.done.len())
            .next_back()
            .map_or(0, |(_, percent)| *percent)
    }

    pub fn phase(&self) -> &'static str {
        match self.kind {
            Change::Disable if self.step().is_none() => "disabled",
            _ if self.step().is_none() => "ready",
            _ if self.error.is_some() => "failed",
            _ if self.waiting.is_some() => "waiting_for_prerequisites",
            Change::Disable => "deleting",
            _ if self.done.is_empty() => "pending",
            Change::Enable => "provisioning",
            Change::Update => "updating",
        }
    }
}

impl Runtime {
    /// The operation that is not finished.
    pub(crate) fn running(&self) -> Option<&Operation> {
        self.operations.last().filter(|o| o.step().is_some())
    }

    /// Whether streams and accounts can be made: it was enabled to the end.
    pub(crate) fn is_serving(&self) -> bool {
        self.settings.is_some() && self.running().is_none_or(|o| o.kind == Change::Update)
    }

    /// Wants these settings from `now` (ns) on. That takes the place of an operation under way.
    pub(crate) fn begin(&mut self, settings: Option<Settings>, now: i64) {
        let kind = match &settings {
            None => Change::Disable,
            Some(_) if self.is_serving() => Change::Update,
            Some(_) => Change::Enable,
        };
        let before = std::mem::replace(&mut self.settings, settings);
        let id = self.operations.last().map_or(1, |o| o.id + 1);
        self.operations.push(Operation {
            id,
            kind,
            started: now,
            before,
            done: Vec::new(),
            waiting: None,
            error: None,
        });
        self.operations.drain(..self.operations.len().saturating_sub(OPERATIONS));
    }
}
