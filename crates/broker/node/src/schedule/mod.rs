//! How requests wait, and how work reaches other threads.
//!
//! | a request waits | in | woken by |
//! | --- | --- | --- |
//! | before its effect is complete, and holds its connection | `parked` | its turn, a job, a load, markers, a coordinator or a deadline |
//! | for durable records | `disk` | the high watermarks of its partitions |
//! | for replies | `coordinators` | its tickets |
//! | for new records | `fetches` | the partitions that it watches |
//!
//! No file here knows the node or a handler. `N` is what a continuation gets.

pub(crate) mod batch_checks;
pub(crate) mod budgets;
pub(crate) mod coordinators;
pub(crate) mod crowd;
pub(crate) mod disk;
pub(crate) mod fetches;
pub(crate) mod job;
pub(crate) mod parked;
pub(crate) mod patterns;
pub(crate) mod queues;
pub(crate) mod time_searches;
