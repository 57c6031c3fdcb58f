//! One model of the positions of readers in any system, with its plans and rules.
