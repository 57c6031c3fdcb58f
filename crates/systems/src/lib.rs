//! Adapters that read and move positions in systems other than Kafka.
