//! An object store that is slow, fails, and loses answers. All machines share its objects, and each has its own
//! troubles with it.

use super::delayed::Delayed;
use base::{Monotonic, Random, SortedMap};
use bytes::Bytes;
use futures_channel::oneshot;
use std::cell::RefCell;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;
use tier_service::bucket::{Bucket, BucketError, BucketReply, Upload};
use workloads::{Situations, some_time};

pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// The longest way of a request or an answer without trouble.
const WAY_MAX: Duration = Duration::from_millis(15);
const PART_BYTES: usize = 256 << 10;

pub type Objects = Rc<RefCell<SortedMap<String, Bytes>>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreTrouble {
    Slow,
    /// Refuses a third of the requests.
    Failing,
    /// A third of the requests time out. They take effect before or after that.
    LosingAnswers,
    /// All requests time out without an effect.
    Dead,
}

type Step = Box<dyn FnOnce()>;

struct ClientState {
    random: Random,
    now: Monotonic,
    trouble: Option<(StoreTrouble, Monotonic)>,
    /// Effects and answers on their way. They outlive the process that has sent their requests.
    steps: Delayed<Step>,
    situations: Situations,
}

/// What becomes of one request.
struct Fate {
    takes_effect_after: Option<Duration>,
    ends_after: Duration,
    succeeds: bool,
}

impl ClientState {
    fn draw_fate(&mut self) -> Fate {
        let trouble = self.trouble.filter(|(_, until)| self.now < *until).map(|(trouble, _)| trouble);
        let way_max = if trouble == Some(StoreTrouble::Slow) { REQUEST_TIMEOUT / 2 } else { WAY_MAX };
        let way = some_time(&mut self.random, way_max);
        let is_hit = self.random.chance(1, 3);
        match trouble {
            Some(StoreTrouble::Dead) => {
                self.situations.count("requests to a dead store");
                Fate { takes_effect_after: None, ends_after: REQUEST_TIMEOUT, succeeds: false }
            }
            Some(StoreTrouble::Failing) if is_hit => {
                self.situations.count("requests that the store refused");
                Fate { takes_effect_after: None, ends_after: 2 * way, succeeds: false }
            }
            Some(StoreTrouble::LosingAnswers) if is_hit => {
                self.situations.count("answers that the store lost");
                let takes_effect_after = Some(some_time(&mut self.random, 2 * REQUEST_TIMEOUT));
                Fate { takes_effect_after, ends_after: REQUEST_TIMEOUT, succeeds: false }
            }
            _ => {
                self.situations.count_if(way > WAY_MAX, "slow answers of the store");
                Fate { takes_effect_after: Some(way), ends_after: 2 * way, succeeds: true }
            }
        }
    }
}

/// The way from one machine to the store.
#[derive(Clone)]
pub struct StoreClient {
    objects: Objects,
    state: Rc<RefCell<ClientState>>,
}

impl StoreClient {
    pub fn new(objects: Objects, random: Random) -> StoreClient {
        let state = ClientState {
            random,
            now: Monotonic::ZERO,
            trouble: None,
            steps: Delayed::new(),
            situations: Situations::default(),
        };
        StoreClient { objects, state: Rc::new(RefCell::new(state)) }
    }

    pub fn disturb(&self, trouble: StoreTrouble, until: Monotonic) {
        self.state.borrow_mut().trouble = Some((trouble, until));
    }

    pub fn take_situations(&self) -> Situations {
        std::mem::take(&mut self.state.borrow_mut().situations)
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        self.state.borrow().steps.next_deadline()
    }

    /// Carries out the effects and gives the answers that are due.
    pub fn advance(&self, now: Monotonic) {
        let mut state = self.state.borrow_mut();
        state.now = now;
        while let Some(step) = state.steps.poll(now) {
            step();
        }
    }

    fn request<T: 'static>(
        &self,
        effect: impl FnOnce(&mut SortedMap<String, Bytes>) -> Result<T, BucketError> + 'static,
    ) -> BucketReply<T> {
        let state = &mut *self.state.borrow_mut();
        let fate = state.draw_fate();
        let (result_sender, mut result) = oneshot::channel();
        if let Some(way) = fate.takes_effect_after {
            let objects = self.objects.clone();
            let step = move || drop(result_sender.send(effect(&mut objects.borrow_mut())));
            state.steps.push_at(Box::new(step), state.now + way);
        }
        let (end_sender, end) = oneshot::channel::<()>();
        state.steps.push_at(Box::new(move || drop(end_sender)), state.now + fate.ends_after);
        Box::pin(async move {
            let _ = end.await;
            let answer = result.try_recv().ok().flatten().filter(|_| fate.succeeds);
            answer.unwrap_or_else(|| Err(BucketError::Failed("a simulated fault".to_owned())))
        })
    }
}

impl Bucket for StoreClient {
    fn get(&self, key: &str, range: Option<Range<u64>>) -> BucketReply<Bytes> {
        let key = key.to_owned();
        self.request(move |objects| {
            let object = objects.get(&key).ok_or(BucketError::NotFound)?;
            match range {
                None => Ok(object.clone()),
                Some(range) if range.start >= object.len() as u64 => Err(BucketError::TooShort),
                Some(range) => Ok(object.slice(range.start as usize..object.len().min(range.end as usize))),
            }
        })
    }

    fn put(&self, key: &str, pieces: Vec<Bytes>) -> BucketReply<()> {
        let key = key.to_owned();
        self.request(move |objects| {
            objects.insert(key, pieces.concat().into());
            Ok(())
        })
    }

    fn begin_upload(&self, key: &str) -> BucketReply<Box<dyn Upload>> {
        let upload = PartsUpload { client: self.clone(), key: key.to_owned(), pieces: Vec::new() };
        let begun = self.request(|_| Ok(()));
        Box::pin(async move { begun.await.map(|()| Box::new(upload) as Box<dyn Upload>) })
    }

    fn delete(&self, key: &str) -> BucketReply<()> {
        let key = key.to_owned();
        self.request(move |objects| {
            objects.remove(&key);
            Ok(())
        })
    }
}

struct PartsUpload {
    client: StoreClient,
    key: String,
    pieces: Vec<Bytes>,
}

impl Upload for PartsUpload {
    fn part_bytes(&self) -> usize {
        PART_BYTES
    }

    fn put_part(&mut self, pieces: Vec<Bytes>) -> BucketReply<()> {
        self.pieces.extend(pieces);
        self.client.request(|_| Ok(()))
    }

    fn complete(self: Box<Self>) -> BucketReply<()> {
        self.client.put(&self.key, self.pieces)
    }
}
