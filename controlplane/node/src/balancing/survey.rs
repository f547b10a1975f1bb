//! Asks the brokers for the sizes of their replicas, and for their settings.

use super::answers::SurveyAnswers;
use super::inquiry::{HasInquiry, Inquiry, InquiryCall, REQUEST_TIMEOUT, Subject, new_client};
use super::relay::messages::OrderId;
use super::relay::orders::RelayOrders;
use crate::network::peer_client::PeerClient;
use crate::network::sockets::{PeerAddress, Sockets};
use crate::surroundings::Surroundings;
use base::{Monotonic, SortedMap};
use std::time::Duration;
use wire::{ErrorCode, ResponseKind};

/// A relay also needs time for its next heartbeat, and for sending the answer.
const RELAY_TIMEOUT: Duration = REQUEST_TIMEOUT.saturating_mul(2);

#[derive(Clone, Copy, Debug)]
enum Route {
    /// The broker is its own relay.
    Itself,
    Direct,
    /// Another broker is the relay.
    Neighbor,
}

/// A controller that is also a broker reaches the others as its data plane does.
const ROUTES_OF_BROKER: &[Route] = &[Route::Direct];
const ROUTES_OF_CONTROLLER: &[Route] = &[Route::Itself, Route::Direct, Route::Neighbor];

/// An inquiry that tries one route after the other.
struct Question {
    inquiry: Inquiry,
    untried: &'static [Route],
    /// Why the earlier routes have failed.
    failures: Vec<String>,
}

impl HasInquiry for Question {
    fn inquiry(&self) -> &Inquiry {
        &self.inquiry
    }
}

struct RelayedQuestion {
    question: Question,
    deadline: Monotonic,
}

pub(super) struct BrokerSurvey {
    unsent: Vec<Question>,
    direct: PeerClient<InquiryCall<Question>>,
    relayed: SortedMap<OrderId, RelayedQuestion>,
    /// `None` between two surveys.
    answers: Option<SurveyAnswers>,
    unanswered: usize,
}

impl Default for BrokerSurvey {
    fn default() -> BrokerSurvey {
        BrokerSurvey {
            unsent: Vec::new(),
            direct: new_client(),
            relayed: SortedMap::new(),
            answers: None,
            unanswered: 0,
        }
    }
}

impl BrokerSurvey {
    pub fn is_idle(&self) -> bool {
        self.answers.is_none()
    }

    /// The questions leave in `advance`.
    pub fn begin(&mut self, subjects: &[Subject], node: &Surroundings<'_>) {
        debug_assert!(self.is_idle());
        self.answers = Some(SurveyAnswers::default());
        let untried = if node.settings.cluster().is_broker { ROUTES_OF_BROKER } else { ROUTES_OF_CONTROLLER };
        for broker in node.metadata.controller().image().cluster.brokers.values().filter(|broker| broker.is_active()) {
            for subject in subjects {
                let inquiry = Inquiry { broker: broker.id, subject: subject.clone() };
                self.unsent.push(Question { inquiry, untried, failures: Vec::new() });
                self.unanswered += 1;
            }
        }
    }

    pub fn abandon(&mut self, sockets: &mut Sockets, orders: &mut RelayOrders) {
        self.unsent.clear();
        self.direct.abandon(sockets, |_| true);
        std::mem::take(&mut self.relayed).into_keys().for_each(|id| orders.cancel(id));
        self.answers = None;
        self.unanswered = 0;
    }

    pub fn advance(&mut self, node: &mut Surroundings<'_>) {
        let now = node.now.monotonic;
        let has_ended = |id: &OrderId, relayed: &mut RelayedQuestion| {
            now >= relayed.deadline || node.relay_orders.has_ended(*id, node.metadata.controller().image())
        };
        for (id, relayed) in Vec::from_iter(self.relayed.extract_if(.., has_ended)) {
            self.on_result(relayed.question, node.relay_orders.take_answer(id), "through a broker");
        }
        loop {
            for question in std::mem::take(&mut self.unsent) {
                self.send(question, node);
            }
            for (InquiryCall(question), response) in self.direct.advance(node.sockets, now) {
                self.on_result(question, response, "directly");
            }
            if self.unsent.is_empty() {
                return;
            }
        }
    }

    /// Takes the next route that exists, or gives the question up.
    fn send(&mut self, mut question: Question, node: &mut Surroundings<'_>) {
        let now = node.now.monotonic;
        let image = node.metadata.controller().image();
        let id = question.inquiry.broker;
        while let Some(broker) = image.cluster.broker(id).filter(|broker| broker.is_active())
            && let Some(route) = question.untried.split_off_first()
        {
            let relay = match route {
                Route::Itself => Some(id).filter(|id| node.relay_orders.is_relay(*id, image)),
                Route::Neighbor => node.relay_orders.relay_for(id, image),
                Route::Direct => {
                    let listener = node.settings.cluster().inter_broker_listener;
                    if let Some(address) = PeerAddress::of_broker(broker, &listener) {
                        return self.direct.send(address, InquiryCall(question), now);
                    }
                    question.failures.push(format!("directly: it has no listener {listener}"));
                    None
                }
            };
            if let Some(relay) = relay {
                let order = node.relay_orders.place(relay, question.inquiry.clone(), node.metadata.quorum().epoch());
                self.relayed.insert(order, RelayedQuestion { question, deadline: now + RELAY_TIMEOUT });
                return;
            }
        }
        self.unanswered -= 1;
        if image.cluster.broker(id).is_none_or(|broker| !broker.is_active()) {
            tracing::debug!(broker = %id, "balancing stops asking a broker that is no longer active");
            return;
        }
        tracing::warn!(
            broker = %id,
            reason = question.failures.join("; "),
            "balancing cannot read the sizes or settings of a broker, and gives it no replicas. Check that the brokers \
             have Describe and DescribeConfigs on the cluster. To ask directly, this node needs these rights too, and the \
             brokers' inter.broker.listener.name with its security settings"
        );
    }

    fn on_result(&mut self, mut question: Question, response: Option<ResponseKind>, way: &str) {
        let answers = self.answers.as_mut().expect("a survey has asked");
        let broker = question.inquiry.broker;
        let error_code = match response {
            Some(ResponseKind::DescribeLogDirs(response)) => {
                if response.error_code == 0 {
                    answers.add_directories(broker, response.results);
                }
                Some(response.error_code)
            }
            Some(ResponseKind::DescribeConfigs(response)) => response.results.first().map(|result| {
                if result.error_code == 0 {
                    answers.add_settings(broker, &result.configs);
                }
                result.error_code
            }),
            _ => None,
        };
        let reason = match error_code {
            Some(0) => {
                self.unanswered -= 1;
                return;
            }
            Some(code) => ErrorCode::name_of(code).to_string(),
            None => "it does not answer".to_owned(),
        };
        question.failures.push(format!("{way}: {reason}"));
        self.unsent.push(question);
    }

    /// Returns the answers when each broker has answered or failed. That ends the survey.
    pub fn take_answers(&mut self) -> Option<SurveyAnswers> {
        self.answers.take_if(|_| self.unanswered == 0)
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        self.relayed.values().map(|relayed| relayed.deadline).chain(self.direct.next_deadline()).min()
    }
}
