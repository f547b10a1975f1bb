//! Has a plan made from a new survey.

use super::answers::SurveyAnswers;
use super::inquiry::Subject;
use super::plan_job::{FinishedPlan, PlanJob};
use super::relay::orders::RelayOrders;
use super::survey::BrokerSurvey;
use crate::network::sockets::Sockets;
use crate::surroundings::Surroundings;
use balancer::BrokerRole;
use base::{Monotonic, SortedMap};

#[derive(Default)]
enum Stage {
    #[default]
    Idle,
    Asking(Box<PlanJob>),
    Computing {
        is_wanted: bool,
    },
    Done(FinishedPlan),
}

#[derive(Default)]
pub(super) struct Planner {
    survey: BrokerSurvey,
    stage: Stage,
}

impl Planner {
    pub fn is_idle(&self) -> bool {
        matches!(self.stage, Stage::Idle)
    }

    pub fn begin(&mut self, roles: SortedMap<i32, BrokerRole>, evens_out: bool, node: &Surroundings<'_>) {
        debug_assert!(self.is_idle());
        let image = node.metadata.controller().image().clone();
        self.survey.begin(&[Subject::Sizes, Subject::settings()], node);
        self.stage = Stage::Asking(Box::new(PlanJob { image, roles, answers: SurveyAnswers::default(), evens_out }));
    }

    pub fn abandon(&mut self, sockets: &mut Sockets, orders: &mut RelayOrders) {
        self.survey.abandon(sockets, orders);
        self.stage = match self.stage {
            Stage::Computing { .. } => Stage::Computing { is_wanted: false },
            _ => Stage::Idle,
        };
    }

    pub fn advance(&mut self, node: &mut Surroundings<'_>) {
        self.survey.advance(node);
    }

    pub fn take_job(&mut self) -> Option<Box<PlanJob>> {
        let answers = self.survey.take_answers()?;
        let Stage::Asking(mut job) = std::mem::replace(&mut self.stage, Stage::Computing { is_wanted: true }) else {
            unreachable!("only a plan begins a survey")
        };
        job.answers = answers;
        Some(job)
    }

    pub fn on_planned(&mut self, plan: FinishedPlan) {
        if let Stage::Computing { is_wanted } = self.stage {
            self.stage = if is_wanted { Stage::Done(plan) } else { Stage::Idle };
        }
    }

    pub fn take_plan(&mut self) -> Option<FinishedPlan> {
        match std::mem::replace(&mut self.stage, Stage::Idle) {
            Stage::Done(plan) => return Some(plan),
            other => self.stage = other,
        }
        None
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        self.survey.next_deadline()
    }
}
