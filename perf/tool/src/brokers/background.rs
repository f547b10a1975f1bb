//! A thread that asks the cluster while a measurement runs, so that the measurement never waits for such an answer.

use crate::brokers::admin::{Admin, FIRST_OFFSET};
use crate::brokers::cluster::Cluster;
use crate::error::PerfError;
use base::{ProducerEpoch, ProducerId};
use mio::Waker;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Duration;

/// After a failure, the question is asked again.
const RETRY_AFTER: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Question {
    Cluster,
    /// A producer id for the producer with this number.
    ProducerId(usize),
    /// The first offset of each partition.
    FirstOffsets,
}

#[derive(Debug)]
pub(crate) enum Answer {
    Cluster(Cluster),
    ProducerId(usize, ProducerId, ProducerEpoch),
    FirstOffsets(Vec<i64>),
}

/// The thread ends when this value is dropped.
pub(crate) struct Background {
    questions: Sender<Question>,
    answers: Receiver<Answer>,
}

impl Background {
    /// `waker` tells that there is an answer.
    pub fn start(admin: Admin, topic: String, waker: Arc<Waker>) -> std::io::Result<Background> {
        let (questions, asked) = channel();
        let (answering, answers) = channel();
        let thread = std::thread::Builder::new().name("metadata".to_owned());
        thread.spawn(move || serve(admin, &topic, &asked, &answering, &waker))?;
        Ok(Background { questions, answers })
    }

    pub fn ask(&self, question: Question) {
        // The thread lives as long as this value.
        let _ended = self.questions.send(question);
    }

    pub fn answer(&self) -> Option<Answer> {
        self.answers.try_recv().ok()
    }
}

fn serve(mut admin: Admin, topic: &str, questions: &Receiver<Question>, answers: &Sender<Answer>, waker: &Waker) {
    let mut open: Vec<Question> = Vec::new();
    let mut last_error = String::new();
    loop {
        let next = if open.is_empty() {
            questions.recv().map_err(|_| RecvTimeoutError::Disconnected)
        } else {
            questions.recv_timeout(RETRY_AFTER)
        };
        match next {
            Ok(question) if open.contains(&question) => {}
            Ok(question) => open.push(question),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
        open.retain(|question| match ask(&mut admin, topic, *question) {
            Ok(answer) => {
                // Leaders that are being elected are asked for again.
                let is_open = matches!(&answer, Answer::Cluster(cluster) if cluster.leaders.contains(&None));
                // After an error, the measurement has ended. This thread ends with its next question.
                let _ended = answers.send(answer);
                let _ended = waker.wake();
                last_error.clear();
                is_open
            }
            Err(error) => {
                let text = error.to_string();
                if text != last_error {
                    tracing::warn!("{text}; asking again");
                    last_error = text;
                }
                true
            }
        });
    }
}

fn ask(admin: &mut Admin, topic: &str, question: Question) -> Result<Answer, PerfError> {
    match question {
        Question::Cluster => admin.cluster(topic).map(Answer::Cluster),
        Question::FirstOffsets => {
            let cluster = admin.cluster(topic)?;
            admin.offsets(topic, &cluster, FIRST_OFFSET).map(Answer::FirstOffsets)
        }
        Question::ProducerId(number) => admin.producer_id().map(|(id, epoch)| Answer::ProducerId(number, id, epoch)),
    }
}
