//! A group of any kind. All kinds share one space of group ids.

use super::classic_group::ClassicGroup;
use super::group_state::GroupState;
use super::modern::{Change, Consumer, GroupKind, ModernGroup, Share, Streams};
use super::records::GroupRecord;
use wire::KafkaString;

/// The type of classic groups in ListGroups.
pub(crate) const CLASSIC: &str = "classic";

#[derive(Debug)]
pub(crate) enum Group {
    Classic(Box<ClassicGroup>),
    Consumer(Box<ModernGroup<Consumer>>),
    Streams(Box<ModernGroup<Streams>>),
    Share(Box<ModernGroup<Share>>),
}

impl Group {
    pub fn id(&self) -> &KafkaString {
        match self {
            Group::Classic(group) => group.id(),
            Group::Consumer(group) => group.id(),
            Group::Streams(group) => group.id(),
            Group::Share(group) => group.id(),
        }
    }

    pub fn kind_name(&self) -> &'static str {
        match self {
            Group::Classic(_) => CLASSIC,
            Group::Consumer(_) => Consumer::NAME,
            Group::Streams(_) => Streams::NAME,
            Group::Share(_) => Share::NAME,
        }
    }

    pub fn state_name(&self) -> &'static str {
        match self {
            Group::Classic(group) => group.state().name(),
            Group::Consumer(group) => group.state().name(),
            Group::Streams(group) => group.state().name(),
            Group::Share(group) => group.state().name(),
        }
    }

    pub fn protocol_type(&self) -> KafkaString {
        match self {
            Group::Classic(group) => group.protocol_type().cloned().unwrap_or_default(),
            Group::Consumer(_) | Group::Streams(_) | Group::Share(_) => KafkaString::from_static(self.kind_name()),
        }
    }

    pub fn is_empty(&self) -> bool {
        match self {
            Group::Classic(group) => group.state() == GroupState::Empty,
            Group::Consumer(group) => group.is_empty(),
            Group::Streams(group) => group.is_empty(),
            Group::Share(group) => group.is_empty(),
        }
    }

    pub fn is_subscribed_to(&self, topic: &str) -> bool {
        match self {
            Group::Classic(group) => group.is_subscribed_to(topic),
            Group::Consumer(group) => group.kind().reads(topic),
            Group::Streams(group) => !group.is_empty() && group.kind().reads(topic),
            Group::Share(group) => group.kind().reads(topic),
        }
    }

    /// The records that delete the group, but not its offsets.
    pub fn tombstones(&self) -> Vec<GroupRecord> {
        fn of_modern<K: StoredKind>(group: &ModernGroup<K>) -> Vec<GroupRecord> {
            group.tombstones().into_iter().map(|change| K::record(group.id().clone(), change)).collect()
        }
        match self {
            Group::Classic(group) => vec![GroupRecord::Group(group.id().clone(), None)],
            Group::Consumer(group) => of_modern(group),
            Group::Streams(group) => of_modern(group),
            Group::Share(group) => of_modern(group),
        }
    }
}

/// Connects a kind of modern group to its variants of `Group` and `GroupRecord`.
pub(crate) trait StoredKind: GroupKind {
    fn wrap(group: ModernGroup<Self>) -> Group;
    fn of(group: &Group) -> Option<&ModernGroup<Self>>;
    fn of_mut(group: &mut Group) -> Option<&mut ModernGroup<Self>>;
    fn record(group: KafkaString, change: Change<Self>) -> GroupRecord;
}

macro_rules! stored_kind {
    ($kind:ident) => {
        impl StoredKind for $kind {
            fn wrap(group: ModernGroup<Self>) -> Group {
                Group::$kind(Box::new(group))
            }

            fn of(group: &Group) -> Option<&ModernGroup<Self>> {
                if let Group::$kind(group) = group { Some(group) } else { None }
            }

            fn of_mut(group: &mut Group) -> Option<&mut ModernGroup<Self>> {
                if let Group::$kind(group) = group { Some(group) } else { None }
            }

            fn record(group: KafkaString, change: Change<Self>) -> GroupRecord {
                GroupRecord::$kind(group, change)
            }
        }
    };
}

stored_kind!(Consumer);
stored_kind!(Streams);
stored_kind!(Share);
