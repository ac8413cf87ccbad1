//! From a plan that fails to a short one that fails in the same way.

use super::{Plan, run};
use gust_node::mistake::Mistake;

/// Drops actions, by halves and then ever fewer, as long as it fails alike but for numbers. No
/// single action of the result can be left out.
pub fn reduce(mut plan: Plan, mistake: Option<Mistake>) -> Plan {
    let failure = |plan: &Plan| {
        let violation = run(plan, mistake, false).err()?.to_string();
        Some(violation.chars().filter(|c| c.is_alphabetic()).take(40).collect::<String>())
    };
    let Some(first) = failure(&plan) else { return plan };
    let fails = |plan: &Plan| failure(plan).is_some_and(|failure| failure == first);
    let mut chunk = plan.actions.len().div_ceil(2).max(1);
    loop {
        let before = plan.actions.len();
        // From the end: what comes before a dropped action happens exactly as it did.
        let mut end = before;
        while end > 0 {
            let start = end.saturating_sub(chunk);
            let mut shorter = plan.clone();
            shorter.actions.drain(start..end);
            if fails(&shorter) {
                plan = shorter;
            }
            end = start;
        }
        if chunk == 1 && plan.actions.len() == before {
            return plan;
        }
        chunk = chunk.div_ceil(2);
    }
}
