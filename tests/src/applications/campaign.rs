//! Feeds an application, kills its instances inside their transactions, starts them again, and checks the output.

use super::instance::Instance;
use super::records::{Output, Values, count};
use crate::cases::case::CaseContext;
use crate::{Fault, Result, wait};
use harness::{NODE_PATIENCE, scratch_folder};
use perf::client::Connection;
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::ops::Range;
use std::process::Command;
use std::time::{Duration, Instant};

/// The deadline for each stage: a start, a recovery, and the rest of the input.
pub(super) const STAGE_PATIENCE: Duration = Duration::from_secs(150);
/// The input grows by a portion of steps at a time.
const PORTION: u64 = 10;
const PORTION_INTERVAL: Duration = Duration::from_millis(50);
/// The input waits while it is so many steps ahead of the output. So a slow machine can finish it, too.
const LEAD_MAX: u64 = 1000;
/// So many steps are committed before each kill, and so many follow the last recovery.
const STEPS_BETWEEN_KILLS: u64 = 100;
/// The kills of a run at full size.
const KILLS_LONG: usize = 12;

pub(super) trait Application {
    const INSTANCES: usize;
    /// The kills of a short run.
    const KILLS: usize;
    /// The records that one step of the input causes in the first output.
    const RECORDS_PER_STEP: u64 = 1;
    fn command(&self, instance: usize) -> Result<Command>;
    /// The id with which an instance writes the output. `log` is what the process has printed.
    fn transactional_id(&self, instance: usize, log: &str) -> Option<String>;
    /// Writes more input.
    fn feed(&mut self, steps: Range<u64>) -> Result<()>;
    /// What each output must hold after all input so far.
    fn expected(&self) -> Vec<Values>;
    /// Checks the application's group when the output is complete.
    fn check_group(&self) -> Result<()> {
        Ok(())
    }
}

/// An application whose brokers fail between these calls. During a call, the first broker leads its input and output.
pub(crate) trait RunningApplication {
    /// Feeds the application until it has committed more output. Returns while it has input left.
    fn work(&mut self) -> Result<()>;
    /// Kills an instance inside a transaction, and starts it again. `turn` chooses the instance.
    fn kill_instance(&mut self, turn: usize) -> Result<()>;
    /// Connects again, and reads the output from its start.
    fn reconnect(&mut self) -> Result<()>;
    /// Waits until the output is complete and right. Returns some counts.
    fn finish(&mut self) -> Result<Value>;
}

pub(super) struct Campaign<A> {
    application: A,
    outputs: Vec<Output>,
    instances: Vec<Instance>,
    broker: SocketAddr,
    connection: Connection,
    logs: tempfile::TempDir,
    starts: usize,
    kills: usize,
    next_portion: Instant,
    steps: u64,
}

impl<A: Application> Campaign<A> {
    /// Starts all instances.
    pub(super) fn start(context: &CaseContext<'_>, application: A, outputs: Vec<Output>) -> Result<Campaign<A>> {
        let mut campaign = Campaign {
            application,
            outputs,
            instances: Vec::new(),
            broker: context.address(),
            connection: Connection::open(context.address(), NODE_PATIENCE)?,
            logs: scratch_folder("instances")?,
            starts: 0,
            kills: if context.long { KILLS_LONG } else { A::KILLS },
            next_portion: Instant::now(),
            steps: 0,
        };
        campaign.instances = (0..A::INSTANCES).map(|number| campaign.launch(number)).collect::<Result<_>>()?;
        Ok(campaign)
    }

    pub(super) fn application(&self) -> &A {
        &self.application
    }

    pub(super) fn output_topics(&self) -> impl Iterator<Item = &str> {
        self.outputs.iter().map(Output::topic)
    }

    /// Kills all instances.
    pub(super) fn stop(&mut self) {
        self.instances.clear();
    }

    /// Starts the instances in a restored cluster. `adopt` leads the application there, and returns the steps of its
    /// restored input.
    pub(super) fn move_to(&mut self, broker: SocketAddr, adopt: impl FnOnce(&mut A) -> Result<u64>) -> Result<()> {
        self.steps = adopt(&mut self.application)?;
        self.broker = broker;
        self.outputs.iter_mut().for_each(|output| output.move_to(broker));
        self.reconnect()?;
        self.instances = (0..A::INSTANCES).map(|number| self.launch(number)).collect::<Result<_>>()?;
        Ok(())
    }

    /// Runs until the output is complete and right. The instances go on afterwards.
    pub(super) fn run(&mut self) -> Result<Value> {
        self.kill_in_turns().and_then(|()| self.wait_for_output()).map_err(|fault| self.explain(&fault))
    }

    /// Adds the last lines of the instances to an error.
    pub(super) fn explain(&self, fault: &Fault) -> Fault {
        for instance in &self.instances {
            println!("     an instance said last:\n{}", instance.log_tail());
        }
        wait::reworded(fault, format!("{fault} (after {} starts, see above)", self.starts))
    }

    fn launch(&mut self, number: usize) -> Result<Instance> {
        self.starts += 1;
        Instance::start(self.application.command(number)?, &self.logs.path().join(self.starts.to_string()))
    }

    fn kill_in_turns(&mut self) -> Result<()> {
        for victim in (0..A::INSTANCES).cycle().take(self.kills) {
            let due = self.committed_steps() + STEPS_BETWEEN_KILLS;
            wait::until("an instance with uncommitted output", STAGE_PATIENCE, || self.try_kill(victim, due))?;
        }
        let last = (self.kills - 1) % A::INSTANCES;
        wait::until("the last instance to recover", STAGE_PATIENCE, || self.id_at_work(last))?;
        // Input follows the last recovery. So what a recovery repeats comes before the last expected records.
        self.feed(STEPS_BETWEEN_KILLS)
    }

    /// Kills an instance and starts it again, if it has uncommitted output and `due` steps are committed.
    fn try_kill(&mut self, victim: usize, due: u64) -> Result<Option<()>> {
        let Some(id) = self.id_at_work(victim)?.filter(|_| self.committed_steps() >= due) else { return Ok(None) };
        if !self.instances[victim].kill_in_transaction(&mut self.connection, &id, &self.outputs)? {
            return Ok(None);
        }
        self.instances[victim] = self.launch(victim)?;
        Ok(Some(()))
    }

    fn feed(&mut self, steps: u64) -> Result<()> {
        self.steps += steps;
        self.application.feed(self.steps - steps..self.steps)
    }

    fn committed_steps(&self) -> u64 {
        self.outputs[0].committed_records() / A::RECORDS_PER_STEP
    }

    /// Keeps an instance busy. Returns its transactional id if it is at work.
    fn id_at_work(&mut self, number: usize) -> Result<Option<String>> {
        let is_far_ahead = self.steps >= self.committed_steps() + LEAD_MAX;
        if Instant::now() >= self.next_portion {
            self.next_portion = Instant::now() + PORTION_INTERVAL;
            self.outputs[0].read()?;
            if !is_far_ahead {
                self.feed(PORTION)?;
            }
        }
        // A start is expensive, so the other instances start again only if the input waits for them.
        for finished in self.finished()?.into_iter().filter(|finished| *finished == number || is_far_ahead) {
            self.instances[finished] = self.launch(finished)?;
        }
        let instance = &mut self.instances[number];
        let Some(id) = self.application.transactional_id(number, &instance.logged()?) else { return Ok(None) };
        Ok(instance.is_at_work(&mut self.connection, &id)?.then_some(id))
    }

    /// The instances that have ended by themselves. A copier does so at the end of the input that it knew.
    fn finished(&mut self) -> Result<Vec<usize>> {
        let mut numbers = Vec::new();
        for (number, instance) in self.instances.iter_mut().enumerate() {
            numbers.extend(instance.has_finished()?.then_some(number));
        }
        Ok(numbers)
    }

    fn wait_for_output(&mut self) -> Result<Value> {
        let expected = self.application.expected();
        wait::until("the rest of the output", STAGE_PATIENCE, || {
            let finished = self.finished()?;
            let is_complete = self.has_all_output(&expected)?;
            if !is_complete && finished.len() == A::INSTANCES {
                self.instances = finished.into_iter().map(|number| self.launch(number)).collect::<Result<_>>()?;
            }
            Ok(is_complete.then_some(()))
        })?;
        self.application.check_group()?;
        let aborted: u64 = self.outputs.iter().map(Output::aborted_records).sum();
        if aborted == 0 {
            return Err("no kill has left aborted records in the output".into());
        }
        let records: Vec<usize> = expected.iter().map(count).collect();
        let aside = json!({ "kills": self.kills, "starts": self.starts, "records": records, "aborted": aborted });
        Ok(json!({ "aside": aside }))
    }

    fn has_all_output(&mut self, expected: &[Values]) -> Result<bool> {
        let mut is_complete = true;
        for (output, expected) in self.outputs.iter_mut().zip(expected) {
            output.read()?;
            is_complete &= output.is_complete(expected)?;
        }
        Ok(is_complete)
    }

    /// Starts the instances again that have ended. One whose transaction has timed out in an outage ends with an error.
    fn replace_ended(&mut self) -> Result<()> {
        for number in 0..A::INSTANCES {
            let finished = self.instances[number].has_finished();
            if let Err(fault) = &finished {
                println!("     {fault}, and said last:\n{}", self.instances[number].log_tail());
            }
            if finished.unwrap_or(true) {
                self.instances[number] = self.launch(number)?;
            }
        }
        Ok(())
    }
}

impl<A: Application> RunningApplication for Campaign<A> {
    fn work(&mut self) -> Result<()> {
        let due = self.committed_steps() + STEPS_BETWEEN_KILLS;
        let worked = wait::until("more committed output", STAGE_PATIENCE, || {
            std::thread::sleep(PORTION_INTERVAL);
            self.replace_ended()?;
            self.outputs[0].read()?;
            if self.steps < due + LEAD_MAX {
                self.feed(PORTION)?;
            }
            Ok((self.committed_steps() >= due).then_some(()))
        });
        worked.and_then(|()| self.feed(STEPS_BETWEEN_KILLS)).map_err(|fault| self.explain(&fault))
    }

    fn kill_instance(&mut self, turn: usize) -> Result<()> {
        let killed = wait::until("an instance with uncommitted output", STAGE_PATIENCE, || {
            self.replace_ended()?;
            self.try_kill(turn % A::INSTANCES, 0)
        });
        killed.map_err(|fault| self.explain(&fault))
    }

    fn reconnect(&mut self) -> Result<()> {
        self.connection = Connection::open(self.broker, NODE_PATIENCE)?;
        self.outputs.iter_mut().try_for_each(Output::read_again)
    }

    fn finish(&mut self) -> Result<Value> {
        self.work()?;
        let expected = self.application.expected();
        let waited = wait::until("the rest of the output", STAGE_PATIENCE, || {
            self.replace_ended()?;
            Ok(self.has_all_output(&expected)?.then_some(()))
        });
        waited.map_err(|fault| self.explain(&fault))?;
        self.application.check_group()?;
        let records: Vec<usize> = expected.iter().map(count).collect();
        let aborted: u64 = self.outputs.iter().map(Output::aborted_records).sum();
        Ok(json!({ "starts": self.starts, "records": records, "aborted": aborted }))
    }
}
