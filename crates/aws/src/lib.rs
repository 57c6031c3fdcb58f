//! Finds AWS credentials and signs requests, with the crates of AWS.
