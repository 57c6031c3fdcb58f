//! The SQL. Each statement is a single round trip and leaves no state in the session, so a pooler may be in
//! between.

use std::sync::Arc;

use milepost_positions::{Address, Cause, Problem};
use milepost_postgres::{OpenError, PostgresAccess};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::hosts;
use super::link::{Session, Turn};
use super::slots::{Look, Publication, Server, Statistics, Tables};
use super::transactions::OpenTransaction;
use super::{ALIAS, Lsn};
use crate::Context;
use crate::retry::{Attempt, Retries};

/// The first version with today's names for the functions about the WAL.
const VERSION_MIN: u32 = 100_000;

const VERSION: &str = "select current_setting('server_version_num')";

/// As JSON, a row has exactly the columns of the server's version. The server limits the rows by
/// `max_replication_slots`.
const SLOTS: &str = "select coalesce(jsonb_agg(to_jsonb(s) || jsonb_build_object(
    'application_name', nullif(a.application_name, ''),
    'client_addr', a.client_addr,
    'xmin_age', case when s.xmin is not null then age(s.xmin) end,
    'catalog_xmin_age', case when s.catalog_xmin is not null then age(s.catalog_xmin) end,
    'inactive_ms', (1000 * extract(epoch from now() - (to_jsonb(s) ->> 'inactive_since')::timestamptz))::bigint
  ) order by s.database, s.slot_name), '[]')::text
  from pg_replication_slots s left join pg_stat_activity a on a.pid = s.active_pid";

/// A sender of the WAL without a database serves a standby, a backup or an archive. Only a standby replays
/// what it gets. A role without `pg_monitor` sees only the names of the clients.
const SERVER: &str = "select jsonb_build_object(
  'version', current_setting('server_version_num')::int,
  'is_standby', pg_is_in_recovery(),
  'standbys', (select count(*) from pg_stat_replication r join pg_stat_activity a using (pid)
    where a.datid is null and case when r.state is not null then r.replay_lsn is not null
      else r.application_name !~ 'backup|receive_?wal' end),
  'has_patroni', exists (select from pg_stat_activity where application_name like 'Patroni%'),
  'synchronized_standby_slots', current_setting('synchronized_standby_slots', true),
  'settings', (select jsonb_object_agg(name, setting::bigint) from pg_settings
    where name in ('max_replication_slots', 'max_slot_wal_keep_size', 'idle_replication_slot_timeout')))::text";

/// Only a transaction that has written has an id, and only such a one holds slots back, in any database.
/// A role without `pg_monitor` does not see when the transaction of another role began.
const OLDEST_TRANSACTION: &str = "select coalesce((select jsonb_build_object('pid', pid, 'gid', gid, 'database', database,
    'xid_age', age(xid), 'open_ms', (1000 * extract(epoch from now() - began))::bigint)
  from (select null::int as pid, gid, database, transaction as xid, prepared as began from pg_prepared_xacts
    union all select pid, null, datname, backend_xid, xact_start from pg_stat_activity where backend_xid is not null) t
  order by age(xid) desc limit 1), 'null')::text";

/// The first version with both views of [`STATISTICS`].
const STATISTICS_SINCE: u32 = 150_000;
const STATISTICS: &str = "select jsonb_build_object(
  'decoded', (select coalesce(jsonb_object_agg(slot_name, total_txns), '{}') from pg_stat_replication_slots),
  'subscriptions', (select coalesce(jsonb_agg(jsonb_build_object(
      'name', s.subname, 'database', d.datname, 'errors', e.apply_error_count + e.sync_error_count,
      'is_enabled', s.subenabled, 'disables_on_error', s.subdisableonerr, 'slot', s.subslotname,
      'is_copy_failing', e.sync_error_count > 0
        and exists (select from pg_subscription_rel r where r.srsubid = s.oid and r.srsubstate not in ('r', 's')),
      'tables_waiting', (select count(*) from pg_subscription_rel r where r.srsubid = s.oid and r.srsubstate not in ('r', 's')
        and not exists (select from pg_stat_subscription w where w.subid = s.oid and w.relid is not null)),
      'uncopied_tables', array(select r.srrelid::regclass::text from pg_subscription_rel r
        where r.srsubid = s.oid and r.srsubstate not in ('r', 's') order by r.srsubstate = 'i', 1 limit 3),
      'publications', s.subpublications, 'two_phase_state', s.subtwophasestate,
      'received_lsn', (select max(w.received_lsn) from pg_stat_subscription w where w.subid = s.oid and w.relid is null),
      'blocking_pid', (select min(b) from pg_stat_subscription w, unnest(pg_blocking_pids(w.pid)) b
        where w.subid = s.oid and not exists (select from pg_stat_subscription o where o.subid = s.oid and o.pid = b)),
      'blocked_since', (select min(l.waitstart) from pg_stat_subscription w join pg_locks l using (pid) where w.subid = s.oid),
      'has_worker', exists (select from pg_stat_subscription w where w.subid = s.oid and w.pid is not null))), '[]')
    from pg_subscription s join pg_stat_subscription_stats e on e.subid = s.oid join pg_database d on d.oid = s.subdbid))::text";

const SUBSCRIBING_DATABASES: &str = "select coalesce(jsonb_agg(distinct d.datname), '[]')::text
  from pg_subscription s join pg_database d on d.oid = s.subdbid";

const MAY_READ_ORIGINS: &str = "select (has_table_privilege('pg_replication_origin_status', 'select')
  and has_function_privilege('pg_show_replication_origin_status()', 'execute'))::text";
const ORIGINS: &str =
    "select coalesce(jsonb_agg(jsonb_build_array(d.datname, s.subname, o.remote_lsn)), '[]')::text
  from pg_subscription s join pg_database d on d.oid = s.subdbid
  join pg_replication_origin_status o on o.external_id = 'pg_' || s.oid";

const MAY_READ_PUBLISHERS: &str =
    "select has_column_privilege('pg_subscription', 'subconninfo', 'select')::text";
/// Extracts the host and the port from the connection string of each subscription, which is a URI or a list
/// of keywords. The password never leaves the server.
const PUBLISHERS: &str = r"select coalesce(jsonb_agg(jsonb_build_array(d.datname, s.subname,
    coalesce(substring(c.rest from '^postgres(?:ql)?://(?:[^/]*@)?(\[[^]]*\]|[^:/?@]+)'),
      substring(c.rest from '(?:^|\s)host\s*=\s*''?([^\s'']+)')),
    coalesce(substring(c.rest from '^postgres(?:ql)?://(?:[^/]*@)?(?:\[[^]]*\]|[^:/?@]+):([^/?]+)'),
      substring(c.rest from '(?:^|[\s?&])port\s*=\s*''?([^\s''&]+)')))), '[]')::text
  from pg_subscription s join pg_database d on d.oid = s.subdbid,
    regexp_replace(s.subconninfo, '(^|\s)\w*password\s*=\s*(''([^''\\]|\\.)*''|(\\.|\S)+)', '', 'g') c(rest)";

/// The most publications of a database whose missing tables are listed.
const PUBLICATIONS_MAX: usize = 100;
/// Lists the tables that each publication lacks, for at most `$1` publications and `$2` tables of each.
/// A partition is published by itself, or with one of its ancestors. The statement also lists at most `$2`
/// partitions, each with the highest of these tables that the publication has.
const PUBLICATIONS: &str = "select coalesce(jsonb_agg(jsonb_build_object('name', p.pubname, 'database', current_database(),
    'unpublished', array(select n.nspname || '.' || c.relname from pg_class c join pg_namespace n on n.oid = c.relnamespace
      where c.relkind = 'r' and c.relpersistence = 'p' and n.nspname !~ '^(pg_|information_schema$)'
        and c.oid not in (with recursive published(id) as (
            select k.oid from pg_publication_tables t join pg_namespace s on s.nspname = t.schemaname
              join pg_class k on k.relnamespace = s.oid and k.relname = t.tablename where t.pubname = p.pubname
            union select k.oid from published join pg_inherits i on i.inhparent = published.id
              join pg_class k on k.oid = i.inhrelid where k.relispartition)
          select id from published)
      order by 1 limit $2::int),
    'partitions', array(with recursive lineage(leaf, id, height) as (
        select oid, oid, 0 from pg_class where relkind = 'r' and relpersistence = 'p' and relispartition
        union all select leaf, inhparent, height + 1 from lineage join pg_inherits on inhrelid = id)
      select jsonb_build_object('lineage', array_agg(name order by height),
        'sent_as', (array_agg(name order by height desc) filter (where is_published))[1])
      from (select leaf, height, n.nspname || '.' || c.relname as name,
          (n.nspname, c.relname) in (select schemaname, tablename from pg_publication_tables t where t.pubname = p.pubname) as is_published
        from lineage join pg_class c on c.oid = id join pg_namespace n on n.oid = c.relnamespace) named
      group by leaf order by leaf limit $2::int))), '[]')::text
  from (select pubname from pg_publication order by 1 limit $1::int) p";

/// The published or the subscribed tables of a database are compared only if they are fewer than this.
pub(super) const TABLES_MAX: usize = 20_000;
/// Lists at most `$1` published tables of the database, and as many existing and subscribed ones.
const TABLES: &str = "select jsonb_build_object(
  'published', array(select jsonb_build_object('publication', t.pubname, 'name', t.schemaname || '.' || t.tablename,
      'ancestors', array(with recursive ancestors(id) as (
          select inhparent from pg_inherits where inhrelid = c.oid and c.relispartition
          union select inhparent from ancestors join pg_inherits on inhrelid = id)
        select (select s.nspname || '.' || k.relname from pg_class k join pg_namespace s on s.oid = k.relnamespace
          where k.oid = id) from ancestors))
    from pg_publication_tables t join pg_namespace n on n.nspname = t.schemaname
      join pg_class c on c.relnamespace = n.oid and c.relname = t.tablename limit $1::int),
  'publications', array(select pubname from pg_publication limit $1::int),
  'parents', (select coalesce(jsonb_object_agg(name, parent), '{}') from (
    select n.nspname || '.' || c.relname as name, s.nspname || '.' || k.relname as parent
    from pg_class c join pg_namespace n on n.oid = c.relnamespace
      left join pg_inherits i on i.inhrelid = c.oid and c.relispartition
      left join pg_class k on k.oid = i.inhparent left join pg_namespace s on s.oid = k.relnamespace
    where c.relkind in ('r', 'p') and n.nspname !~ '^(pg_|information_schema$)' limit $1::int) t),
  'subscribed', array(select jsonb_build_object('subscription', s.subname, 'name', n.nspname || '.' || c.relname,
      'is_ready', r.srsubstate = 'r', 'copied_at', r.srsublsn)
    from pg_subscription_rel r join pg_subscription s on s.oid = r.srsubid join pg_class c on c.oid = r.srrelid
      join pg_namespace n on n.oid = c.relnamespace limit $1::int))::text";

/// A primary and a standby have separate statements, because PostgreSQL checks the rights to all functions in
/// a statement, also to those that it does not call.
const END_OF_PRIMARY: &str = "select to_json(pg_current_wal_flush_lsn())::text";
const END_OF_STANDBY: &str = "select coalesce(to_json(pg_last_wal_replay_lsn()), 'null')::text";

const IDENTIFIER: &str = "select system_identifier::text from pg_control_system()";
const ADVANCE: &str = "select end_lsn::text from pg_replication_slot_advance($1::name, $2::pg_lsn)";
const COPY: &str =
    "select to_json(lsn)::text from pg_copy_logical_replication_slot($1::name, $2::name, false)";
const COPY_WITH_PLUGIN: &str =
    "select to_json(lsn)::text from pg_copy_logical_replication_slot($1::name, $2::name, false, $3::name)";
const DROP: &str = "select pg_drop_replication_slot($1::name)::text";

/// Returns the first `$3` changes of the slot `$1`, and the commits of their transactions.
///
/// The statement decodes a temporary copy, because a slot has one reader at a time, and its own plugin may
/// write binary. After an error, the server drops the copy itself. The limit of the decoding function is
/// `3 * $3`, because it also counts BEGIN and COMMIT.
const PEEK: &str = "with copied as materialized (
    select slot_name from pg_copy_logical_replication_slot($1::name, ($2 || pg_backend_pid())::name, true, 'test_decoding')),
  decoded as (
    select c.*, c.data like 'COMMIT %' as is_commit
    from copied, pg_logical_slot_peek_changes(slot_name, null, 3 * $3::int, 'skip-empty-xacts', '1') with ordinality c
    where c.data not like 'BEGIN %'),
  changes as (select * from decoded where not is_commit order by ordinality limit $3::int),
  shown as materialized (
    select coalesce(json_agg(json_build_object('lsn', lsn, 'xid', xid::text, 'data', data) order by ordinality), '[]')::text as answer
    from (table changes union all select * from decoded where is_commit and xid in (select xid from changes)) c)
  select answer || pg_drop_replication_slot(slot_name)::text from shown, copied";
/// Counts what commits before the LSN `$3`, on a temporary copy like [`PEEK`]. It stops after the transaction
/// with change number `$4`.
const COUNT: &str = "with copied as materialized (
    select slot_name from pg_copy_logical_replication_slot($1::name, ($2 || pg_backend_pid())::name, true, 'test_decoding')),
  counted as materialized (
    select json_build_object('transactions', count(*) filter (where data like 'COMMIT %'),
      'messages', count(*) filter (where data like 'message: %'),
      'truncations', count(*) filter (where data ~ '^table [^:]*: TRUNCATE:'),
      'rows', count(*) filter (where data like 'table %' and data !~ '^table [^:]*: TRUNCATE:'), 'is_cut', count(*) >= $4::int,
      'last_commit', max(lsn - '0/0') filter (where data like 'COMMIT %'))::text as answer
    from copied, pg_logical_slot_peek_changes(slot_name, $3::pg_lsn, $4::int, 'skip-empty-xacts', '1'))
  select answer || pg_drop_replication_slot(slot_name)::text from counted, copied";
/// The beginning of the name of the temporary copies that [`PEEK`] and [`COUNT`] make.
pub(super) const PEEK_PREFIX: &str = "milepost_peek_";

/// A row of `test_decoding` in the answer to [`PEEK`].
#[derive(Deserialize)]
pub(super) struct Change {
    pub(super) lsn: String,
    pub(super) xid: String,
    pub(super) data: String,
}

/// The answer to [`COUNT`].
#[derive(Deserialize)]
pub(super) struct Counts {
    pub(super) transactions: usize,
    pub(super) rows: usize,
    pub(super) truncations: usize,
    /// The messages of `pg_logical_emit_message`, which an outbox uses in place of rows.
    pub(super) messages: usize,
    /// Whether the count has stopped at its limit of changes.
    pub(super) is_cut: bool,
    /// The end of the last COMMIT.
    pub(super) last_commit: Option<u64>,
}

/// The database of an address. A copy of a slot belongs to the database of the connection, so the connection
/// must go to the slot's own.
pub(super) struct Database {
    access: PostgresAccess,
    /// The connection, which all adapters of the command for this database share.
    session: Arc<Session>,
    /// The name and the port by which the last statement has reached the server.
    host: (String, u16),
    retries: Retries,
    /// Whether the last statement has lost its connection.
    has_lost_connection: bool,
    /// Whether the last statement has made its connection.
    has_connected: bool,
}

impl Database {
    /// Checks the address and the settings. The first statement connects.
    pub(super) fn new(address: &Address, context: &Context) -> Result<Self, Problem> {
        // libpq's form of an address has neither the slot nor the alias.
        let mut url = address.with_path(address.part(0));
        url.options.remove(ALIAS);

        // The profile's settings fill in only what the address leaves open.
        for (name, value) in &context.settings {
            if name == "user" && address.user.is_some() {
                continue;
            }
            url.options.entry(name.clone()).or_insert_with(|| value.clone());
        }

        let access = PostgresAccess::new(&url.to_string(), &context.variables, context.timeout);
        let access = access.map_err(|error| match error {
            OpenError::Setting { name, why } => Problem::invalid(format!("invalid setting {name}: {why}")),
            OpenError::Address(why) => Problem::invalid(format!("invalid address: {why}")),
            other => Problem::invalid(other.to_string()),
        })?;
        Ok(Self {
            access,
            session: context.connections.share(format!("{url} {:?}", context.timeout), Session::default),
            host: (String::new(), 0),
            retries: Retries::new(context),
            has_lost_connection: false,
            has_connected: false,
        })
    }

    /// Reads the slots and the state of the server. It tries again if the connection breaks, but not if
    /// connecting fails.
    pub(super) fn look(&mut self) -> Result<Look, Problem> {
        self.retries.clone().run(|| {
            let look = self.look_once();
            Attempt::again_if(look.is_err() && self.has_lost_connection, look)
        })
    }

    fn look_once(&mut self) -> Result<Look, Problem> {
        // Between two looks, the server may have ended the connection. The first statement is then repeated
        // on a new one.
        let mut version = self.read_catalog::<u32>(VERSION);
        if self.has_lost_connection && !self.has_connected {
            version = self.read_catalog(VERSION);
        }
        let version = version?;
        if version < VERSION_MIN {
            let major = version / 10_000;
            let minor = version / 100 % 100;
            return Err(Problem::other(format!(
                "the server is PostgreSQL {major}.{minor}; milepost needs 10 or later"
            )));
        }

        let slots = self.read_catalog(SLOTS)?;
        let mut server: Server = self.read_catalog(SERVER)?;

        // The end is read after the slots, so that no reader seems to be beyond it.
        let end_query = if server.is_standby { END_OF_STANDBY } else { END_OF_PRIMARY };
        let mut end_refusal = None;
        match fail_if_unreachable(self.read_catalog(end_query))? {
            Ok(end) => server.end = end,
            Err(refusal) => end_refusal = Some(refusal),
        }

        let host = self.host.clone();
        let identifier = fail_if_unreachable(self.query_text(Turn::Shared, IDENTIFIER, &[]))?;
        Ok(Look { host, server, slots, identifier, end_refusal, replication_refusal: None })
    }

    /// Reads the counters of slots and subscriptions, and the subscriptions' own positions if the role may
    /// see them.
    pub(super) fn statistics(&mut self, server: &Server) -> Result<Statistics, Problem> {
        if server.version < STATISTICS_SINCE {
            return Ok(Statistics::default());
        }
        let mut statistics: Statistics = self.read_catalog(STATISTICS)?;
        if statistics.subscriptions.is_empty() || !self.read_catalog::<bool>(MAY_READ_ORIGINS)? {
            return Ok(statistics);
        }

        let origins: Vec<(String, String, Option<Lsn>)> = self.read_catalog(ORIGINS)?;
        for subscription in &mut statistics.subscriptions {
            let row = origins
                .iter()
                .find(|(database, name, _)| *database == subscription.database && *name == subscription.name);
            // A subscription that has never run has no row, and asks for all changes.
            subscription.origin = row.map_or(Some(Lsn(0)), |(_, _, origin)| *origin);
        }
        self.add_publishers(&mut statistics)?;
        Ok(statistics)
    }

    /// Tells each subscription the host and the port that it connects to, if the role may see them.
    fn add_publishers(&mut self, statistics: &mut Statistics) -> Result<(), Problem> {
        if !self.read_catalog::<bool>(MAY_READ_PUBLISHERS)? {
            return Ok(());
        }

        let rows: Vec<(String, String, Option<String>, Option<String>)> = self.read_catalog(PUBLISHERS)?;
        for subscription in &mut statistics.subscriptions {
            let row = rows.iter().find(|(database, name, ..)| {
                *database == subscription.database && *name == subscription.name
            });
            if let Some((_, _, Some(host), port)) = row {
                subscription.publisher = hosts::host_and_port(host, port.as_deref());
            }
        }
        Ok(())
    }

    pub(super) fn oldest_transaction(&mut self) -> Result<Option<OpenTransaction>, Problem> {
        self.read_catalog(OLDEST_TRANSACTION)
    }

    /// Adds a problem to `unseen` if the answer has reached a limit.
    #[cfg_attr(not(feature = "connect"), allow(dead_code, reason = "only Connect reads them"))]
    pub(super) fn publications(&mut self, unseen: &mut Vec<Problem>) -> Result<Vec<Publication>, Problem> {
        let publications: Vec<Publication> =
            self.query_json(PUBLICATIONS, &[&PUBLICATIONS_MAX.to_string(), &TABLES_MAX.to_string()])?;
        let has_long_list = publications
            .iter()
            .any(|publication| publication.unpublished.len().max(publication.partitions.len()) >= TABLES_MAX);
        if publications.len() >= PUBLICATIONS_MAX || has_long_list {
            unseen.push(Problem::cut_short(format!(
                "the unpublished tables beyond the first {PUBLICATIONS_MAX} publications, or the first {TABLES_MAX} tables of one"
            )));
        }
        Ok(publications)
    }

    /// Returns the databases whose subscriptions [`Self::statistics`] leaves out, because the server is too
    /// old.
    pub(super) fn unchecked_subscribers(&mut self, server: &Server) -> Result<Vec<String>, Problem> {
        if server.version >= STATISTICS_SINCE {
            return Ok(Vec::new());
        }
        self.read_catalog(SUBSCRIBING_DATABASES)
    }

    pub(super) fn tables(&mut self) -> Result<Tables, Problem> {
        let tables: Tables = self.query_json(TABLES, &[&TABLES_MAX.to_string()])?;
        if tables.published.len().max(tables.subscribed.len()) >= TABLES_MAX {
            return Err(Problem::cut_short(format!("there are {TABLES_MAX} or more")));
        }
        Ok(tables)
    }

    pub(super) fn count(&mut self, slot: &str, before: Lsn, changes_max: u32) -> Result<Counts, Problem> {
        self.query_json(COUNT, &[slot, PEEK_PREFIX, &before.to_string(), &changes_max.to_string()])
            .map_err(with_needed_right)
    }

    pub(super) fn peek(&mut self, slot: &str, count: u32) -> Result<Vec<Change>, Problem> {
        self.query_json(PEEK, &[slot, PEEK_PREFIX, &count.to_string()]).map_err(with_needed_right)
    }

    pub(super) fn advance(&mut self, slot: &str, to: Lsn) -> Result<(), Problem> {
        self.query_text(Turn::Alone, ADVANCE, &[slot, &to.to_string()]).map(drop).map_err(with_needed_right)
    }

    /// Copies a slot, with another plugin if one is given. Returns the position of the copy.
    pub(super) fn copy_slot(&mut self, slot: &str, name: &str, plugin: Option<&str>) -> Result<Lsn, Problem> {
        let position = match plugin {
            Some(plugin) => self.query_json(COPY_WITH_PLUGIN, &[slot, name, plugin]),
            None => self.query_json(COPY, &[slot, name]),
        };
        position.map_err(with_needed_right)
    }

    pub(super) fn drop_slot(&mut self, slot: &str) -> Result<(), Problem> {
        self.query_text(Turn::Alone, DROP, &[slot]).map(drop).map_err(with_needed_right)
    }

    /// Sends a command of the replication protocol, on a connection of its own.
    pub(super) fn send_replication_command(&self, command: &str) -> Result<(), Problem> {
        self.session.send_replication_command(&self.access, command)
    }

    /// Runs a short statement that only reads, and may share its round trip with those of other adapters.
    fn read_catalog<T: DeserializeOwned>(&mut self, sql: &str) -> Result<T, Problem> {
        parse_json(&self.query_text(Turn::Shared, sql, &[])?)
    }

    fn query_json<T: DeserializeOwned>(&mut self, sql: &str, values: &[&str]) -> Result<T, Problem> {
        parse_json(&self.query_text(Turn::Alone, sql, values)?)
    }

    /// Runs a statement, and returns the only value of its only row.
    fn query_text(&mut self, turn: Turn, sql: &str, values: &[&str]) -> Result<String, Problem> {
        self.has_lost_connection = false;
        let sent = self.session.query(&self.access, turn, sql, values)?;
        self.host = sent.host;
        self.has_connected = sent.has_connected;
        self.has_lost_connection =
            sent.answer.as_ref().is_err_and(|problem| problem.cause == Cause::Unreachable);
        sent.answer
    }
}

fn parse_json<T: DeserializeOwned>(text: &str) -> Result<T, Problem> {
    serde_json::from_str(text)
        .map_err(|error| Problem::other(format!("the server's answer is not that of PostgreSQL: {error}")))
}

/// Separates a lost connection (the outer error), which ends a look, from a refusal (the inner one), which
/// leaves one fact unknown.
fn fail_if_unreachable<T>(answer: Result<T, Problem>) -> Result<Result<T, Problem>, Problem> {
    match answer {
        Err(problem) if problem.cause == Cause::Unreachable => Err(problem),
        answer => Ok(answer),
    }
}

/// Adds to a denial the right that all functions on slots need.
fn with_needed_right(problem: Problem) -> Problem {
    match problem.cause {
        Cause::Denied => Problem::denied(format!("{problem}; use a role with the attribute REPLICATION")),
        _ => problem,
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::net::TcpListener;

    use super::*;

    /// Two connections end at their first statement. The third is refused, which ends the attempts.
    #[test]
    fn a_look_is_repeated_after_a_lost_connection() {
        const READY: &[u8] = b"R\0\0\0\x08\0\0\0\0Z\0\0\0\x05I";
        const REFUSED: &[u8] = b"E\0\0\0\x17SFATAL\0C28P01\0Mno\0\0";
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = format!("postgres://u@{}/d?sslmode=disable", listener.local_addr().unwrap());
        std::thread::spawn(move || {
            for (answer, mut socket) in [READY, READY, REFUSED].into_iter().zip(listener.incoming().flatten())
            {
                let mut length = [0; 4];
                socket.read_exact(&mut length).unwrap();
                socket.read_exact(&mut vec![0; u32::from_be_bytes(length) as usize - 4]).unwrap();
                socket.write_all(answer).unwrap();
                socket.read_exact(&mut [0]).ok();
            }
        });
        let mut database = Database::new(&Address::parse(&address).unwrap(), &Context::default()).unwrap();
        let problem = database.look().err().unwrap();
        assert_eq!(problem.cause, Cause::Denied, "{problem}");
    }
}
