import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentSkipListSet;
import java.util.concurrent.TimeUnit;
import org.apache.flink.api.common.JobID;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.connector.kafka.source.enumerator.initializer.OffsetsInitializer;
import org.apache.flink.core.execution.SavepointFormatType;
import org.apache.flink.runtime.execution.ExecutionState;
import org.apache.flink.runtime.executiongraph.AccessExecutionGraph;
import org.apache.flink.runtime.executiongraph.AccessExecutionVertex;
import org.apache.flink.runtime.minicluster.MiniCluster;
import org.apache.flink.runtime.minicluster.MiniClusterConfiguration;
import org.apache.flink.streaming.api.datastream.DataStream;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.functions.sink.v2.DiscardingSink;
import org.apache.flink.util.Collector;
import org.apache.kafka.clients.consumer.OffsetResetStrategy;
import org.apache.kafka.common.TopicPartition;

/**
 * Runs one Flink job for each line of standard input, and answers with the path of its state and the records that it read.
 *
 * <p>A line has words NAME=VALUE. A name with a dot is a setting of Flink. The others are: id; bootstrap; group; topics, with one source for
 * each, whose uid is the topic; count, the records to wait for; end, which is checkpoint, canonical or native; shape, see {@link #build};
 * and hold, with which the job says "running" and ends only after another line.
 */
public final class Job {
    private static final long TIMEOUT_SECONDS = 170;
    private static final Set<String> SEEN = new ConcurrentSkipListSet<>();

    private Job() {}

    public static void main(String[] arguments) throws Exception {
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            Map<String, String> words = new HashMap<>();
            for (String word : line.split(" ")) {
                String[] pair = word.split("=", 2);
                words.put(pair[0], pair[1]);
            }
            SEEN.clear();
            try {
                System.out.println(run(words, input) + " " + String.join(",", SEEN));
            } catch (Exception error) {
                error.printStackTrace();
                System.exit(1);
            }
        }
        System.exit(0);
    }

    private static String run(Map<String, String> words, BufferedReader input) throws Exception {
        Configuration settings = new Configuration();
        for (String name : new String[] {"rest.bind-address", "rest.address", "jobmanager.bind-host", "taskmanager.bind-host"}) {
            settings.setString(name, "127.0.0.1");
        }
        settings.setString("rest.bind-port", "0");
        settings.setString("parallelism.default", "2");
        settings.setString("pipeline.max-parallelism", "4");
        settings.setString("restart-strategy.type", "none");
        settings.setString("execution.checkpointing.interval", "1 d");
        settings.setString("execution.checkpointing.externalized-checkpoint-retention", "RETAIN_ON_CANCELLATION");
        words.forEach((name, value) -> {
            if (name.contains(".")) {
                settings.setString(name, value);
            }
        });
        StreamExecutionEnvironment environment = new StreamExecutionEnvironment(settings);
        build(environment, words);
        var configuration = new MiniClusterConfiguration.Builder().setConfiguration(settings).setNumSlotsPerTaskManager(2).build();
        MiniCluster cluster = new MiniCluster(configuration);
        cluster.start();
        JobID job = words.containsKey("id") ? JobID.fromHexString(words.get("id")) : new JobID();
        cluster.submitJob(environment.getStreamGraph().getJobGraph(Job.class.getClassLoader(), job)).get();
        long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(TIMEOUT_SECONDS);
        while (!isRunning(cluster.getExecutionGraph(job).get()) || SEEN.size() < Integer.parseInt(words.get("count"))) {
            if (System.nanoTime() > deadline) {
                throw new IllegalStateException("the job read only " + SEEN);
            }
            Thread.sleep(100);
        }
        if (words.containsKey("hold")) {
            System.out.println("running");
            input.readLine();
        }
        String path;
        if (words.get("end").equals("checkpoint")) {
            path = cluster.triggerCheckpoint(job).get();
            cluster.cancelJob(job).get();
        } else {
            path = cluster.stopWithSavepoint(job, null, false, SavepointFormatType.valueOf(words.get("end").toUpperCase())).get();
        }
        cluster.requestJobResult(job).get();
        cluster.closeAsync().get();
        return path;
    }

    private static boolean isRunning(AccessExecutionGraph graph) {
        if (graph.getFailureInfo() != null) {
            throw new IllegalStateException(graph.getFailureInfo().getExceptionAsString());
        }
        int running = 0;
        for (AccessExecutionVertex task : graph.getAllExecutionVertices()) {
            if (task.getExecutionState() == ExecutionState.RUNNING) {
                running++;
            } else if (task.getExecutionState() != ExecutionState.FINISHED) {
                return false;
            }
        }
        return running > 0;
    }

    /** The shape "plain" has no other state, and "keyed" has. "jammed" adds full buffers, "mixed" other sources, "bounded" offsets to stop at. */
    @SuppressWarnings("deprecation")
    private static void build(StreamExecutionEnvironment environment, Map<String, String> words) {
        String shape = words.get("shape");
        DataStream<String> all = null;
        for (String topic : words.get("topics").split(",")) {
            var source = KafkaSource.<String>builder()
                    .setBootstrapServers(words.get("bootstrap"))
                    .setGroupId(words.get("group"))
                    .setTopics(topic)
                    .setStartingOffsets(OffsetsInitializer.committedOffsets(OffsetResetStrategy.EARLIEST))
                    .setValueOnlyDeserializer(new SimpleStringSchema());
            if (shape.equals("bounded")) {
                source.setUnbounded(OffsetsInitializer.offsets(
                        Map.of(new TopicPartition(topic, 0), 7L, new TopicPartition(topic, 1), 100L, new TopicPartition(topic, 2), 100L)));
            }
            DataStream<String> one = environment.fromSource(source.build(), WatermarkStrategy.noWatermarks(), "Kafka " + topic).uid(topic);
            all = all == null ? one : all.union(one);
        }
        all = all.filter(record -> SEEN.add(record));
        if (shape.equals("mixed")) {
            all = all.union(environment.fromSequence(1, Long.MAX_VALUE - 1).uid("numbers").filter(number -> pause()).map(number -> "number"));
            all = all.union(environment.fromSequence(1, 2).uid("finished").map(number -> "number"));
        }
        if (shape.equals("jammed")) {
            all = all.flatMap(Job::repeat, Types.STRING).keyBy(record -> record).reduce((old, record) -> record).filter(record -> pause());
        } else if (!shape.equals("plain")) {
            all = all.keyBy(record -> record).reduce((old, record) -> record);
        }
        all.sinkTo(new DiscardingSink<>());
    }

    private static void repeat(String record, Collector<String> output) {
        for (int copy = 0; copy < 200; copy++) {
            output.collect(record);
        }
    }

    private static boolean pause() throws InterruptedException {
        Thread.sleep(50);
        return true;
    }
}
