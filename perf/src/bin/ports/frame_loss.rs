//! Drops frames on their way from the node to its clients. nftables does that at the ingress hook of the clients'
//! interface, where the sender cannot notice it.

use harness::Result;
use harness::wiring::{LinkEnd, Wiring};

/// The longest headers of IPv4 without options and of TCP. A longer packet has payload.
const HEADERS_MAX: u16 = 20 + 60;

#[derive(Clone, Copy)]
pub enum FrameLoss {
    /// So many of 1,000 frames, at random.
    PerMille(u16),
    /// Of so many frames with payload, the last one.
    EveryDataFrame(u16),
}

impl FrameLoss {
    pub fn begin(self, wiring: &Wiring, mtu: u16) -> Result<()> {
        let LinkEnd { namespace, interface, .. } = wiring.clients();
        let chosen = match self {
            FrameLoss::PerMille(count) => format!("numgen random mod 1000 < {count}"),
            FrameLoss::EveryDataFrame(of) => format!("ip length > {HEADERS_MAX} numgen inc mod {of} == {}", of - 1),
        };
        let hook = format!("type filter hook ingress device {interface} priority 0");
        let rules = format!("counter ; meta length > {mtu} counter ; {chosen} counter drop");
        namespace.run(&format!("nft table netdev loss {{ chain arriving {{ {hook} ; {rules} ; }} ; }}")).map(drop)
    }

    /// Says what was dropped since `begin`. Fails if nothing was, or if the rule has seen frames that an offload had
    /// not cut yet: dropping one of those loses up to 45 segments.
    pub fn verify(wiring: &Wiring) -> Result<String> {
        let listed = wiring.clients().namespace.run("nft list table netdev loss")?;
        let counts = listed.split("counter packets ").skip(1).filter_map(|rest| rest.split(' ').next()?.parse().ok());
        match counts.collect::<Vec<u64>>()[..] {
            [frames, 0, dropped] if dropped > 0 => Ok(format!("{dropped} of {frames} frames")),
            _ => Err(format!("no frame was dropped, or some were longer than the MTU:\n{listed}").into()),
        }
    }
}
