//! Passes each input to the part of the core that decides about it.

use std::{collections::VecDeque, sync::Arc};

use carillon_keys::ReadAuthority;
use carillon_mesh::{Nanos, View, quic::PeerError};
use carillon_proto::peer::{
    CommittedView, DoneReply, LastVouchReply, LeaseReply, LeaseRequest, reply, request,
};
use carillon_raft::lost_entries;

use super::{
    Admission, Authority, ChangeTimes, Context, CoreSettings, Event, Facts, Input, Leader, LeaderTerm,
    Output, PendingQuestion, PendingWrite, Question, SlowLeader, TimedStanding, Views, answers,
    departure::Departure,
    forwarding::Forwarding,
    lifecycle::{Action, LeaseQuestion, Lifecycle},
    link_watch::LinkWatch,
    questions,
    views::from_wire,
    vouching::Vouches,
};

/// The decisions of a member, which may be the leader.
#[derive(Debug)]
pub struct Core {
    settings: Arc<CoreSettings>,
    life: Lifecycle,
    /// What `life` has not processed yet.
    events: VecDeque<Event>,
    views: Views,
    /// A snapshot has brought this view. The next answer of the leader may bring those before it.
    after_gap: Option<View>,
    links: LinkWatch,
    vouches: Vouches,
    change_times: ChangeTimes,
    /// `None` while another node leads.
    leader: Option<Leader>,
    /// These three outlast a term.
    slowness: SlowLeader,
    admission: Admission,
    authority: Authority,
    departure: Departure,
    forwarding: Forwarding,
    standing: TimedStanding,
}

impl Core {
    /// A member outside of any view.
    pub fn new(settings: CoreSettings) -> Self {
        Self {
            life: Lifecycle::new(settings.node, settings.times, settings.renewal),
            settings: Arc::new(settings),
            events: VecDeque::new(),
            views: Views::default(),
            after_gap: None,
            links: LinkWatch::default(),
            vouches: Vouches::default(),
            change_times: ChangeTimes::default(),
            leader: None,
            slowness: SlowLeader::default(),
            admission: Admission::default(),
            authority: Authority::default(),
            departure: Departure::default(),
            forwarding: Forwarding::default(),
            standing: TimedStanding::default(),
        }
    }

    /// Processes an input, and appends what to do. `fresh` creates incarnations, each only once.
    pub fn handle<A>(
        &mut self,
        facts: &Facts<'_>,
        input: Input<A>,
        fresh: &mut dyn FnMut() -> u64,
        outputs: &mut Vec<Output<A>>,
    ) {
        let settings = Arc::clone(&self.settings);
        let cx = &mut Context { settings: &settings, facts, outputs };
        Leader::follow_role(&mut self.leader, &mut self.slowness, cx);
        self.vouches.start(facts.now);
        self.views.follow_voters(cx);
        self.take(input, cx);
        if self.events.is_empty() {
            self.events.push_back(Event::Wake);
        }
        let mut actions = Vec::new();
        while let Some(event) = self.events.pop_front() {
            self.life.handle(event, facts.state, facts.now, fresh, &mut actions);
            actions.drain(..).for_each(|action| self.act(action, cx));
            if matches!(cx.outputs.last(), Some(Output::End(_))) {
                return;
            }
        }
        if !facts.role.voters.have_majority(|voter| self.views.current().members.contains_key(&voter)) {
            // No node serves, so there are no clients whom a pause could spare.
            self.life.end_pause(facts.now);
        }
        if let Some(leader) = &mut self.leader {
            leader.proceed(&mut self.slowness, cx);
        }
        self.departure.proceed(cx);
        self.forwarding.proceed(cx);
        self.standing.follow(&settings, self.views.current(), self.leader.as_ref(), facts);
    }

    fn take<A>(&mut self, input: Input<A>, cx: &mut Context<'_, A>) {
        let Facts { role, state, log, .. } = *cx.facts;
        let me = cx.settings.node;
        match input {
            Input::Wake => {}
            // The leader's own check comes too late if it restarts or dies before its answer.
            Input::View(view) => {
                match state.durable.get(&me).and_then(|durable| lost_entries(me, log.end, *durable)) {
                    Some(reason) => {
                        tracing::error!(reason, "this node is no longer a member");
                        self.events.push_back(Event::Removed);
                    }
                    None if self.life.is_open() && view.epoch > self.views.current().epoch + 1 => {
                        self.after_gap = Some(view);
                    }
                    None => self.install(view, cx),
                }
            }
            Input::Role => {
                self.leader.iter_mut().for_each(Leader::hurry);
                let leader_term = role.leader.map(|leader| LeaderTerm { term: role.term, leader });
                self.events.push_back(Event::Role { leader_term, has_failed: role.has_failed });
            }
            Input::Links => self.links.note(me, self.views.current(), cx.facts),
            Input::Plane(event) => self.events.push_back(Event::Plane(event)),
            Input::Progress(progress) => self.events.push_back(Event::Progress(progress)),
            Input::Request(asker, request) => self.answer(asker, request, cx),
            Input::Reply(PendingQuestion(question), reply) => self.take_reply(question, reply, cx),
            Input::Applied { index, own_delay } => {
                self.forwarding.applied(index, own_delay, &mut self.change_times, cx);
            }
            Input::Written(PendingWrite(purpose), result) => {
                answers::finish(
                    self.leader.as_mut(),
                    (&mut self.admission, &mut self.authority),
                    purpose,
                    result,
                    cx,
                );
            }
            Input::Drain => {
                self.leader.iter().for_each(|leader| leader.hand_over(cx));
                self.events.push_back(Event::Drain);
            }
            Input::Leave { is_final } => self.departure.begin(self.life.incarnation(), is_final, cx),
            Input::Removed => self.events.push_back(Event::Removed),
        }
    }

    fn install<A>(&mut self, view: View, cx: &mut Context<'_, A>) {
        if self.views.install(&view, cx) {
            self.links.note(cx.settings.node, &view, cx.facts);
            self.vouches.forget(&view);
            self.events.push_back(Event::View(view));
        }
    }

    /// Installs the views of an answer. A node that does not serve yet waits for the log, which also tells it the voters.
    fn catch_up<A>(&mut self, views: &[CommittedView], cx: &mut Context<'_, A>) {
        if self.life.is_open() {
            self.views.next_of(views).into_iter().for_each(|view| self.install(view, cx));
        }
    }

    fn answer<A>(&mut self, asker: A, request: request::Kind, cx: &mut Context<'_, A>) {
        let reply = match request {
            request::Kind::Vouch(request) => {
                // A node that does not serve may have lost the messages by which it would judge.
                let unable = (!self.life.is_open()).then_some("that node does not serve");
                reply::Kind::Vouch(self.vouches.answer(&request, unable, &self.views, cx.facts))
            }
            request::Kind::LastVouch(member) => {
                let ago_ns = self.vouches.quiet_time(from_wire(member), cx.facts.now);
                reply::Kind::LastVouch(LastVouchReply { ago_ns })
            }
            request::Kind::Leave(report)
                if report.is_fenced && cx.facts.role.leader != Some(cx.settings.node) =>
            {
                questions::ask_leader(Question::Report, request::Kind::Leave(report), cx);
                reply::Kind::Done(DoneReply::default())
            }
            request => {
                let shared = (&self.views, &mut self.admission, &mut self.authority);
                return answers::answer(self.leader.as_mut(), shared, asker, request, cx);
            }
        };
        cx.outputs.push(Output::Reply(asker, reply));
    }

    fn take_reply<A>(
        &mut self,
        question: Question,
        reply: Result<reply::Kind, PeerError>,
        cx: &mut Context<'_, A>,
    ) {
        match (question, reply) {
            (Question::Enter(incarnation), reply) => {
                self.events.push_back(questions::entered(incarnation, reply, cx));
            }
            (Question::Lease { incarnation, leader_term, asked }, Ok(reply::Kind::Lease(reply))) => {
                self.take_news(&reply, cx);
                self.events.push_back(Event::Lease { incarnation, leader_term, asked, reply });
            }
            (Question::Vouch { incarnation, voter, asked }, Ok(reply::Kind::Vouch(reply))) => {
                self.catch_up(&reply.views, cx);
                let voters = cx.facts.role.voters.clone();
                self.events.push_back(Event::Vouch { incarnation, voter, voters, asked, reply });
            }
            (Question::LastVouch { member, voter, asked }, Ok(reply::Kind::LastVouch(reply))) => {
                if let Some(leader) = &mut self.leader {
                    leader.note_quiet(member, voter, (asked, reply.ago_ns), cx.facts);
                }
            }
            (Question::Leave, reply) => self.departure.take_reply(reply, cx),
            (Question::Keys(number), reply) => self.forwarding.take_reply(number, reply, cx),
            (
                Question::Lease { .. }
                | Question::Vouch { .. }
                | Question::LastVouch { .. }
                | Question::Report,
                _,
            ) => {}
        }
    }

    /// What the leader says beside the lease.
    fn take_news<A>(&mut self, reply: &LeaseReply, cx: &mut Context<'_, A>) {
        // The next leader needs this if the current one dies.
        cx.outputs.push(Output::NoteDurable { node: reply.leader, index: reply.kept });
        if reply.has_resuming_clients {
            cx.outputs.push(Output::KeepRecent);
        }
        self.catch_up(&reply.views, cx);
        if let Some(view) = self.after_gap.take_if(|view| view.epoch <= reply.epoch) {
            self.install(view, cx);
        }
        for member @ (node, incarnation) in reply.condemned.iter().copied().map(from_wire) {
            if self.views.current().has(node, incarnation) && self.vouches.condemn(member) {
                cx.outputs.push(Output::GiveUp(member));
            }
        }
    }

    fn act<A>(&mut self, action: Action, cx: &mut Context<'_, A>) {
        match action {
            Action::Enter(incarnation) => self.events.extend(questions::enter(incarnation, cx)),
            Action::AskLease(question) => self.ask_lease(&question, cx),
            Action::AskVoters(incarnation) => questions::vouch(incarnation, cx),
            Action::Accuse { node, incarnation, is_awaited } => {
                questions::accuse((node, incarnation), is_awaited, self.views.current(), cx);
            }
            Action::Depart(incarnation) => questions::report_fence(incarnation, cx),
            Action::Begin(incarnation) => cx.outputs.push(Output::Begin(incarnation)),
            Action::Prolong(until) => cx.outputs.push(Output::Prolong(until)),
            Action::Open => cx.outputs.push(Output::Open),
            Action::Fence(reason) => cx.outputs.push(Output::Fence(reason)),
            Action::Show(condition) => cx.outputs.push(Output::Show(condition)),
            Action::End(ended) => cx.outputs.push(Output::End(ended)),
        }
    }

    /// Asks the leader for a lease, and reports what its judge needs.
    fn ask_lease<A>(&mut self, question: &LeaseQuestion, cx: &mut Context<'_, A>) {
        let LeaseQuestion { incarnation, leader_term, echo, has_lease, is_open } = *question;
        let (Facts { role, log, holdings, now, .. }, eviction) = (*cx.facts, cx.settings.times.eviction);
        let view = self.views.current();
        self.links.note(cx.settings.node, view, cx.facts);
        let request = LeaseRequest {
            node: cx.settings.node,
            incarnation,
            term: leader_term.term,
            echo_ns: echo,
            kept: log.durable,
            voters_index: role.voters_index,
            unlinked: self.links.unlinked(eviction, now),
            applied: log.applied,
            are_changes_slow: self.change_times.are_slow(eviction, now),
            has_resuming_clients: cx.facts.has_resuming_clients,
            poor_links: self.links.poor(eviction, now),
            write_ns: cx.facts.write_time,
            can_ask_voters: has_lease,
            epoch: view.epoch,
            is_closed: !is_open,
            capacity: cx.facts.keys.capacity(),
            room: Some(cx.facts.keys.room()),
            lateness_ns: cx.facts.lateness,
            oldest_voters: self.life.is_open().then_some(holdings.oldest_voters),
            is_completing: holdings
                .present
                .seen
                .iter()
                .any(|last| !view.has(last.origin.node, last.origin.incarnation)),
        };
        let question = Question::Lease { incarnation, leader_term, asked: now };
        questions::ask(leader_term.leader, question, request::Kind::Lease(request), cx);
    }

    /// When to pass [`Input::Wake`], unless another input comes first.
    pub fn next_wake(&self, facts: &Facts<'_>) -> Option<Nanos> {
        let renewal_max = self.settings.renewal + facts.renewal_slack;
        let round = self.leader.as_ref().map(|leader| leader.next_wake(renewal_max));
        [
            self.life.next_wake(facts.renewal_slack),
            round,
            self.departure.next_wake(),
            self.forwarding.next_wake(),
        ]
        .into_iter()
        .flatten()
        .min()
    }

    /// Whether to pass [`Input::Wake`] when a client has a request about keys. Otherwise it goes with the next question.
    pub fn wants_keys(&self) -> bool {
        self.forwarding.is_idle()
    }

    /// How long clients may read at this node without a question. It must take effect before the outputs of the same input.
    pub fn read_authority(&self, facts: &Facts<'_>) -> Option<ReadAuthority> {
        self.authority.get(facts)
    }

    /// What the node tells sidecars about its place in the cluster.
    pub fn standing(&self) -> TimedStanding {
        self.standing
    }

    /// The current incarnation; 0 for none.
    pub fn incarnation(&self) -> u64 {
        self.life.incarnation()
    }

    /// Only on the leader: when a member last asked for its lease.
    pub fn last_request(&self, node: u64, incarnation: u64) -> Option<Nanos> {
        self.leader.as_ref()?.leases().heard(node, incarnation)
    }
}
