"""The servers and clients of systems other than Kafka, and the conformance suite for their adapters."""
