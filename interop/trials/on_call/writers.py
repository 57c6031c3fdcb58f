"""The producers of the trial, and the administrators who change topics, offsets and brokers."""

import math
import time

from confluent_kafka import ConsumerGroupTopicPartitions, ElectionType, KafkaError, Message, Producer, TopicPartition
from confluent_kafka.admin import NewPartitions, NewTopic

from harness.patience import PATIENCE_SECONDS, wait_until
from harness.server import Kafka
from trials.on_call import plan
from trials.on_call.world import World

MINUTE_MS = 60_000
TRANSACTION_TIMEOUT_MS = 60 * MINUTE_MS
REPLICAS = 3
BROKER_AWAY_MINUTES = 1.25
BROKER_SETTLING_MINUTES = 0.5


def create_topics(world: World, names: list[str]) -> None:
    topics = []
    for name in names:
        topic = plan.TOPICS[name]
        settings = {}
        if topic.retention_minutes:
            settings = {"retention.ms": str(topic.retention_minutes * MINUTE_MS), "segment.ms": str(MINUTE_MS)}
        topics.append(NewTopic(name, topic.partitions, REPLICAS, config=settings))
    for creation in world.admin.create_topics(topics).values():
        creation.result()


def send(world: World, producer: Producer, topic: str, partition: int, minute: float, age_minutes: float = 0) -> None:
    def note(error: KafkaError | None, record: Message) -> None:
        if error:
            world.log("clients", topic=topic, error=str(error))
        else:
            world.written[topic, partition][record.offset()] = minute

    timestamp_ms = int(time.time() * 1000 - age_minutes * MINUTE_MS)
    producer.produce(topic, str(minute), partition=partition, timestamp=timestamp_ms, on_delivery=note)


def begin_transactions(world: World, transactional_id: str) -> Producer:
    producer = Producer({**world.client_settings, "transactional.id": transactional_id, "transaction.timeout.ms": TRANSACTION_TIMEOUT_MS})
    producer.init_transactions(PATIENCE_SECONDS)
    producer.begin_transaction()
    return producer


def write(world: World, producer: Producer, name: str, partition: int) -> None:
    topic = plan.TOPICS[name]
    previous_minute = world.minute()
    committed_minute = previous_minute
    for minute in world.ticks():
        if topic.transaction_minutes and minute >= committed_minute + topic.transaction_minutes:
            producer.commit_transaction(PATIENCE_SECONDS)
            producer.begin_transaction()
            committed_minute = minute

        if topic.is_written(minute):
            count = math.floor(minute * topic.per_minute) - math.floor(previous_minute * topic.per_minute)
            for _ in range(count):
                send(world, producer, name, partition, minute, -topic.clock_ahead_minutes)
        burst_count = sum(size for due, size in topic.bursts.items() if previous_minute < due <= minute)
        for _ in range(burst_count):
            send(world, producer, name, partition, minute, topic.burst_age_minutes)
        producer.poll(0)
        previous_minute = minute


def write_in_transactions(world: World, topic: str) -> None:
    write(world, begin_transactions(world, f"{topic}-writer"), topic, 0)


def leave_transaction_open(world: World) -> None:
    producer = begin_transactions(world, "ledger-migration")
    world.sleep_until(plan.INCIDENT_MINUTE)
    send(world, producer, "ledger", 0, world.minute())
    assert producer.flush(PATIENCE_SECONDS) == 0
    world.log("events", event="a transaction stays open")
    world.ended.wait()


def add_partition(world: World) -> None:
    world.sleep_until(plan.INCIDENT_MINUTE)
    world.admin.create_partitions([NewPartitions("shipments", 2)])["shipments"].result()
    producer = Producer(world.client_settings)
    wait_until(lambda: len(producer.list_topics("shipments").topics["shipments"].partitions) == 2)
    world.log("events", event="a partition is added")
    write(world, producer, "shipments", 1)


def recreate_topic(world: World) -> None:
    world.sleep_until(plan.RECREATION_MINUTE)
    world.admin.delete_topics(["recreated"])["recreated"].result()
    world.written["recreated", 0].clear()
    for positions in list(world.handled.values()):
        positions.pop(("recreated", 0), None)
    create_topics(world, ["recreated"])
    world.log("events", event="a topic is recreated")


def reset_offset(world: World, minute: float, skipped_count: int) -> None:
    group = "foreign-reset"
    world.sleep_until(minute)
    offset = world.handled[group]["clicks", 0] + skipped_count
    request = ConsumerGroupTopicPartitions(group, [TopicPartition("clicks", 0, offset)])
    [result] = world.admin.alter_consumer_group_offsets([request])[group].result().topic_partitions
    assert result.error is None, result
    world.log("events", event=f"a reset to {offset} skips {skipped_count} records")


def restart_in_turn(world: World, brokers: list[Kafka]) -> None:
    def is_in_sync() -> bool:
        topics = world.admin.list_topics(timeout=PATIENCE_SECONDS).topics.values()
        return all(len(partition.isrs) == len(partition.replicas) for topic in topics for partition in topic.partitions.values())

    world.sleep_until(plan.ROLLING_RESTART_MINUTE)
    for broker in reversed(brokers):
        if world.ended.is_set():
            return
        world.log("events", event=f"{broker.bootstrap} stops")
        world.attempt("stop of a broker", broker.stop)
        world.sleep_until(world.minute() + BROKER_AWAY_MINUTES)
        broker.start()
        world.log("events", event=f"{broker.bootstrap} is back")
        world.sleep_until(world.minute() + BROKER_SETTLING_MINUTES)
        wait_until(is_in_sync, "the replicas did not catch up", pause_seconds=2)
    world.admin.elect_leaders(ElectionType.PREFERRED).result()
    world.log("events", event="the preferred leaders are elected")


def start(world: World, brokers: list[Kafka]) -> None:
    create_topics(world, list(plan.TOPICS))
    producer = Producer({**world.client_settings, "linger.ms": 100})
    for name, topic in plan.TOPICS.items():
        if topic.transaction_minutes:
            world.spawn(name, write_in_transactions, world, name)
            continue
        for partition in range(topic.partitions):
            world.spawn(name, write, world, producer, name, partition)

    for action in (leave_transaction_open, add_partition, recreate_topic):
        world.spawn(action.__name__, action, world)
    for minute, skipped_count in plan.RESETS.items():
        world.spawn("reset", reset_offset, world, minute, skipped_count)
    world.spawn("rolling restart", restart_in_turn, world, brokers)
