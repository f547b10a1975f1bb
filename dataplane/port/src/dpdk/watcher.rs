//! The thread that starts the devices of a port and then watches them, beside the data cores.
//!
//! A question about the link or the statistics can wait for the card's firmware. So no data core asks.

use crate::dpdk::cards::CardFamily;
use crate::dpdk::device::{DpdkDevice, StartedDevices, start_devices};
use crate::dpdk::filters::CardRss;
use crate::dpdk::health::PortHealth;
use crate::interface::{PortLoss, PortOptions};
use dpdk_sys::{DeviceControl, Eal, IdleQueue};
use packet::Mac;
use std::sync::{Arc, Weak, mpsc};
use std::time::Duration;

/// How often the thread asks the driver about the port.
const INTERVAL: Duration = Duration::from_millis(100);
/// A card that hides its resets counts as reset after this many wrong answers in a row.
const WRONG_ANSWERS_MAX: u32 = 10;

/// A port whose devices run.
pub(crate) struct WatchedPort {
    pub(crate) device: DpdkDevice,
    pub(crate) queues: Vec<IdleQueue>,
    /// None if the device's choice of a queue is unknown, and for the second member of a bond.
    pub(crate) rss: Option<CardRss>,
    /// The thread ends when nobody has this any more.
    pub(crate) health: Arc<PortHealth>,
}

/// What the second member of a bond takes over from the first.
#[derive(Debug)]
pub(crate) struct FirstMember {
    pub(crate) mac: Mac,
    pub(crate) rss: Option<CardRss>,
}

/// Returns when `options.device` runs. An error says what to do.
pub(crate) fn start_watched(
    eal: Eal,
    options: PortOptions,
    queues: usize,
    first: Option<FirstMember>,
) -> Result<WatchedPort, String> {
    let (report, started) = mpsc::channel();
    let run = move || match start(eal, &options, queues, first) {
        Ok((port, watcher)) => {
            let health = Arc::downgrade(&port.health);
            report.send(Ok(port)).expect("the caller waits");
            watcher.run(&health);
        }
        Err(reason) => report.send(Err(reason)).expect("the caller waits"),
    };
    let thread = std::thread::Builder::new().name("port-watcher".to_owned()).spawn(run);
    thread.map_err(|error| format!("its thread did not start: {error}; raise `ulimit -u`"))?;
    started.recv().expect("the thread reports before it ends")
}

fn start(
    eal: Eal,
    options: &PortOptions,
    count: usize,
    first: Option<FirstMember>,
) -> Result<(WatchedPort, Watcher), String> {
    let mac = first.as_ref().map(|first| first.mac);
    let StartedDevices { first: device, controls, queues } = start_devices(eal, options, count, mac)?;
    let own_rss = || CardRss::of_card(&controls[0], count).filter(|rss| rss.owners(count).is_some());
    let rss = if first.is_none() { own_rss() } else { None };
    if count > 1 && device.is_card {
        let device = options.device.as_str();
        match first {
            None if rss.is_none() => tracing::warn!(
                device,
                "the card's RSS is unknown, so cores pass most frames to each other; a newer DPDK may help"
            ),
            Some(FirstMember { rss: Some(rss), .. }) if !rss.copy_to(&controls[0]) => tracing::warn!(
                device,
                "the card cannot take the RSS key and table of the bond's first card, so cores pass most of its frames \
                 to each other; swap device and second_device, or use two cards of one model"
            ),
            _ => {}
        }
    }
    let health = Arc::new(PortHealth::new(controls.iter().map(DeviceControl::device).collect()));
    let table = device.family.hides_reset.then(|| controls[0].rss_table()).flatten();
    let mut watcher = Watcher { family: device.family, controls, table, wrong_answers: 0 };
    watcher.look(&health);
    Ok((WatchedPort { device, queues, rss, health }, watcher))
}

struct Watcher {
    family: &'static CardFamily,
    /// All devices of a port share one link.
    controls: Vec<DeviceControl>,
    /// The RSS table of a card that hides its resets. After one, the card has lost the table or does not answer.
    table: Option<Vec<u16>>,
    wrong_answers: u32,
}

impl Watcher {
    /// A lost card gets no further question, because its driver may be taking it apart.
    fn run(mut self, health: &Weak<PortHealth>) {
        loop {
            std::thread::sleep(INTERVAL);
            match health.upgrade() {
                Some(health) if health.loss().is_none() => self.look(&health),
                _ => return,
            }
        }
    }

    fn look(&mut self, health: &PortHealth) {
        let first = &self.controls[0];
        if first.is_removed() {
            return health.report(PortLoss::Removed);
        }
        first.run_timers();
        health.set_link(first.is_link_up());
        if let Some(missed) = self.controls.iter().map(DeviceControl::missed).sum() {
            health.set_missed(missed);
        }
        let is_wrong = self.table.is_some() && first.rss_table() != self.table;
        self.wrong_answers = if is_wrong { self.wrong_answers + 1 } else { 0 };
        if self.wrong_answers >= WRONG_ANSWERS_MAX || first.has_counted(self.family.fatal_counters) {
            health.report(PortLoss::Reset);
        }
    }
}
