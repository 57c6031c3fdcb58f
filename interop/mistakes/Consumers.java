import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.function.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.RebalanceInProgressException;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * Consumers of the topic `orders`: the first seven mistakes with their repairs, two that lose records, and correct ones in six styles.
 * `Billing.java` is the one test for all of them, and `docs/mistakes.md` quotes this file.
 */
final class Consumers {
    private final Map<String, Object> settings = new HashMap<>(Map.of(
            "group.id", "billing", "auto.offset.reset", "earliest", "enable.auto.commit", false, "max.poll.records", 5));
    private final java.util.function.Consumer<ConsumerRecord<String, String>> work;
    private final BooleanSupplier shouldStop;
    private KafkaConsumer<String, String> consumer;
    private java.util.function.Consumer<Collection<TopicPartition>> onRevoked = partitions -> {};
    private Runnable afterPoll = () -> {};

    Consumers(Map<String, ?> settings, java.util.function.Consumer<ConsumerRecord<String, String>> work, BooleanSupplier shouldStop) {
        this.settings.putAll(settings);
        this.work = work;
        this.shouldStop = shouldStop;
    }

    void run(String name) {
        switch (name) {
            case "faulty-1" -> consume(order -> {
                bill(order);
                commit(partitionOf(order), order.offset());
            });
            case "repaired-1", "repaired-2" -> consume(order -> {
                bill(order);
                commit(partitionOf(order), order.offset() + 1);
            });
            case "faulty-2" -> consume(order -> {
                commit(partitionOf(order), order.offset() + 1);
                bill(order);
            });
            case "faulty-3" -> inParallel(Consumers::afterHighestFinished);
            case "repaired-3" -> inParallel(Consumers::atFirstUnfinished);
            case "faulty-4" -> withRetries((failed, newest) -> newest != null);
            case "repaired-4" -> withRetries((failed, newest) -> failed.equals(newest));
            case "faulty-5" -> commitUntilStored(new HashMap<>());
            case "repaired-5", "stored-offsets" -> {
                Map<TopicPartition, Long> pending = new HashMap<>();
                onRevoked = partitions -> pending.keySet().removeAll(partitions);
                commitUntilStored(pending);
            }
            case "faulty-6" -> inBatches(Map.of("max.poll.records", 500));
            case "repaired-6", "synchronous" -> inBatches(Map.of("max.poll.records", 5));
            case "faulty-7" -> inBatches(Map.of("auto.offset.reset", "latest"));
            case "repaired-7" -> inBatches(Map.of("auto.offset.reset", "earliest"));
            case "faulty-12" -> consume(order -> {
                try {
                    bill(order);
                } catch (RuntimeException error) {
                    System.err.println("not billed: " + error);
                }
                commit(partitionOf(order), order.offset() + 1);
            });
            case "silent" -> consume(order -> commit(partitionOf(order), order.offset() + 1));
            case "asynchronous" -> {
                afterPoll = () -> consumer.commitAsync();
                consume(this::bill);
            }
            case "automatic" -> {
                settings.putAll(Map.of("enable.auto.commit", true, "auto.commit.interval.ms", 100));
                consume(this::billOrSeekBack);
            }
            case "cooperative" -> inBatches(Map.of("partition.assignment.strategy", CooperativeStickyAssignor.class.getName()));
            case "consumer-protocol" -> {
                settings.keySet().removeAll(List.of("session.timeout.ms", "heartbeat.interval.ms"));
                inBatches(Map.of("group.protocol", "consumer"));
            }
            default -> throw new IllegalArgumentException("unknown consumer " + name);
        }
    }

    private void bill(ConsumerRecord<String, String> order) {
        work.accept(order);
    }

    /** With automatic commits, closing commits the whole poll. So a failure first returns to the last commit of each partition. */
    private void billOrSeekBack(ConsumerRecord<String, String> order) {
        try {
            bill(order);
        } catch (RuntimeException error) {
            var committed = consumer.committed(consumer.assignment());
            for (var partition : consumer.assignment()) {
                var position = committed.get(partition);
                consumer.seek(partition, position == null ? 0 : position.offset());
            }
            throw error;
        }
    }

    private static TopicPartition partitionOf(ConsumerRecord<String, String> order) {
        return new TopicPartition(order.topic(), order.partition());
    }

    private void consume(java.util.function.Consumer<ConsumerRecord<String, String>> handle) {
        try (var opened = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer = opened;
            // A lost partition counts as revoked.
            consumer.subscribe(List.of("orders"), new ConsumerRebalanceListener() {
                @Override
                public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
                    onRevoked.accept(partitions);
                }

                @Override
                public void onPartitionsAssigned(Collection<TopicPartition> partitions) {}
            });
            while (!shouldStop.getAsBoolean()) {
                consumer.poll(Duration.ofMillis(100)).forEach(handle);
                afterPoll.run();
            }
        }
    }

    /** If a commit fails, a later one covers its records, or the next owner reads them again. */
    private static boolean succeeds(Runnable commit) {
        try {
            commit.run();
            return true;
        } catch (CommitFailedException | RebalanceInProgressException error) {
            return false;
        }
    }

    private boolean commit(TopicPartition partition, long offset) {
        return succeeds(() -> consumer.commitSync(Map.of(partition, new OffsetAndMetadata(offset))));
    }

    private void inBatches(Map<String, ?> own) {
        settings.putAll(own);
        afterPoll = () -> succeeds(consumer::commitSync);
        consume(this::bill);
    }

    private void inParallel(Function<TreeMap<Long, CompletableFuture<?>>, Long> positionOf) {
        Map<TopicPartition, TreeMap<Long, CompletableFuture<?>>> waiting = new HashMap<>();
        Map<TopicPartition, Long> committed = new HashMap<>();
        onRevoked = partitions -> {
            waiting.keySet().removeAll(partitions);
            committed.keySet().removeAll(partitions);
        };
        afterPoll = () -> waiting.forEach((partition, results) -> {
            Long position = positionOf.apply(results);
            if (position != null && position > committed.getOrDefault(partition, 0L)) {
                committed.put(partition, position);
                commit(partition, position);
            }
        });
        var workers = new ForkJoinPool(4, ForkJoinPool.defaultForkJoinWorkerThreadFactory, null, true);
        consume(order -> waiting.computeIfAbsent(partitionOf(order), partition -> new TreeMap<>())
                .put(order.offset(), CompletableFuture.runAsync(() -> bill(order), workers)));
        workers.shutdown();
        workers.awaitQuiescence(1, TimeUnit.MINUTES);
    }

    private static Long afterHighestFinished(TreeMap<Long, CompletableFuture<?>> results) {
        var finished = results.descendingKeySet().stream().filter(offset -> results.get(offset).isDone());
        return finished.findFirst().map(offset -> offset + 1).orElse(null);
    }

    private static Long atFirstUnfinished(TreeMap<Long, CompletableFuture<?>> results) {
        Long position = null;
        while (!results.isEmpty() && results.firstEntry().getValue().isDone()) {
            var first = results.pollFirstEntry();
            first.getValue().join();
            position = first.getKey() + 1;
        }
        return position;
    }

    private void withRetries(BiPredicate<Long, Long> mayRetry) {
        Map<TopicPartition, Long> sent = new HashMap<>();
        Queue<Map.Entry<TopicPartition, Long>> failures = new ArrayDeque<>();
        BiConsumer<TopicPartition, Long> send = (partition, offset) ->
                consumer.commitAsync(Map.of(partition, new OffsetAndMetadata(offset)), (offsets, error) -> {
                    if (error != null) {
                        failures.add(Map.entry(partition, offset));
                    }
                });
        onRevoked = partitions -> sent.keySet().removeAll(partitions);
        afterPoll = () -> {
            for (int left = failures.size(); left > 0; left--) {
                var failed = failures.remove();
                if (mayRetry.test(failed.getValue(), sent.get(failed.getKey()))) {
                    send.accept(failed.getKey(), failed.getValue());
                }
            }
        };
        consume(order -> {
            bill(order);
            sent.put(partitionOf(order), order.offset() + 1);
            send.accept(partitionOf(order), order.offset() + 1);
        });
    }

    private void commitUntilStored(Map<TopicPartition, Long> pending) {
        afterPoll = () -> pending.entrySet().removeIf(one -> commit(one.getKey(), one.getValue()));
        consume(order -> {
            bill(order);
            pending.put(partitionOf(order), order.offset() + 1);
        });
    }
}
