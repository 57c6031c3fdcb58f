//! The integration tests of this crate. They are one program, which links once.
