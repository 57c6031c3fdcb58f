"""Consumers of the topic `orders`: each mistake with its repair, and correct ones in six styles.

`billing.py` is the one test for all of them, and `docs/mistakes.md` quotes this file.
"""

import time
from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, replace
from itertools import islice, repeat
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Message, TopicPartition

Work = deque[tuple[Message, Future[None]]]

COOPERATIVE = {"partition.assignment.strategy": "cooperative-sticky"}
CONSUMER_PROTOCOL = {"group.protocol": "consumer", "session.timeout.ms": None, "heartbeat.interval.ms": None}


@dataclass
class Test:
    """What a consumer gets from the test."""

    settings: dict[str, Any]
    #: Does the work for the record with this partition and offset.
    work: Callable[[int, int], None]
    should_stop: Callable[[], bool]

    def bill(self, order: Message) -> None:
        self.work(order.partition(), order.offset())

    def using(self, settings: dict[str, Any]) -> Test:
        return replace(self, settings={**self.settings, **settings})


@contextmanager
def subscribed(test: Test, own: dict[str, Any] | None = None, forget: dict[int, Any] | None = None) -> Iterator[Consumer]:
    """`forget` has the state of each partition, which ends with its assignment."""

    def on_revoke(_: Consumer, partitions: list[TopicPartition]) -> None:
        for one in partitions:
            (forget or {}).pop(one.partition, None)

    usual = {"group.id": "billing", "auto.offset.reset": "earliest", "enable.auto.commit": False}
    settings = {**usual, **test.settings, **(own or {})}
    with closing(Consumer({name: value for name, value in settings.items() if value is not None})) as consumer:
        consumer.subscribe(["orders"], on_revoke=on_revoke)
        yield consumer


def polls(test: Test, consumer: Consumer, count: int = 1) -> Iterator[list[Message]]:
    while not test.should_stop():
        yield [order for order in consumer.consume(count, 0.1) if not order.error()]


def orders(test: Test, consumer: Consumer, count: int = 1) -> Iterator[Message]:
    for batch in polls(test, consumer, count):
        yield from batch


def commit(consumer: Consumer, partition: int, offset: int) -> bool:
    """If a commit fails, a later one covers its records, or the next owner reads them again."""
    try:
        results = consumer.commit(offsets=[TopicPartition("orders", partition, offset)], asynchronous=False)
    except KafkaException:
        return False
    return not results[0].error


def one_too_low(test: Test) -> None:
    with subscribed(test) as consumer:
        for order in orders(test, consumer):
            test.bill(order)
            commit(consumer, order.partition(), order.offset())


def synchronous(test: Test, own: dict[str, Any] | None = None) -> None:
    with subscribed(test, own) as consumer:
        for order in orders(test, consumer):
            test.bill(order)
            commit(consumer, order.partition(), order.offset() + 1)


def commit_before_work(test: Test) -> None:
    with subscribed(test) as consumer:
        for order in orders(test, consumer):
            commit(consumer, order.partition(), order.offset() + 1)
            test.bill(order)


def in_parallel(test: Test, position_of: Callable[[Work], int | None]) -> None:
    work: dict[int, Work] = defaultdict(deque)
    committed: dict[int, int] = defaultdict(int)

    def on_revoke(_: Consumer, partitions: list[TopicPartition]) -> None:
        for revoked in partitions:
            for _order, result in work.pop(revoked.partition, ()):
                result.cancel()

    with ThreadPoolExecutor(4) as workers, subscribed(test) as consumer:
        consumer.subscribe(["orders"], on_revoke=on_revoke)
        for batch in polls(test, consumer, count=100):
            for order in batch:
                if not work[order.partition()]:
                    committed[order.partition()] = order.offset()
                work[order.partition()].append((order, workers.submit(test.bill, order)))
            for partition, waiting in work.items():
                position = position_of(waiting)
                if position is not None and position > committed[partition]:
                    committed[partition] = position
                    commit(consumer, partition, position)


def after_highest_finished(waiting: Work) -> int | None:
    finished = [order.offset() for order, result in waiting if result.done()]
    return max(finished) + 1 if finished else None


def at_first_unfinished(waiting: Work) -> int | None:
    position = None
    while waiting and waiting[0][1].done():
        order, result = waiting.popleft()
        result.result()
        position = order.offset() + 1
    return position


def over_consecutive_offsets(test: Test) -> None:
    """Keeps the finished offsets of each partition, and commits as far as they have no hole."""
    finished: dict[int, set[int]] = defaultdict(set)
    positions: dict[int, int] = {}
    with subscribed(test, forget=positions) as consumer:
        for order in orders(test, consumer):
            partition = order.partition()
            position = positions.setdefault(partition, order.offset())
            test.bill(order)
            finished[partition].add(order.offset())
            while position in finished[partition]:
                finished[partition].remove(position)
                position += 1
            positions[partition] = position
            commit(consumer, partition, position)


def with_retries(test: Test, may_retry: Callable[[TopicPartition, dict[int, int]], bool]) -> None:
    sent: dict[int, int] = {}

    def on_commit(error: KafkaError | None, offsets: list[TopicPartition]) -> None:
        for failed in offsets:
            if (error or failed.error) and may_retry(failed, sent):
                consumer.commit(offsets=[TopicPartition("orders", failed.partition, failed.offset)], asynchronous=True)

    with subscribed(test, {"on_commit": on_commit}, forget=sent) as consumer:
        for order in orders(test, consumer):
            test.bill(order)
            sent[order.partition()] = order.offset() + 1
            consumer.commit(order, asynchronous=True)
        sent.clear()


def while_assigned(failed: TopicPartition, sent: dict[int, int]) -> bool:
    return failed.partition in sent


def while_newest(failed: TopicPartition, sent: dict[int, int]) -> bool:
    return bool(sent.get(failed.partition) == failed.offset)


def commit_until_stored(test: Test, consumer: Consumer, pending: dict[int, int]) -> None:
    for batch in polls(test, consumer):
        for order in batch:
            test.bill(order)
            pending[order.partition()] = order.offset() + 1
        for partition, offset in list(pending.items()):
            if commit(consumer, partition, offset):
                del pending[partition]


def commit_after_loss(test: Test) -> None:
    pending: dict[int, int] = {}
    with subscribed(test) as consumer:
        commit_until_stored(test, consumer, pending)


def forget_after_loss(test: Test) -> None:
    pending: dict[int, int] = {}
    with subscribed(test, forget=pending) as consumer:
        commit_until_stored(test, consumer, pending)


def in_batches(test: Test, count: int) -> None:
    with subscribed(test) as consumer:
        for batch in polls(test, consumer, count):
            for order in batch:
                test.bill(order)
            for partition, last in {order.partition(): order.offset() for order in batch}.items():
                commit(consumer, partition, last + 1)


def with_table(test: Test, keeps_refused: bool) -> None:
    """Commits its table of offsets when an order of another partition comes, or none."""
    table: dict[int, int] = {}
    with subscribed(test, forget=table) as consumer:
        for batch in polls(test, consumer):
            for partition, offset in list(table.items()):
                if batch and batch[0].partition() == partition:
                    continue
                if commit(consumer, partition, offset) or not keeps_refused:
                    del table[partition]
            for order in batch:
                test.bill(order)
                table[order.partition()] = order.offset() + 1


def with_idle_commit(test: Test, added: int) -> None:
    """Commits after every seventh order. When no order comes, it commits the last offset plus `added`."""
    last: dict[int, int] = {}
    with subscribed(test, forget=last) as consumer:
        for batch in polls(test, consumer):
            for order in batch:
                test.bill(order)
                last[order.partition()] = order.offset()
                if order.offset() % 7 == 6:
                    commit(consumer, order.partition(), last.pop(order.partition()) + 1)
            if not batch:
                for partition in list(last):
                    commit(consumer, partition, last.pop(partition) + added)


def last_of_batch(test: Test) -> None:
    with subscribed(test) as consumer:
        for batch in filter(None, polls(test, consumer, count=7)):
            for order in batch:
                test.bill(order)
            commit(consumer, batch[-1].partition(), batch[-1].offset() + 1)


def counting(test: Test) -> None:
    """Commits the first offset of each partition in a poll, plus the number of its orders."""
    with subscribed(test) as consumer:
        for batch in polls(test, consumer, count=8):
            offsets: dict[int, list[int]] = defaultdict(list)
            for order in batch:
                test.bill(order)
                offsets[order.partition()].append(order.offset())
            for partition, billed in offsets.items():
                commit(consumer, partition, billed[0] + len(billed))


def one_too_high(test: Test) -> None:
    with subscribed(test) as consumer:
        for order in orders(test, consumer):
            test.bill(order)
            commit(consumer, order.partition(), order.offset() + 2)


def buffered(test: Test, on_revoke: Callable[[Consumer, list[Message], set[int]], None], pause_seconds: float = 0) -> None:
    """Bills one order after each poll. With a pause, it first gathers orders for that long."""
    buffer: list[Message] = []
    due = 0.0
    with subscribed(test) as consumer:
        consumer.subscribe(["orders"], on_revoke=lambda _, partitions: on_revoke(consumer, buffer, {one.partition for one in partitions}))
        for batch in polls(test, consumer, count=100):
            if not buffer:
                due = time.monotonic() + pause_seconds
            buffer.extend(batch)
            if buffer and time.monotonic() >= due:
                order = buffer.pop(0)
                test.bill(order)
                commit(consumer, order.partition(), order.offset() + 1)


def sink(test: Test, size: int, on_revoke: Callable[[Consumer, list[Message], set[int]], None]) -> None:
    """Gathers orders, and bills them when it has `size` of them, or every two seconds."""
    buffer: list[Message] = []
    due = time.monotonic() + 2
    # With the test's short times, a busy machine could take its partitions before the second member does.
    patient = {name: 60_000 for name in ("max.poll.interval.ms", "session.timeout.ms") if test.settings[name]}
    with subscribed(test, patient) as consumer:
        consumer.subscribe(["orders"], on_revoke=lambda _, revoked: on_revoke(consumer, buffer, {lost.partition for lost in revoked}))
        for batch in polls(test, consumer):
            buffer.extend(batch)
            if len(buffer) >= size or time.monotonic() >= due:
                flush(test, consumer, buffer)
                due = time.monotonic() + 2
        flush(test, consumer, buffer)


def flush(test: Test, consumer: Consumer, buffer: list[Message]) -> None:
    batch = buffer.copy()
    buffer.clear()
    for order in batch:
        test.bill(order)
    for partition, last in {order.partition(): order.offset() for order in batch}.items():
        commit(consumer, partition, last + 1)


def commit_and_drop(consumer: Consumer, buffer: list[Message], revoked: set[int]) -> None:
    with suppress(KafkaException):
        consumer.commit(asynchronous=False)
    drop(consumer, buffer, revoked)


def drop(_: Consumer, buffer: list[Message], revoked: set[int]) -> None:
    buffer[:] = [order for order in buffer if order.partition() not in revoked]


def drop_all(_consumer: Consumer, buffer: list[Message], _revoked: set[int]) -> None:
    buffer.clear()


def commit_at_shutdown(test: Test) -> None:
    with subscribed(test) as consumer:
        for order in orders(test, consumer, count=5):
            if test.should_stop():
                consumer.commit(asynchronous=False)
                break
            test.bill(order)
            commit(consumer, order.partition(), order.offset() + 1)


def seeking(test: Test, start_of: Callable[[int], int]) -> None:
    def on_assign(consumer: Consumer, partitions: list[TopicPartition]) -> None:
        partitions = consumer.committed(partitions)
        for one in partitions:
            one.offset = start_of(one.offset) if one.offset >= 0 else OFFSET_BEGINNING
        consumer.assign(partitions)

    with subscribed(test) as consumer:
        consumer.subscribe(["orders"], on_assign=on_assign)
        for order in orders(test, consumer):
            test.bill(order)
            commit(consumer, order.partition(), order.offset() + 1)


def remembering(test: Test) -> None:
    """Goes on where this process has stopped, whatever another member has done since."""
    positions: dict[int, int] = {}

    def on_assign(consumer: Consumer, partitions: list[TopicPartition]) -> None:
        for assigned in partitions:
            assigned.offset = positions.get(assigned.partition, assigned.offset)
        consumer.assign(partitions)

    with subscribed(test) as consumer:
        consumer.subscribe(["orders"], on_assign=on_assign)
        for order in orders(test, consumer):
            test.bill(order)
            positions[order.partition()] = order.offset() + 1
            commit(consumer, order.partition(), order.offset() + 1)


def deduplicating(test: Test, on_known: Callable[[Message], None]) -> None:
    """Takes each order for a known one if it has billed that offset before."""
    positions: dict[int, int] = defaultdict(int)
    with subscribed(test) as consumer:
        for order in orders(test, consumer):
            if order.offset() < positions[order.partition()]:
                on_known(order)
                continue
            test.bill(order)
            positions[order.partition()] = order.offset() + 1
            commit(consumer, order.partition(), order.offset() + 1)


def by_hand(test: Test) -> None:
    """Joins no group, and only commits to it."""
    settings = {"group.id": "billing", "auto.offset.reset": "earliest", "enable.auto.commit": False, **test.settings}
    with closing(Consumer(settings)) as consumer:
        partitions = consumer.list_topics("orders").topics["orders"].partitions
        consumer.assign([TopicPartition("orders", partition) for partition in partitions])
        for order in orders(test, consumer):
            test.bill(order)
            commit(consumer, order.partition(), order.offset() + 1)


def by_hand_beside_member(test: Test) -> None:
    """A member of the group fetches once and leaves. Another client, which assigns by hand, does the work."""
    with subscribed(test, {"client.id": "member"}) as member:
        next(orders(test, member))
    by_hand(test)


def leaving(test: Test, count: int, error: str | None = None) -> None:
    """Bills some orders and closes its client. If it has an error, it ends with that once the log is cut."""
    with subscribed(test, {"max.partition.fetch.bytes": 1, "queued.min.messages": 1, "fetch.queue.backoff.ms": 10}) as consumer:
        for order in islice(orders(test, consumer), count):
            test.bill(order)
            commit(consumer, order.partition(), order.offset() + 1)

    with closing(Consumer({**test.settings, "group.id": "observer", "client.id": "observer"})) as observer:
        has_been_cut = False
        while not test.should_stop():
            with suppress(KafkaException):
                has_been_cut = observer.get_watermark_offsets(TopicPartition("orders", 0), 1)[1] < 60
            if has_been_cut and error:
                raise SystemExit(error)
            time.sleep(0.1)


def refuse(order: Message) -> None:
    raise SystemExit(f"the log was truncated at offset {order.offset()}")


def seeking_back(test: Test, count: int, to_seek: Callable[[list[Message]], list[Message]]) -> None:
    """Leaves its poll at a failure. `to_seek` chooses from the failed order and those after it."""
    with subscribed(test) as consumer:
        for batch in polls(test, consumer, count):
            for index, order in enumerate(batch):
                try:
                    test.bill(order)
                except AssertionError:
                    for first in to_seek(batch[index:]):
                        consumer.seek(TopicPartition("orders", first.partition(), first.offset()))
                    break
                commit(consumer, order.partition(), order.offset() + 1)


def only_failed(left: list[Message]) -> list[Message]:
    return left[:1]


def first_of_each_partition(left: list[Message]) -> list[Message]:
    return list({order.partition(): order for order in reversed(left)}.values())


def commit_after_failure(test: Test) -> None:
    with subscribed(test) as consumer:
        for order in orders(test, consumer):
            with suppress(Exception):
                test.bill(order)
            commit(consumer, order.partition(), order.offset() + 1)


def with_attempts(test: Test, pauses: Callable[[], Iterable[float]], give_up: Callable[[Message], None] = lambda _: None) -> None:
    """Makes one attempt at an order for each of the `pauses`."""
    with subscribed(test) as consumer:
        for order in orders(test, consumer):
            for seconds in pauses():
                with suppress(AssertionError):
                    test.bill(order)
                    break
                time.sleep(seconds)
            else:
                give_up(order)
            commit(consumer, order.partition(), order.offset() + 1)


def exit_at(order: Message) -> None:
    raise SystemExit(f"cannot bill the order at offset {order.offset()}")


def failing_always(test: Test) -> None:
    """A bug in its handler fails each order before the work. It logs that, and commits."""
    with subscribed(test) as consumer:
        for order in orders(test, consumer):
            try:
                float(order.value())
                test.bill(order)
            except ValueError as error:
                print("not billed:", error)
            commit(consumer, order.partition(), order.offset() + 1)


def impatient(test: Test) -> None:
    """Waits for the first order of each poll, and only a moment for the others."""
    with ThreadPoolExecutor(1) as worker, subscribed(test) as consumer:
        for batch in polls(test, consumer, count=5):
            for index, order in enumerate(batch):
                wait([worker.submit(test.bill, order)], timeout=0.3 if index else None)
                commit(consumer, order.partition(), order.offset() + 1)


def circling(test: Test) -> None:
    with subscribed(test) as consumer:
        for order in orders(test, consumer):
            test.bill(order)
            consumer.seek(TopicPartition("orders", order.partition(), order.offset()))


def never_commits(test: Test) -> None:
    with subscribed(test) as consumer:
        for order in orders(test, consumer):
            test.bill(order)


def asynchronous(test: Test) -> None:
    with subscribed(test) as consumer:
        for order in orders(test, consumer):
            test.bill(order)
            consumer.commit(order, asynchronous=True)


def stored_offsets(test: Test) -> None:
    own = {"enable.auto.commit": True, "enable.auto.offset.store": False, "auto.commit.interval.ms": 100}
    with subscribed(test, own) as consumer:
        for order in orders(test, consumer):
            test.bill(order)
            # It fails if the partition has been lost.
            with suppress(KafkaException):
                consumer.store_offsets(order)


def storing_threads(test: Test) -> None:
    """Each worker stores the offset of its own order."""

    def bill_and_store(order: Message) -> None:
        test.bill(order)
        with suppress(KafkaException):
            consumer.store_offsets(order)

    own = {"enable.auto.commit": True, "enable.auto.offset.store": False, "auto.commit.interval.ms": 100}
    with subscribed(test, own) as consumer, ThreadPoolExecutor(4) as workers:
        while not test.should_stop():
            # A poll that waits would keep the workers from calling the client.
            time.sleep(0.02)
            for order in consumer.consume(100, 0):
                workers.submit(bill_and_store, order)


def committing_on_a_timer(test: Test) -> None:
    """With the defaults of librdkafka, which stores an offset when the poll returns its order."""
    with subscribed(test, {"enable.auto.commit": True, "auto.commit.interval.ms": 100}) as consumer:
        for order in orders(test, consumer):
            test.bill(order)


def kafka_python_consumer(**settings: Any) -> Any:
    """Gives a consumer of the orders that knows their partitions before its first poll.

    Otherwise kafka-python 3.0.13 joins a second time when it learns of them. If a poll ends during the SyncGroup of that
    rebalance, the client never takes its assignment.
    """
    from kafka.consumer.group import KafkaConsumer

    consumer = KafkaConsumer("orders", **settings)
    while "orders" not in consumer.topics():
        time.sleep(0.1)
    return consumer


def automatic(test: Test) -> None:
    """With kafka-python, which commits only within a poll. librdkafka would commit during the work: mistake 2."""
    settings = {name.replace(".", "_"): value for name, value in test.settings.items() if name != "fetch.wait.max.ms"}
    own = {"group_id": "billing", "auto_offset_reset": "earliest", "auto_commit_interval_ms": 100, "max_poll_records": 5}
    consumer = kafka_python_consumer(**own, **settings)
    try:
        while not test.should_stop():
            for batch in consumer.poll(100).values():
                for order in batch:
                    test.work(order.partition, order.offset)
    except BaseException:
        # An ordinary close would commit the whole poll, with the failed order.
        consumer.close(autocommit=False)
        raise
    consumer.close()


def stopping_without_epochs(test: Test) -> None:
    """With kafka-python, in a version of the protocol that has no leader epochs. It raises an error at an offset out of range."""
    from kafka.structs import TopicPartition as Partition

    own = {"group_id": "billing", "auto_offset_reset": "none", "auto_commit_interval_ms": 100, "api_version": (2, 0)}
    with closing(Consumer({**test.settings, "group.id": "billing"})) as first:
        commit(first, 0, 0)
    with closing(kafka_python_consumer(bootstrap_servers=test.settings["bootstrap.servers"], **own)) as consumer:
        while not test.should_stop():
            for order in consumer.poll(100).get(Partition("orders", 0), []):
                test.work(order.partition, order.offset)


def seeking_after_truncation(test: Test, to_end: bool) -> None:
    """With kafka-python, which raises an error that says where a truncated log continues. A jump to the end loses the new records."""
    from kafka.errors import LogTruncationError
    from kafka.structs import TopicPartition as Partition

    own = {"group_id": "billing", "auto_offset_reset": "none", "auto_commit_interval_ms": 100}
    partition = Partition("orders", 0)
    with closing(Consumer({**test.settings, "group.id": "billing"})) as first:
        commit(first, 0, 0)
    with closing(kafka_python_consumer(bootstrap_servers=test.settings["bootstrap.servers"], **own)) as consumer:
        while not test.should_stop():
            try:
                for order in consumer.poll(100).get(partition, []):
                    test.work(order.partition, order.offset)
            except LogTruncationError as error:
                if to_end:
                    consumer.seek_to_end(partition)
                else:
                    consumer.seek(partition, error.divergent_offsets[partition].offset)


CONSUMERS: dict[str, Callable[[Test], None]] = {
    "faulty-1": one_too_low,
    "repaired-1": synchronous,
    "faulty-2": commit_before_work,
    "repaired-2": synchronous,
    "faulty-3": lambda test: in_parallel(test, after_highest_finished),
    "repaired-3": lambda test: in_parallel(test, at_first_unfinished),
    "faulty-4": lambda test: with_retries(test, while_assigned),
    "repaired-4": lambda test: with_retries(test, while_newest),
    "faulty-5": commit_after_loss,
    "repaired-5": forget_after_loss,
    "faulty-6": lambda test: in_batches(test, count=500),
    "repaired-6": lambda test: in_batches(test, count=5),
    "faulty-7": lambda test: synchronous(test, {"auto.offset.reset": "latest"}),
    "repaired-7": lambda test: synchronous(test, {"auto.offset.reset": "earliest"}),
    "faulty-8": one_too_high,
    "faulty-9": lambda test: buffered(test, commit_and_drop),
    "repaired-9": lambda test: buffered(test, drop),
    "faulty-10": commit_at_shutdown,
    "faulty-11": lambda test: seeking(test, lambda committed: committed + 1),
    "repaired-11": lambda test: seeking(test, lambda committed: committed),
    "faulty-12": commit_after_failure,
    "faulty-13": lambda test: buffered(test.using(COOPERATIVE), drop_all),
    "repaired-13": lambda test: buffered(test.using(COOPERATIVE), drop),
    "faulty-13-consumer-protocol": lambda test: buffered(test.using(CONSUMER_PROTOCOL), drop_all),
    "repaired-13-consumer-protocol": lambda test: buffered(test.using(CONSUMER_PROTOCOL), drop),
    "faulty-14": over_consecutive_offsets,
    "sink-clearing": lambda test: sink(test.using(COOPERATIVE), 10, drop_all),
    "sink-clearing-consumer-protocol": lambda test: sink(test.using(CONSUMER_PROTOCOL), 10, drop_all),
    "sink-clearing-of-3": lambda test: sink(test.using(COOPERATIVE), 3, drop_all),
    "sink-committing": lambda test: sink(test, 10, commit_and_drop),
    "sink-dropping": lambda test: sink(test.using(COOPERATIVE), 10, drop),
    "sink-flushing": lambda test: sink(test.using(COOPERATIVE), 10, lambda consumer, buffer, _: flush(test, consumer, buffer)),
    "whole-polls": lambda test: in_batches(test.using({**COOPERATIVE, "max.poll.interval.ms": 20_000}), count=20),
    "skipping-known": lambda test: deduplicating(test, lambda _: None),
    "refusing-known": lambda test: deduplicating(test, refuse),
    "by-hand": by_hand,
    "by-hand-beside-member": by_hand_beside_member,
    "leaving": lambda test: leaving(test, 30),
    "leaving-early": lambda test: leaving(test, 2),
    "leaving-with-error": lambda test: leaving(test, 30, "the log file is too long, and was truncated"),
    "stopping-without-epochs": stopping_without_epochs,
    "seeking-to-cut": lambda test: seeking_after_truncation(test, to_end=False),
    "seeking-to-end": lambda test: seeking_after_truncation(test, to_end=True),
    "forgetting-refusal": lambda test: with_table(test, keeps_refused=False),
    "repeating-refusal": lambda test: with_table(test, keeps_refused=True),
    "timer-too-low": lambda test: with_idle_commit(test, added=0),
    "timer-too-low-repaired": lambda test: with_idle_commit(test, added=1),
    "last-of-batch": last_of_batch,
    "last-of-batch-repaired": lambda test: in_batches(test, count=7),
    "counting": counting,
    "remembering": remembering,
    "seeking-back-one": lambda test: seeking_back(test, 5, only_failed),
    "seeking-back-one-of-15": lambda test: seeking_back(test, 15, only_failed),
    "seeking-back-all": lambda test: seeking_back(test, 5, first_of_each_partition),
    "storing-threads": storing_threads,
    "timer": committing_on_a_timer,
    "gathering": lambda test: buffered(test, commit_and_drop, pause_seconds=5),
    "replaying": lambda test: seeking(test, lambda _: OFFSET_BEGINNING),
    "skipping-after-3": lambda test: with_attempts(test, lambda: repeat(0, 3)),
    "skipping-after-10": lambda test: with_attempts(test, lambda: repeat(0, 10)),
    "skipping-slowly": lambda test: with_attempts(test.using({"max.poll.interval.ms": 60_000}), lambda: repeat(4, 5)),
    "stopping-after-3": lambda test: with_attempts(test, lambda: repeat(0, 3), exit_at),
    "retrying-for-ever": lambda test: with_attempts(test, lambda: repeat(0.3)),
    "failing-always": failing_always,
    "impatient": impatient,
    "circling": circling,
    "never-commits": never_commits,
    "synchronous": synchronous,
    "asynchronous": asynchronous,
    "automatic": automatic,
    "stored-offsets": stored_offsets,
    "cooperative": lambda test: synchronous(test, COOPERATIVE),
    "consumer-protocol": lambda test: synchronous(test, CONSUMER_PROTOCOL),
}
