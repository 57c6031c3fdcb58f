"""Real consumers that behave as the plan says. The value of a record is the minute in which it was written."""

import math
from collections import defaultdict, deque
from typing import Any

from confluent_kafka import Consumer, KafkaException, Message, TopicPartition
from kafka.consumer import KafkaConsumer
from kafka.coordinator.assignors.range import ConsumerProtocolAssignment, RangePartitionAssignor

from trials.on_call import plan
from trials.on_call.world import TICKS_PER_MINUTE, Partition, World

SETTINGS = {
    "auto.offset.reset": "earliest",
    "enable.auto.commit": False,
    "fetch.wait.max.ms": 10_000,
    "topic.metadata.refresh.interval.ms": 60_000,
}
CLASSIC_SETTINGS = {"session.timeout.ms": "120000", "heartbeat.interval.ms": "10000"}
SCALE_UP_MINUTES = 1
SCALE_DOWN_MINUTES = 5
CRASH_AFTER_MINUTES = 0.25
# Kubernetes doubles the wait before each restart, between these bounds.
FIRST_BACKOFF_MINUTES = 1 / 6
MAX_BACKOFF_MINUTES = 5


class Member:
    """A consumer of librdkafka, through all its restarts."""

    def __init__(self, world: World, group: str, reader: plan.Reader) -> None:
        self.world = world
        self.group = group
        self.reader = reader
        self.consumer: Consumer = None
        self.fetched: dict[Partition, deque[Message]] = defaultdict(deque)
        self.positions: dict[Partition, TopicPartition] = {}
        self.uncommitted_counts: dict[Partition, int] = defaultdict(int)
        self.rewinds = deque(reader.rewinds)
        self.timer_minute = plan.FIRST_MINUTE + reader.commit_minutes
        self.last_work_minute = -math.inf
        self.crash_minute = math.inf
        self.restart_minute = -math.inf
        self.backoff_minutes = FIRST_BACKOFF_MINUTES

    def run(self) -> None:
        for minute in self.world.ticks():
            try:
                self.step(minute)
            except KafkaException as error:
                # Requests fail during rebalances and restarts of brokers, and the next tick repeats them.
                self.world.log("clients", group=self.group, error=str(error))
                # After `assign()`, librdkafka never reads if its request for the committed offsets has failed.
                if self.reader.uses_assign and not self.fetched:
                    self.stop()
        self.stop()

    def step(self, minute: float) -> None:
        if minute >= self.crash_minute:
            self.crash_minute = math.inf
            self.restart_minute = minute + self.backoff_minutes
            self.backoff_minutes = min(2 * self.backoff_minutes, MAX_BACKOFF_MINUTES)
        if not self.is_wanted(minute):
            self.stop()
            return
        if self.consumer is None:
            self.start()
        if not self.reader.polls(minute):
            return

        if self.rewinds and minute >= self.rewinds[0]:
            self.rewind()
        self.fetch()
        if self.has_fatal_record():
            self.crash_minute = min(self.crash_minute, minute + CRASH_AFTER_MINUTES)
            return
        for partition in self.fetched:
            self.handle(partition, minute)
        self.commit_if_due(minute)

    def is_wanted(self, minute: float) -> bool:
        if self.reader.starts_at_lag is None:
            return self.reader.runs(minute) and minute >= self.restart_minute
        noticed = [written for written in self.world.unhandled(self.group) if written <= minute - SCALE_UP_MINUTES]
        return len(noticed) >= self.reader.starts_at_lag or minute < self.last_work_minute + SCALE_DOWN_MINUTES

    def start(self) -> None:
        settings = {**self.world.client_settings, **SETTINGS, "group.id": self.group, "client.id": self.group, **self.reader.settings}
        if "group.protocol" not in settings:
            settings.update(CLASSIC_SETTINGS)
        self.consumer = Consumer(settings)
        topics = self.reader.topics.split()
        if self.reader.uses_assign:
            self.consumer.assign([TopicPartition(topic, index) for topic in topics for index in range(plan.TOPICS[topic].partitions)])
        else:
            self.consumer.subscribe(topics, on_revoke=self.forget)
        self.world.log("clients", group=self.group, event="started")

    def stop(self) -> None:
        if self.consumer is None:
            return
        self.consumer.close()
        self.consumer = None
        self.world.log("clients", group=self.group, event="stopped")

    def forget(self, _: Consumer, revoked: list[TopicPartition]) -> None:
        for entry in revoked:
            partition = (entry.topic, entry.partition)
            self.fetched.pop(partition, None)
            self.positions.pop(partition, None)
            self.uncommitted_counts.pop(partition, None)

    def rewind(self) -> None:
        for partition, records in self.fetched.items():
            written = self.world.written[partition].copy()
            first = min(offset for offset, minute in written.items() if minute >= plan.INCIDENT_MINUTE)
            self.consumer.seek(TopicPartition(*partition, first))
            records.clear()
        self.rewinds.popleft()

    def fetch(self) -> None:
        while (record := self.consumer.poll(0)) is not None:
            if record.error():
                raise KafkaException(record.error())
            self.fetched[record.topic(), record.partition()].append(record)

    def has_fatal_record(self) -> bool:
        if self.reader.crashes_in_partition is None:
            return False
        records = self.fetched[self.reader.topics, self.reader.crashes_in_partition]
        return bool(records) and float(records[-1].value()) >= plan.INCIDENT_MINUTE

    def handle(self, partition: Partition, minute: float) -> None:
        records = self.fetched[partition]
        capacity = self.reader.speed(partition[1], minute) / TICKS_PER_MINUTE
        while records and capacity >= 1 and float(records[0].value()) + self.reader.delay_minutes <= minute:
            capacity -= 1
            record = records.popleft()
            position = record.offset() if self.reader.commits_last_handled else record.offset() + 1
            self.positions[partition] = TopicPartition(*partition, position, leader_epoch=record.leader_epoch())
            self.uncommitted_counts[partition] += 1
            self.world.handled[self.group][partition] = record.offset() + 1
            self.last_work_minute = minute

    def commit_if_due(self, minute: float) -> None:
        least_count = self.reader.commit_batch
        if minute >= self.timer_minute:
            self.timer_minute = minute + self.reader.commit_minutes
            least_count = 0 if self.reader.repeats_commits else 1
        due = [partition for partition, count in self.uncommitted_counts.items() if count >= least_count]
        if not due:
            return

        offsets = [self.positions[partition] for partition in due]
        self.consumer.commit(offsets=offsets, asynchronous=False)
        self.uncommitted_counts.update(dict.fromkeys(due, 0))
        if self.reader.deletes_committed:
            for deletion in self.world.admin.delete_records(offsets).values():
                deletion.result()


def read_with_faulty_assignor(world: World, group: str, reader: plan.Reader) -> None:
    """Runs a consumer of kafka-python, since librdkafka takes no assignor. A restart at the incident causes the rebalance."""

    class FaultyAssignor(RangePartitionAssignor):
        @classmethod
        def assign(cls, cluster: Any, members: list[Any]) -> dict[str, Any]:
            partitions = set(cluster.partitions_for_topic(reader.topics))
            if world.minute() >= plan.INCIDENT_MINUTE:
                partitions.discard(reader.left_out_partition)
            assignment = ConsumerProtocolAssignment(cls.version, [(reader.topics, sorted(partitions))], b"")
            return {member.member_id: assignment for member in members}

    for last_minute in (plan.INCIDENT_MINUTE, math.inf):
        consumer = KafkaConsumer(
            bootstrap_servers=world.bootstrap.split(","),
            group_id=group,
            auto_offset_reset="earliest",
            partition_assignment_strategy=[FaultyAssignor],
            fetch_max_wait_ms=5000,
        )
        consumer.partitions_for_topic(reader.topics)
        consumer.subscribe([reader.topics])
        while world.minute() < last_minute and not world.ended.is_set():
            for partition, records in consumer.poll(timeout_ms=5000).items():
                world.handled[group][partition] = records[-1].offset + 1
        consumer.close()


def start(world: World) -> None:
    for group, readers in plan.GROUPS.items():
        for reader in readers:
            if reader.left_out_partition is None:
                world.spawn(group, Member(world, group, reader).run)
            else:
                world.spawn(group, read_with_faulty_assignor, world, group, reader)
