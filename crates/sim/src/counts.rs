//! What happened in a run, so that a test notices when the simulation stops playing something.

/// How often something happened that the seeds together must not miss.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Batches that were sent again and then acknowledged.
    pub batches_repeated: u64,
    /// Commits of members that were accepted.
    pub member_commits: u64,
    /// Commits under a former generation that were refused.
    pub fenced_commits: u64,
    /// Commits for a partition of another consumer that a server without the guard stored.
    pub foreign_commits_stored: u64,
    /// Commits that the guard refused.
    pub foreign_commits_refused: u64,
    /// Members of a stable group that were found alive after a start.
    pub members_found: u64,
    /// Topics deleted.
    pub topics_deleted: u64,
    /// Batches that recovery took from the journal.
    pub batches_restored: u64,
    /// Starts that found a torn tail.
    pub torn_tails: u64,
    /// Batches that were refused because storage failed.
    pub storage_refusals: u64,
    /// How often the wall clock was set.
    pub clock_jumps: u64,
    /// Transactions whose commit was acknowledged.
    pub transactions_committed: u64,
    /// Transactions whose abort was acknowledged.
    pub transactions_aborted: u64,
    /// Transactional producers that lost their transactional id or their transaction.
    pub producers_fenced: u64,
    /// Offsets of committed transactions that OffsetFetch returned.
    pub transactional_offsets_seen: u64,
    /// Partitions that consumers of the migrating group were assigned.
    pub partitions_assigned: u64,
    /// How often a classic group with members became a consumer group.
    pub groups_upgraded: u64,
    /// How often a consumer group with members became a classic group.
    pub groups_downgraded: u64,
    /// Deletions of records that were acknowledged.
    pub deletions: u64,
    /// Changes of settings that were acknowledged.
    pub settings_changed: u64,
    /// How often a server took over from another one that still ran.
    pub takeovers: u64,
    /// Requests that a server refused because another one had taken over.
    pub replaced_refusals: u64,
    /// Answers that a server gave for earlier requests after another one had taken over.
    pub replaced_answers: u64,
    /// How often a store far away was down for a while.
    pub outages: u64,
    /// How often it went back in time.
    pub steps_back: u64,
    /// Lost objects for which a server refused it.
    pub refused_losses: u64,
    /// Takeovers by a server with copies.
    pub warm_takeovers: u64,
    /// Servers that died during their takeover.
    pub contenders_died: u64,
    /// Takeovers by a server whose wall clock differs from that of the owner before it.
    pub takeovers_with_other_clock: u64,
    /// Pauses of a cluster after which its wall clocks counted as steady.
    pub long_pauses: u64,
    /// Deletions of offsets that a check found in the history.
    pub deletions_recorded: u64,
}

impl Counts {
    fn all(&mut self) -> [&mut u64; 31] {
        [
            &mut self.batches_repeated,
            &mut self.member_commits,
            &mut self.fenced_commits,
            &mut self.foreign_commits_stored,
            &mut self.foreign_commits_refused,
            &mut self.members_found,
            &mut self.topics_deleted,
            &mut self.batches_restored,
            &mut self.torn_tails,
            &mut self.storage_refusals,
            &mut self.clock_jumps,
            &mut self.transactions_committed,
            &mut self.transactions_aborted,
            &mut self.producers_fenced,
            &mut self.transactional_offsets_seen,
            &mut self.partitions_assigned,
            &mut self.groups_upgraded,
            &mut self.groups_downgraded,
            &mut self.deletions,
            &mut self.settings_changed,
            &mut self.takeovers,
            &mut self.replaced_refusals,
            &mut self.replaced_answers,
            &mut self.outages,
            &mut self.steps_back,
            &mut self.refused_losses,
            &mut self.warm_takeovers,
            &mut self.contenders_died,
            &mut self.takeovers_with_other_clock,
            &mut self.long_pauses,
            &mut self.deletions_recorded,
        ]
    }

    /// Adds the counts of another run.
    pub fn add(&mut self, other: &Self) {
        let mut other = *other;
        for (sum, more) in self.all().into_iter().zip(other.all()) {
            *sum += *more;
        }
    }

    /// Whether all of them happened.
    #[must_use]
    pub fn all_happened(&self) -> bool {
        let mut copy = *self;
        copy.all().into_iter().all(|count| *count > 0)
    }
}
