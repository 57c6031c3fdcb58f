//! Draws the story of a group: its `profile`, and three to eight `actions` that fit it.
//!
//! Each action brings the group into the state that it needs, or does nothing, and has random numbers of its
//! own. So any part of a story is a story too, which lets a failure shrink.

mod actions;
mod causes;
mod commands;
mod expiry;
mod growth;
mod healthy;
mod moves;
mod profile;
mod quiet;
mod waiting;

use std::fmt;
use std::rc::Rc;

use crate::case::{Case, Report};
use crate::setup::{pick, random_stream};
use crate::world::World;
pub(crate) use actions::ACTIONS;
use actions::{Action, Role};
pub(crate) use profile::Profile;

/// The groups with odd numbers have trouble.
pub(crate) const GROUPS_PER_SEED: usize = 24;
const ACTIONS_MIN: usize = 3;
const ACTIONS_MAX: usize = 8;
/// The time for the actions of one story. It has room for only one that outlasts the retention of offsets.
const STORY_MINUTES_MAX: i64 = 85;
const PROFILE_DRAWS_MAX: usize = 10_000;

#[derive(Clone, Copy)]
pub(crate) struct Step {
    pub(crate) action: &'static Action,
    /// Chooses the action's random numbers. It stays the same when other steps are left out.
    variant: usize,
}

#[derive(Clone)]
pub(crate) struct Story {
    pub(crate) number: usize,
    pub(crate) steps: Vec<Step>,
    profile: Profile,
}

impl Step {
    /// Reads a step such as `hang` or `hang:3`.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let (name, variant) = text.split_once(':').unwrap_or((text, "0"));
        let action = ACTIONS.iter().find(|action| action.name == name);
        let action = action.ok_or_else(|| format!("stories/actions.rs has no action {name:?}"))?;
        Ok(Self { action, variant: variant.parse().map_err(|_| format!("{text:?} must end in a number"))? })
    }
}

impl Story {
    /// Gives these steps to the group's first profile that fits them. Returns `None` if none does.
    pub(crate) fn with_steps(seed: u64, number: usize, steps: &[Step]) -> Option<Self> {
        let mut rng = random_stream(seed, &format!("profile {number}"));
        let mut profiles = (0..PROFILE_DRAWS_MAX).map(|_| Profile::draw(&mut rng, number % 2 == 1));
        let profile = profiles.find(|profile| steps.iter().all(|step| step.action.fits(profile)))?;
        Some(Self { number, steps: steps.to_vec(), profile })
    }

    pub(crate) fn draw(seed: u64, number: usize) -> Self {
        let mut story = Self::with_steps(seed, number, &[]).expect("every profile fits an empty story");
        let mut rng = random_stream(seed, &format!("actions {number}"));
        for variant in 0..rng.usize(ACTIONS_MIN..=ACTIONS_MAX) {
            let tickets = ACTIONS.iter().flat_map(|action| vec![action; story.weight_of_next(action)]);
            let action = pick(&mut rng, &tickets.collect::<Vec<_>>());
            story.steps.push(Step { action, variant });
            if action.role == Role::Ending {
                break;
            }
        }

        // Four in five groups have members, so about half of all get such a setting.
        let settings: Vec<_> = ACTIONS.iter().filter(|action| action.role == Role::Setting).collect();
        let action = pick(&mut rng, &settings);
        if action.fits(&story.profile) && rng.u8(..8) < 5 {
            story.steps.insert(0, Step { action, variant: 0 });
        }
        story
    }

    fn weight_of_next(&self, action: &Action) -> usize {
        let minutes: i64 = self.steps.iter().map(|step| step.action.minutes).sum();
        if !action.fits(&self.profile) || minutes + action.minutes > STORY_MINUTES_MAX {
            return 0;
        }
        let mut roles = self.steps.iter().map(|step| step.action.role);
        let follows_mishap = roles.rfind(|role| *role != Role::Routine) == Some(Role::Mishap);
        let is_possible = match action.role {
            Role::Routine | Role::Mishap => true,
            Role::Response => follows_mishap,
            Role::Chore | Role::Incident => !follows_mishap,
            Role::Setting => false,
            Role::Opening => self.steps.is_empty(),
            Role::Ending => self.steps.len() + 1 >= ACTIONS_MIN,
        };
        if is_possible { action.weight } else { 0 }
    }

    pub(crate) async fn play(&self, world: Rc<World>) -> Report {
        let seed = world.setup.seed;
        let mut case = Case::new(world, self.number, &self.profile);
        for Step { action, variant } in &self.steps {
            if !matches!(action.role, Role::Setting | Role::Opening) && case.app.listeners.is_empty() {
                case.launch(3..=8).await;
            }
            let stands_alone = !matches!(action.role, Role::Routine | Role::Mishap | Role::Response);
            if stands_alone {
                case.settle().await;
            }
            if case.has_harm() {
                break;
            }
            case.note(format!("== {}", action.name));
            case.rng = random_stream(seed, &format!("{} {} {variant}", self.number, action.name));
            (action.script)(&mut case).await;
            if matches!(action.role, Role::Mishap | Role::Response | Role::Incident) {
                case.plan_trace();
            }
            if stands_alone {
                case.settle().await;
            }
        }
        case.finish().await
    }
}

impl fmt::Display for Story {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let steps = self.steps.iter().map(|step| format!("{}:{}", step.action.name, step.variant));
        write!(f, "SIM_GROUP={} SIM_ACTIONS={}", self.number, steps.collect::<Vec<_>>().join(","))
    }
}
