//! The table of all that can happen to a group.

use std::pin::Pin;

use super::profile::{Need, Profile};
use super::{causes, commands, expiry, growth, healthy, moves, quiet, waiting};
use crate::case::Case;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    /// It does no harm, and may also come between a mishap and its repair.
    Routine,
    /// It does no harm, and waits until all trouble is over.
    Chore,
    /// Trouble that begins in a healthy group, and includes its repair.
    Incident,
    /// A wrong change of offsets. It stays until a response, so that mishaps can pile up.
    Mishap,
    Response,
    /// A property of the application, which is set before its first start.
    Setting,
    /// An incident that begins with the application's first start.
    Opening,
    /// A chore that no action follows.
    Ending,
}

pub(crate) struct Action {
    pub(crate) name: &'static str,
    pub(super) role: Role,
    pub(super) weight: usize,
    /// About how long it takes.
    pub(super) minutes: i64,
    needs: &'static [Need],
    pub(super) script: for<'a> fn(&'a mut Case) -> Pin<Box<dyn Future<Output = ()> + 'a>>,
}

impl Action {
    pub(super) fn fits(&self, profile: &Profile) -> bool {
        let is_harmless = matches!(self.role, Role::Setting | Role::Routine | Role::Chore | Role::Ending);
        (is_harmless || profile.has_trouble) && self.needs.iter().all(|need| profile.meets(*need))
    }
}

macro_rules! actions {
    ($($role:ident $module:ident::$name:ident $weight:literal $minutes:literal $($need:ident)*;)*) => {
        &[$(Action {
            name: stringify!($name),
            role: Role::$role,
            weight: $weight,
            minutes: $minutes,
            needs: &[$(Need::$need),*],
            script: |case| Box::pin($module::$name(case)),
        }),*]
    };
}

/// Each line has the role, the function, its weight, its minutes, and what it needs of the profile.
pub(crate) const ACTIONS: &[Action] = actions! {
    Setting  quiet::quiet_partition         0  0 Members;
    Setting  quiet::quiet_topic             0  0 Members;
    Routine  healthy::ask_doctor            2  0;
    Routine  healthy::deploy                3  8 Commits;
    Routine  healthy::add_partition         1  2;
    Routine  healthy::short_jobs            2  5 Prompt;
    Routine  healthy::renew                 1  1 Prompt;
    Chore    healthy::carry_on              2 12 NoTrouble;
    Chore    healthy::peak                  3 10 NoTrouble;
    Chore    healthy::slow_record           1  8 NoTrouble;
    Chore    healthy::scale_to_zero         2 20 NoTrouble Commits;
    Chore    healthy::backfill              1 15 NoTrouble Prompt LongRetention NoLimit;
    Chore    healthy::transactions          1 30 NoTrouble Prompt;
    Chore    healthy::pause                 1  3 NoTrouble Prompt Members;
    Chore    healthy::replay                1  5 Prompt LongRetention;
    Chore    healthy::restore_neighbour     1  3 NoTrouble Prompt Members LongRetention;
    Chore    healthy::purge                 0 10 Purges;
    Chore    growth::own_growth             2  8 Prompt Members;
    Ending   healthy::rename                1  3 Prompt NoLimit;
    Opening  waiting::hang_before_commit   20 25 Members Limit LongRetention;
    Incident waiting::hang                  6 35 LongRetention;
    Incident waiting::stop                  6 40 LongRetention;
    Incident waiting::slow_down             4 35 LongRetention;
    Incident waiting::leave_partition_out   8 35 LongRetention Classic;
    Incident waiting::open_transaction      4 40 LongRetention;
    Incident waiting::bad_record            9 35 LongRetention;
    Incident waiting::lose_to_retention    40 45 ShortRetention;
    Incident growth::foreign_growth         5 20 LongRetention Members;
    Incident moves::partly_committed        6  5 LongRetention;
    Incident moves::first_offset_by_time    0  5 LongRetention Members;
    Incident moves::delete_on_purpose       3  8 LongRetention;
    Incident moves::restore_backup          2 10 LongRetention;
    Incident moves::recreate_topic          3 10 LongRetention;
    Incident moves::delete_unread_records   4 15 LongRetention Deletable;
    Incident commands::replay_window        4 10 LongRetention Members Deletable;
    Incident commands::late_commits         4 10 LongRetention Members Deletable;
    Incident commands::skip_several         3 10 LongRetention Members;
    Incident commands::undelete             2  8 LongRetention;
    Incident expiry::near_expiry            3 50 LongRetention Unkept;
    Incident expiry::old_commit             2 50 LongRetention Members;
    Incident expiry::keep                   4 50;
    Incident causes::long_backlog           0 85 LongRetention NoLimit Deletable;
    Incident causes::more_writes            0 35 LongRetention NoLimit Deletable;
    Incident causes::foreign_rewind         0 15 LongRetention NoLimit Deletable;
    Incident causes::long_replay            0 75 LongRetention NoLimit Deletable;
    Mishap   expiry::expire                 6 50 LongRetention Unkept;
    Mishap   moves::foreign_reset          16  8 LongRetention;
    Mishap   moves::quick_foreign_reset     3 10 LongRetention;
    Mishap   moves::offset_outside_log      5  8 LongRetention;
    Mishap   moves::foreign_deletion        7  8 LongRetention;
    Mishap   moves::own_reset              14  5 LongRetention;
    Mishap   moves::own_deletion            4  5 LongRetention;
    Mishap   commands::move_from_elsewhere  8  8 LongRetention;
    Response Case::undo                    60  0;
    Response Case::undo_after_an_hour       5 60;
    Response Case::follow_all_advice       25  0;
    Response Case::replay_skipped          10  0 Members Deletable;
};
