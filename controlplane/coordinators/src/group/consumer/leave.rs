//! Removes members that have left or whose time has run out.

use super::conversion::downgrade;
use super::subscriptions::{ConsumerEditor, drop_unused_pattern, raise_epoch};
use crate::group::modern::sessions::forget_member;
use crate::group::operation::GroupContext;
use wire::KafkaString;

/// If only classic members remain, the group becomes a classic one.
pub(crate) fn remove_consumers(context: &mut GroupContext<'_>, mut editor: ConsumerEditor<'_>, ids: &[KafkaString]) {
    let group = editor.id().clone();
    for id in ids {
        let profile = editor.member(id).profile.clone();
        editor.remove_member(id);
        drop_unused_pattern(&mut editor, &profile);
        forget_member(context, editor.groups(), &group, id);
    }
    let needs_rebalance = true;
    if !downgrade(context, editor.groups(), &group, needs_rebalance) {
        raise_epoch(context, &mut editor);
    }
}
