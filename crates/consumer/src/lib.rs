//! Consumers of Kafka that commit the right offset.
