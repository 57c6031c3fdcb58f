import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import software.amazon.awssdk.auth.credentials.AwsBasicCredentials;
import software.amazon.awssdk.auth.credentials.StaticCredentialsProvider;
import software.amazon.awssdk.awscore.client.builder.AwsAsyncClientBuilder;
import software.amazon.awssdk.awscore.client.builder.AwsClientBuilder;
import software.amazon.awssdk.http.async.SdkAsyncHttpClient;
import software.amazon.awssdk.http.nio.netty.NettyNioAsyncHttpClient;
import software.amazon.awssdk.regions.Region;
import software.amazon.awssdk.services.cloudwatch.CloudWatchAsyncClient;
import software.amazon.awssdk.services.dynamodb.DynamoDbAsyncClient;
import software.amazon.awssdk.services.kinesis.KinesisAsyncClient;
import software.amazon.kinesis.common.ConfigsBuilder;
import software.amazon.kinesis.common.InitialPositionInStream;
import software.amazon.kinesis.common.InitialPositionInStreamExtended;
import software.amazon.kinesis.coordinator.Scheduler;
import software.amazon.kinesis.exceptions.InvalidStateException;
import software.amazon.kinesis.exceptions.ShutdownException;
import software.amazon.kinesis.leases.LeaseManagementConfig;
import software.amazon.kinesis.lifecycle.events.InitializationInput;
import software.amazon.kinesis.lifecycle.events.LeaseLostInput;
import software.amazon.kinesis.lifecycle.events.ProcessRecordsInput;
import software.amazon.kinesis.lifecycle.events.ShardEndedInput;
import software.amazon.kinesis.lifecycle.events.ShutdownRequestedInput;
import software.amazon.kinesis.metrics.NullMetricsFactory;
import software.amazon.kinesis.processor.ShardRecordProcessor;
import software.amazon.kinesis.processor.SingleStreamTracker;
import software.amazon.kinesis.retrieval.KinesisClientRecord;
import software.amazon.kinesis.retrieval.polling.PollingConfig;

/**
 * A worker of KCL 2 or 3 for a stream with one shard. Its arguments are ENDPOINT TABLE STREAM COUNT.
 *
 * <p>It reads COUNT messages, makes a checkpoint, prints them, and ends. With a count of 0, it prints a line when it has its lease. It
 * always ends with its standard input.
 */
public final class Worker implements ShardRecordProcessor {
    private static final long FAILOVER_MS = 1500;
    private static final long LEADER_MS = 1000;

    private final int count;
    private final List<String> messages = new ArrayList<>();

    private Worker(int count) {
        this.count = count;
    }

    public static void main(String[] arguments) throws Exception {
        URI endpoint = URI.create(arguments[0]);
        String stream = arguments[2];
        int count = Integer.parseInt(arguments[3]);
        SdkAsyncHttpClient http = NettyNioAsyncHttpClient.create();
        KinesisAsyncClient kinesis = client(KinesisAsyncClient.builder(), endpoint, http);
        ConfigsBuilder configs = new ConfigsBuilder(
                new SingleStreamTracker(stream, InitialPositionInStreamExtended.newInitialPosition(InitialPositionInStream.TRIM_HORIZON)),
                arguments[1],
                kinesis,
                client(DynamoDbAsyncClient.builder(), endpoint, http),
                client(CloudWatchAsyncClient.builder(), endpoint, http),
                "worker-1",
                () -> new Worker(count));
        Scheduler scheduler = new Scheduler(
                configs.checkpointConfig(),
                configs.coordinatorConfig().shardConsumerDispatchPollIntervalMillis(100),
                leases(configs),
                configs.lifecycleConfig(),
                configs.metricsConfig().metricsFactory(new NullMetricsFactory()),
                configs.processorConfig(),
                configs.retrievalConfig().retrievalSpecificConfig(new PollingConfig(stream, kinesis)));
        new Thread(scheduler).start();
        System.in.readAllBytes();
        Runtime.getRuntime().halt(0);
    }

    private static <B extends AwsClientBuilder<B, C> & AwsAsyncClientBuilder<B, C>, C> C client(
            B builder, URI endpoint, SdkAsyncHttpClient http) {
        return builder.endpointOverride(endpoint)
                .region(Region.EU_WEST_1)
                .credentialsProvider(StaticCredentialsProvider.create(AwsBasicCredentials.create("story", "story")))
                .httpClient(http)
                .build();
    }

    private static LeaseManagementConfig leases(ConfigsBuilder configs) {
        LeaseManagementConfig leases = configs.leaseManagementConfig().failoverTimeMillis(FAILOVER_MS);
        // Since version 3, KCL would ask the metadata service of EC2 for these metrics, whatever the environment says.
        if (!Scheduler.class.getProtectionDomain().getCodeSource().getLocation().getPath().contains("/amazon-kinesis-client-2.")) {
            leases.workerUtilizationAwareAssignmentConfig().disableWorkerMetrics(true).workerMetricsReporterFreqInMillis(LEADER_MS);
            leases.leaseAssignmentIntervalMillis(LEADER_MS / 2);
            leases.dynamoDbLockBasedLeaderLeaseDurationInMillis(LEADER_MS).dynamoDbLockBasedLeaderHeartbeatPeriodInMillis(LEADER_MS / 4);
        }
        return leases;
    }

    @Override
    public void initialize(InitializationInput input) {
        if (count == 0) {
            System.out.println("reading");
        }
    }

    @Override
    public void processRecords(ProcessRecordsInput input) {
        for (KinesisClientRecord record : input.records()) {
            messages.add(StandardCharsets.UTF_8.decode(record.data()).toString());
            if (messages.size() == count) {
                try {
                    input.checkpointer().checkpoint(record.sequenceNumber(), record.subSequenceNumber());
                } catch (ShutdownException | InvalidStateException error) {
                    // The lease has expired on a busy machine. The next processor reads these messages again.
                    error.printStackTrace();
                    return;
                }
                System.out.println(String.join(" ", messages));
                Runtime.getRuntime().halt(0);
            }
        }
    }

    @Override
    public void leaseLost(LeaseLostInput input) {}

    @Override
    public void shardEnded(ShardEndedInput input) {}

    @Override
    public void shutdownRequested(ShutdownRequestedInput input) {}
}
