//! Who waits for a stream: callers whose change goes through its log, and
//! requests that must see what came before them.

use super::{CallResult, Member};
use crate::call::{StreamCall, StreamMail};
use crate::io::{Account, Io};
use crate::subjects;
use gust_jetstream::stream::{Cx, Stream, Token};
use hashbrown::HashMap;
use std::collections::VecDeque;

/// Bytes of requests that wait to see what came before them. Full: the next ones
/// are answered from what is applied.
const MAX_HELD: usize = 8 << 20;

/// What is done with the result of a call.
type Then<A> = Box<dyn FnOnce(&mut Member<A>, &mut Io<'_, A>, CallResult) + Send>;

enum Caller<A> {
    Then(Then<A>),
    /// A request, to be taken up as if it came now.
    Mail(Box<StreamMail>),
}

/// Who waits, by the token that the stream gives back.
pub(super) struct Callers<A> {
    waiting: HashMap<Token, Caller<A>>,
    last: Token,
    /// Bytes of [`Caller::Mail`].
    held: usize,
    /// Results to be handed out.
    ready: VecDeque<(Token, CallResult)>,
}

impl<A> Default for Callers<A> {
    fn default() -> Self {
        Callers { waiting: HashMap::new(), last: 0, held: 0, ready: VecDeque::new() }
    }
}

impl<A> Callers<A> {
    /// A token nobody has. 0 is never handed out.
    pub(super) fn token(&mut self) -> Token {
        self.last += 1;
        self.last
    }

    /// Whether nobody waits.
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.ready.is_empty()
    }

    /// Bytes of requests that wait.
    pub(super) fn held(&self) -> usize {
        self.held
    }

    /// Forgets everybody; what they wait on ends without an answer.
    pub(super) fn clear(&mut self) {
        self.waiting.clear();
        self.ready.clear();
        self.held = 0;
    }

    fn add(&mut self, caller: Caller<A>) -> Token {
        let token = self.token();
        self.waiting.insert(token, caller);
        token
    }
}

impl<A: Account> Member<A> {
    /// Changes the stream through its log. `then` gets the result here, before
    /// anything that follows from the change is delivered.
    pub fn call(
        &mut self,
        io: &mut Io<'_, A>,
        f: impl FnOnce(&mut Stream, Token, &mut Cx<'_>) + Send + 'static,
        then: impl FnOnce(&mut Member<A>, &mut Io<'_, A>, CallResult) + Send + 'static,
    ) {
        if let Err(e) = self.check_moving() {
            return then(self, io, Err(e));
        }
        if self.stream.has_deferred() {
            return self.after(io, move |member, io| member.call_now(io, f, then));
        }
        self.call_now(io, f, then);
    }

    fn call_now(
        &mut self,
        io: &mut Io<'_, A>,
        f: impl FnOnce(&mut Stream, Token, &mut Cx<'_>),
        then: impl FnOnce(&mut Member<A>, &mut Io<'_, A>, CallResult) + Send + 'static,
    ) {
        let token = self.callers.add(Caller::Then(Box::new(then)));
        self.with_cx(io, |stream, cx| f(stream, token, cx));
        self.finish_calls(io);
    }

    /// Runs `f` when everything the stream took in before is applied, or cannot be
    /// because the disk is full.
    pub fn after(
        &mut self,
        io: &mut Io<'_, A>,
        f: impl FnOnce(&mut Member<A>, &mut Io<'_, A>) + Send + 'static,
    ) {
        if self.stream.is_settled() || io.around.is_stuck() {
            return f(self, io);
        }
        let then = Box::new(move |member: &mut Member<A>, io: &mut Io<'_, A>, _: CallResult| {
            f(member, io)
        });
        let token = self.callers.add(Caller::Then(then));
        self.with_cx(io, |stream, cx| stream.settle(token, cx));
    }

    /// Takes a message in.
    pub(crate) fn handle(&mut self, io: &mut Io<'_, A>, m: StreamMail) {
        if !self.leading && self.is_shared() && m.call == StreamCall::Direct {
            return self.read_as_follower(io, m);
        }
        let Some(m) = self.refuse(io, m) else { return };
        if self.callers.held + m.size() > MAX_HELD || !self.must_wait(io, &m) {
            return self.serve(io, m);
        }
        self.callers.held += m.size();
        let token = self.callers.add(Caller::Mail(Box::new(m)));
        self.with_cx(io, |stream, cx| stream.settle(token, cx));
    }

    /// Whether what is in flight may change the answer to a request.
    fn must_wait(&mut self, io: &Io<'_, A>, m: &StreamMail) -> bool {
        // Nobody waits for somebody to make room on the disk.
        if io.around.is_stuck() {
            return false;
        }
        match &m.call {
            StreamCall::Direct => {
                let asked = subjects::direct_subject(&m.subject);
                match asked.is_empty() || gust_subject::has_wildcards(asked) {
                    true => !self.stream.is_settled(),
                    false => !self.stream.is_settled_for(asked),
                }
            }
            StreamCall::Pull(consumer) => self.stream.runs_short(consumer, &m.payload),
            _ => false,
        }
    }

    /// Takes another stream for the one it had, whose last results are still to be handed out.
    pub(super) fn go_on_with(&mut self, stream: Stream) {
        let mut old = std::mem::replace(&mut self.stream, stream);
        self.callers.ready.extend(old.take_completions());
    }

    /// Hands results to those who wait for them. Who makes the stream leave for
    /// something long is the last for now.
    pub(super) fn finish_calls(&mut self, io: &mut Io<'_, A>) {
        loop {
            if self.wants_away() {
                return;
            }
            let done = self.stream.take_completions();
            if done.is_empty() && self.callers.ready.is_empty() {
                return;
            }
            // Who learns of a consumer may use it at once: what leads there comes first.
            self.bind(io);
            self.callers.ready.extend(done);
            while !self.wants_away()
                && let Some((token, result)) = self.callers.ready.pop_front()
            {
                match self.callers.waiting.remove(&token) {
                    Some(Caller::Then(then)) => then(self, io, result),
                    Some(Caller::Mail(m)) => {
                        self.callers.held -= m.size();
                        // It may have stopped meanwhile.
                        if let Some(m) = self.refuse(io, *m) {
                            self.serve(io, m);
                        }
                    }
                    None => {}
                }
            }
        }
    }
}
