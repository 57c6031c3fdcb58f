CREATE TABLE IF NOT EXISTS milepost_offsets (
    group_id     TEXT NOT NULL,
    topic        TEXT NOT NULL,
    partition_id BIGINT NOT NULL,
    next_offset  BIGINT CHECK (next_offset >= 0),
    claim        BIGINT NOT NULL DEFAULT 0,
    PRIMARY KEY (group_id, topic, partition_id)
);
CREATE TABLE IF NOT EXISTS milepost_last_records (
    group_id      TEXT NOT NULL,
    topic         TEXT NOT NULL,
    partition_id  BIGINT NOT NULL,
    next_offset   BIGINT NOT NULL,
    record_offset BIGINT NOT NULL,
    checksum      BIGINT NOT NULL,
    PRIMARY KEY (group_id, topic, partition_id)
);
INSERT INTO milepost_offsets VALUES ('billing', 'orders', 0, 10, 1);
INSERT INTO milepost_last_records VALUES ('billing', 'orders', 0, 10, 9, 370833309);
