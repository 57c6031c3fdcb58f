//! The plans that wait for a click. A click on a plan that is no longer here leads to a new plan.
//!
//! The web UI commits exactly the offsets that the plan shows. For example, if `latest` was offset 100 in the
//! plan, the group goes to 100, even if more records have arrived since.
//!
//! The target `file:` is refused, so that visitors cannot read files on the machine of the web UI.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use milepost_ops::Code;

use crate::people::{is_same_secret, new_secret};
use crate::query::Query;
use crate::{Apply, Problem, lock};

/// How long a plan waits.
const LIFETIME: Duration = Duration::from_secs(600);
/// The most plans in all. Each keeps its connections open.
const PLANS_MAX: usize = 128;
const PLANS_PER_PERSON_MAX: usize = 8;

/// A plan that a person can apply.
pub(crate) struct Plan {
    /// The query of the plan's view, which names the reader and the change.
    pub(crate) query: Query,
    /// The code of each warning whose box the person must tick.
    pub(crate) consents: Vec<Code>,
    pub(crate) apply: Apply,
}

struct Waiting {
    id: String,
    /// The person who made the plan. It is `None` on a page without logins, where the id alone tells people
    /// apart.
    user: Option<String>,
    made: Instant,
    plan: Plan,
}

/// The waiting plans, the oldest first.
#[derive(Default)]
pub(crate) struct Plans(Mutex<Vec<Waiting>>);

impl Plans {
    /// Keeps a plan, and returns its secret id. A person with too many plans loses their own oldest one, and
    /// a page with too many loses its oldest.
    pub(crate) fn keep(&self, user: Option<&str>, plan: Plan) -> Result<String, Problem> {
        self.expire();
        let id = new_secret()?;
        let mut plans = lock(&self.0);

        // On a page without logins, any plan may be another person's.
        let is_own = |waiting: &Waiting| user.is_some() && waiting.user.as_deref() == user;
        let own_indexes: Vec<usize> = (0..plans.len()).filter(|index| is_own(&plans[*index])).collect();
        if own_indexes.len() >= PLANS_PER_PERSON_MAX {
            plans.remove(own_indexes[0]);
        } else if plans.len() >= PLANS_MAX {
            plans.remove(0);
        }

        plans.push(Waiting { id: id.clone(), user: user.map(str::to_owned), made: Instant::now(), plan });
        Ok(id)
    }

    /// Removes a plan and returns it. Each plan can be taken once, and only by the person who made it.
    pub(crate) fn take(&self, user: Option<&str>, id: &str) -> Option<Plan> {
        self.expire();
        let mut plans = lock(&self.0);
        let index = plans
            .iter()
            .position(|waiting| waiting.user.as_deref() == user && is_same_secret(&waiting.id, id))?;
        Some(plans.remove(index).plan)
    }

    /// Drops the plans that are too old, which closes their connections.
    pub(crate) fn expire(&self) {
        lock(&self.0).retain(|waiting| waiting.made.elapsed() < LIFETIME);
    }
}
