//! The flags of the commands that write the offsets of a group which may be running.

use std::time::Duration;

use clap::{Args, ValueEnum};
use milepost_kafka_admin::TopicFilter;
use milepost_ops::Session;
use milepost_ops::change::{Begin, Live, MissingMembers, Options, Request};

use super::change::ChangeFlags;
use super::readers::MoveFlags;
use crate::cluster_flags::{ClusterFlags, SAFETY_HEADING, parse_wait};
use crate::failure::Failure;

/// The flags of the commands that remove the members of a group for a while.
#[derive(Debug, Args)]
pub(crate) struct InterruptionFlags {
    /// Wait this long for busy members, then leave without a change
    ///
    /// Before milepost changes the offsets of a running group, it removes the consumers from the group. It
    /// then waits until they have rejoined and no longer commit, which shows that they have stopped
    /// processing their old records.
    ///
    /// By default, milepost waits for 5 minutes, or with --yes for 30 seconds.
    #[arg(long, value_name = "DURATION", value_parser = duration, help_heading = SAFETY_HEADING, hide_short_help = true)]
    wait_for_members: Option<Duration>,
    /// Go on after 15s, because missing members are dead
    #[arg(long, conflicts_with = "wait_for_members", help_heading = SAFETY_HEADING, hide_short_help = true)]
    assume_dead: bool,
    #[command(flatten)]
    pub(crate) begin: BeginFlags,
}

/// The flag `--begin-at`.
#[derive(Debug, Args)]
pub(crate) struct BeginFlags {
    /// Where the group begins if it has no offset in a partition with records
    ///
    /// A change of a whole topic or group, and every pause, gives the group an offset in each partition that
    /// it reads. An empty partition gets its start. In any other, `earliest` may repeat old records, and
    /// `latest` skips those that wait, so you must choose.
    #[arg(long, value_name = "PLACE", value_enum, help_heading = SAFETY_HEADING, hide_short_help = true)]
    begin_at: Option<BeginAt>,
}

impl BeginFlags {
    pub(crate) fn get(&self) -> Option<Begin> {
        self.begin_at.map(|place| match place {
            BeginAt::Earliest => Begin::Earliest,
            BeginAt::Latest => Begin::Latest,
        })
    }
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum BeginAt {
    Earliest,
    Latest,
}

impl InterruptionFlags {
    pub(crate) fn live(&self, change: &ChangeFlags, watch: Option<Duration>) -> Live {
        let missing_members = if let Some(limit) = self.wait_for_members {
            MissingMembers::WaitFor(limit)
        } else if self.assume_dead {
            MissingMembers::AreDead
        } else {
            change.missing_members()
        };
        Live::new(watch, missing_members)
    }
}

#[derive(Debug, Args)]
pub(super) struct LiveFlags {
    /// Move a Kafka group while its consumers run
    ///
    /// With --live, the consumers pause for a few seconds while milepost changes the offsets, and then repeat
    /// any work that they had not committed. `group skip` and `group replay` always work this way, without
    /// the flag.
    #[arg(long, help_heading = SAFETY_HEADING)]
    live: bool,
    #[command(flatten)]
    change: AlwaysLiveFlags,
}

/// The flags of a live move, without `--live`.
#[derive(Debug, Args)]
pub(super) struct AlwaysLiveFlags {
    /// The longest wait for a commit after a live move [default: 70s]
    #[arg(long, value_name = "DURATION", value_parser = duration, help_heading = SAFETY_HEADING, hide_short_help = true)]
    watch: Option<Duration>,
    #[command(flatten)]
    interruption: InterruptionFlags,
    #[command(flatten)]
    pub(super) flags: ChangeFlags,
}

impl LiveFlags {
    pub(super) fn cluster(&mut self) -> &mut ClusterFlags {
        &mut self.change.flags.cluster
    }

    pub(super) fn session(&self) -> Result<Session, Failure> {
        self.change.flags.session()
    }

    pub(super) fn run(
        &self,
        request: Request,
        topics: &[TopicFilter],
        moves: &MoveFlags,
    ) -> Result<(), Failure> {
        self.run_with(&self.session()?, request, moves.options(topics))
    }

    pub(super) fn run_with(
        &self,
        session: &Session,
        request: Request,
        options: Options,
    ) -> Result<(), Failure> {
        if self.live {
            return self.change.run_with(session, request, options);
        }
        if let Some(flag) = self.change.flag_of_live_moves() {
            return Err(Failure::Usage(format!("{flag} applies to a live move; add --live")));
        }
        self.change.flags.run_with(
            session,
            request,
            Options { begin: self.change.interruption.begin.get(), ..options },
        )
    }
}

impl AlwaysLiveFlags {
    pub(super) fn run_with(
        &self,
        session: &Session,
        request: Request,
        mut options: Options,
    ) -> Result<(), Failure> {
        options.live = Some(self.interruption.live(&self.flags, self.watch));
        options.begin = self.interruption.begin.get();
        self.flags.run_with(session, request, options)
    }

    /// Returns the first flag that the user has given and that means nothing without `--live`.
    fn flag_of_live_moves(&self) -> Option<&'static str> {
        let flags = [
            ("--watch", self.watch.is_some()),
            ("--wait-for-members", self.interruption.wait_for_members.is_some()),
            ("--assume-dead", self.interruption.assume_dead),
        ];
        flags.into_iter().find(|(_, is_given)| *is_given).map(|(flag, _)| flag)
    }
}

pub(crate) fn duration(text: &str) -> Result<Duration, &'static str> {
    // A plain number can be far larger than any duration with a unit, and would overflow a deadline.
    const LONGEST: Duration = Duration::from_millis(i64::MAX.unsigned_abs());
    let wait = parse_wait(text).filter(|wait| *wait <= LONGEST);
    wait.ok_or("expected a number of seconds, or a duration such as 30s or 10m")
}
