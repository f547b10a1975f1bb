//! Everything that looks wrong and that a check lets pass. Each use is counted as a situation with the excuse's name.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Excuse {
    pub name: &'static str,
    pub reason: &'static str,
}

/// Defines a constant for each excuse, and the list of all.
macro_rules! excuses {
    ($($constant:ident: $name:literal, $reason:literal;)*) => {
        impl Excuse {
            $(pub(crate) const $constant: Excuse = Excuse { name: $name, reason: $reason };)*
            pub const ALL: &[Excuse] = &[$(Excuse::$constant),*];
        }
    };
}

excuses! {
    DEPOSED_COORDINATOR: "responses dropped because a deposed coordinator may have given them",
        "As in Kafka, a group coordinator answers from its old state until it learns of its successor. \
         Outside the simulator, this also excuses a transaction coordinator.";
    DEPOSED_LEADER: "gaps in a sequence that a deposed leader has reported",
        "A leader that has not learned of its successor lacks the batches that the successor has taken.";
    FORGOTTEN_BATCH: "repeated batches that a producer snapshot lacks",
        "As in Kafka, a replica that starts from the object store knows only the last batch of each producer.";
    DEPOSED_SHARE_LEADER: "finished records that a deposed leader has delivered",
        "As in Kafka, a share partition delivers from its old state until it learns of its successor.";
    LEADER_ONLY: "batches acknowledged with acks=1",
        "As in Kafka, an election from outside the ISR may lose such a batch. It counts once a consumer has read it.";
    UNCLEAN_TOPIC: "batches acknowledged by a topic with unclean elections",
        "An unclean election may lose any record.";
    SHORT_FOLLOWER: "offsets out of range at a follower",
        "A follower's log may end before the consumer's position (KIP-392).";
    DELETED_OBJECT: "deleted remote records that a replica has failed to read",
        "A replica that has not learned the new log start looks for a deleted object, and answers UNKNOWN_SERVER_ERROR.";
    EARLY_DELETION: "DeleteRecords requests beyond the high watermark",
        "The high watermark of a new or deposed leader may be below an acknowledged offset.";
    FORGOTTEN_EPOCH: "leader epochs that a leader no longer knew",
        "A leader forgets the epochs before its log start.";
    REVIVED_KEY: "keys that a late batch has brought back",
        "Without idempotence, an unanswered batch may be appended after the tombstone of its key.";
    LATE_COMMIT: "offsets that a late commit has taken back",
        "A commit from outside a group has no epoch, so the last one to arrive wins.";
    OVERTAKEN_BATCH: "errors because a batch was overtaken",
        "Under the old transaction protocol, a partition takes any first sequence from an unknown producer.";
    REPEATED_INITIALIZATION: "errors because InitProducerId was repeated",
        "A coordinator that does not store the last epoch fences such a producer after a restart, as Kafka's does.";
    LATE_INITIALIZATION: "errors because a lost InitProducerId came late",
        "A coordinator cannot tell a late InitProducerId from that of a new producer.";
    LATE_OLD_PROTOCOL: "epochs renewed because a request of the old protocol may come late",
        "With the same epoch, the request could end or join the next transaction. KIP-890 exists for this.";
    LATE_MEMBERSHIP: "members without a lease because a request may come late",
        "A late join or heartbeat can fence its own member, or report that it owns nothing.";
    EXPIRED_LEASE: "members fenced after their lease",
        "The coordinator may remove a member after a timeout. The member's partitions no longer count as owned.";
    BLIND_HEARTBEAT: "classic heartbeats that have not renewed an ended lease",
        "As in Kafka, a loading coordinator accepts the Heartbeat of a removed member. Only SyncGroup begins a lease.";
    REPEATED_JOIN: "leases counted from an unanswered JoinGroup",
        "As in Kafka, a stable classic group renews no session when a follower repeats its JoinGroup, or sends SyncGroup.";
    ILLEGAL_GENERATION: "illegal generations after a possible downgrade or load",
        "A downgrade gives all members one generation, and a load forgets a generation without an assignment.";
    FAILED_CONVERSION: "conversions of a classic group that Apache Kafka has failed",
        "Kafka 4.4 answers UNKNOWN_SERVER_ERROR to some joins that would convert a group. Only runs with Kafka allow it.";
    UNKNOWN_TOPIC_ID: "assignments dropped for an unknown topic id",
        "An assignment may come before the Metadata response that names its topic.";
    LOST_DELIVERIES: "records that reached their limit in lost responses",
        "A ShareFetch without a response may have acquired the record.";
    UNSEEN_LOAD: "delivery counts that an unseen load may have repeated",
        "An acquisition is not stored. Only the simulator sees when a share partition loads its state.";
    FAILED_SHARE_REQUEST: "share requests that Apache Kafka has failed",
        "Kafka 4.4 may answer UNKNOWN_SERVER_ERROR while leaders move. A node of Pollux may not.";
    LOST_LOCK: "acknowledgements of records that were no longer acquired",
        "A lock ends with its timeout, its session or its leader.";
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_readme_lists_each_excuse() {
        for Excuse { name, reason } in Excuse::ALL {
            let row = format!("| {name} | {reason} |");
            assert!(include_str!("../README.md").contains(&row), "add this row: {row}");
        }
    }
}
