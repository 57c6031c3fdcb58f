//! A program that uses what 0.1.4 added to the public API of the crate `milepost-testing`. It must compile and pass unchanged.

use milepost_testing::{Mistake, Scenario};

#[test]
fn new_mistakes_and_scenarios_keep_their_names() {
    assert_eq!([Mistake::DropsKeptRecords, Mistake::ExpectsNoGaps].map(Mistake::number), [13u8, 14]);

    for (name, scenario) in [("second-member", Scenario::SecondMember), ("gaps", Scenario::Gaps)] {
        assert_eq!(name.parse::<Scenario>().unwrap(), scenario);
        assert_eq!(scenario.to_string(), name);
    }
}
