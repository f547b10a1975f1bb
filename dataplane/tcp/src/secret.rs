//! Numbers that a host off the path must not be able to guess: initial sequence numbers (RFC 6528), the offset of
//! timestamps (RFC 7323, section 7.1), and SYN cookies (RFC 4987, section 3.6).

use base::Monotonic;
use packet::{Flow, Seq};
use siphasher::sip::SipHasher24;
use std::hash::{Hash, Hasher};
use std::time::Duration;

/// A cookie is valid in the period in which it was made, and in the next one.
pub(crate) const COOKIE_PERIOD: Duration = Duration::from_secs(64);
/// The segment sizes that a cookie can name: the defaults of IPv4 and IPv6, tunnels, Ethernet, and jumbo frames.
const COOKIE_MSS: [u16; 8] = [536, 1220, 1360, 1410, 1440, 1460, 8940, 8960];
/// The clock of initial sequence numbers ticks so often, as in Linux.
const SEQUENCE_TICK_NANOS: u64 = 64;

pub(crate) struct Secret(SipHasher24);

impl Secret {
    pub(crate) fn new(key: &[u8; 16]) -> Secret {
        Secret(SipHasher24::new_with_key(key))
    }

    fn hash(&self, flow: &Flow, words: [u64; 2]) -> u64 {
        let mut hasher = self.0;
        flow.hash(&mut hasher);
        words.into_iter().for_each(|word| hasher.write_u64(word));
        hasher.finish()
    }

    /// The initial sequence number of a new connection, and what it adds to the millisecond in its timestamps.
    pub(crate) fn origins(&self, now: Monotonic, flow: &Flow) -> (Seq, u32) {
        let hash = self.hash(flow, [u64::MAX; 2]);
        (Seq(hash as u32) + now.0 / SEQUENCE_TICK_NANOS, (hash >> 32) as u32)
    }

    /// Where the search for the source port of a new connection begins (RFC 6056, section 3.3.2).
    pub(crate) fn first_source_port(&self, flow: &Flow, earlier_connections: u64) -> u16 {
        self.hash(flow, [u64::MAX - 1, earlier_connections]) as u16
    }

    /// The initial sequence number that stands for a handshake. Its low three bits name the peer's MSS, the next one
    /// the period, and the other 28 prove that this stack has made it. None if the MSS is too small for a cookie.
    pub(crate) fn cookie(&self, now: Monotonic, flow: &Flow, peer_initial: Seq, mss: u16) -> Option<Seq> {
        let index = COOKIE_MSS.iter().rposition(|size| *size <= mss)?;
        Some(self.cookie_of(period(now), flow, peer_initial, index as u32))
    }

    /// The peer's MSS, if the cookie is valid.
    pub(crate) fn check_cookie(&self, now: Monotonic, flow: &Flow, peer_initial: Seq, cookie: Seq) -> Option<u16> {
        let (index, age) = (cookie.0 & 7, (period(now) ^ u64::from(cookie.0 >> 3)) & 1);
        let expected = self.cookie_of(period(now).checked_sub(age)?, flow, peer_initial, index);
        (cookie == expected).then(|| COOKIE_MSS[index as usize])
    }

    fn cookie_of(&self, period: u64, flow: &Flow, peer_initial: Seq, index: u32) -> Seq {
        let hash = self.hash(flow, [period, u64::from(peer_initial.0) << 3 | u64::from(index)]) as u32;
        Seq(hash << 4 | (period as u32 & 1) << 3 | index)
    }
}

fn period(now: Monotonic) -> u64 {
    now.0 / COOKIE_PERIOD.as_nanos() as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cookie_is_valid_only_for_its_handshake_and_for_two_periods() {
        let flow = Flow { local: "10.0.0.1:9092".parse().unwrap(), remote: "10.0.0.2:5000".parse().unwrap() };
        let (secret, at) = (Secret::new(&[1; 16]), |periods| Monotonic::ZERO + COOKIE_PERIOD * periods);
        let cookie = secret.cookie(at(5), &flow, Seq(7), 1459).unwrap();
        let checked = [5, 6, 7, 8].map(|periods| secret.check_cookie(at(periods), &flow, Seq(7), cookie));
        assert_eq!(checked, [Some(1440), Some(1440), None, None]);
        assert_eq!(secret.check_cookie(at(5), &flow, Seq(8), cookie), None);
        assert_eq!(Secret::new(&[2; 16]).check_cookie(at(5), &flow, Seq(7), cookie), None);
        assert!((0..32).all(|bit| secret.check_cookie(at(6), &flow, Seq(7), Seq(cookie.0 ^ 1 << bit)).is_none()));
    }
}
