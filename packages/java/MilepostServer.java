package milepost;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.io.InputStream;
import java.io.PrintWriter;
import java.io.StringWriter;
import java.io.UncheckedIOException;
import java.net.HttpURLConnection;
import java.net.Proxy;
import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.junit.jupiter.api.extension.AfterAllCallback;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.ExtensionContext;

/**
 * A Kafka-compatible server for the tests of a class, with temporary data and a free port:
 *
 * <pre>{@code
 * @RegisterExtension
 * static final MilepostServer kafka = new MilepostServer();
 * }</pre>
 *
 * Without JUnit, call {@link #start()} and {@link #close()}. The server also ends with this process, even if that is killed.
 */
public final class MilepostServer implements BeforeAllCallback, AfterAllCallback, AutoCloseable {
    private static final Pattern READY = Pattern.compile("milepost ready listen=(\\S+) control=(\\S+)");
    /** How much of a failure the report shows. The rest of a stack trace is that of JUnit. */
    private static final int TRACE_LINES = 15;
    /** Unpacked once for all servers, because that takes longer than a start. */
    private static Path program;

    private final Map<String, String> settings;
    private Process process;
    /** The server belongs to a run of {@link #eachFault}, which ends it. */
    private boolean isOfRun;
    private String address;
    private String control;
    /** How many test classes use the server: JUnit also calls an extension for each nested class. */
    private int classes;

    /**
     * What the consumers did: {@code assertTrue(verdict.passed(), verdict.text())}.
     *
     * @param passed whether no finding fails the test
     * @param finished whether all records are consumed and committed, and all requested rebalances are over
     * @param text the verdict in words
     * @param findings the findings, each with the fields of its JSON object, such as {@code kind} and {@code count}
     */
    public record Verdict(boolean passed, boolean finished, String text, List<Map<?, ?>> findings) {}

    /**
     * The result of {@link #eachFault}: {@code assertTrue(report.passed(), report.text())}.
     *
     * @param passed whether all runs have passed
     * @param text the table of the mistakes, and the failures
     * @param mistakes the rows of that table, each with {@code mistake}, {@code status} and {@code detail}
     */
    public record Report(boolean passed, String text, List<Map<?, ?>> mistakes) {}

    /** Writes some dozens of records, and runs the consumer until the verdict is finished. */
    @FunctionalInterface
    public interface ConsumerTest {
        /** An exception or a failed assertion fails the run. */
        void run(MilepostServer server) throws Exception;
    }

    /** A server with default settings. */
    public MilepostServer() {
        this(Map.of());
    }

    /** A server with these settings, by their Kafka names, such as {@code num.partitions}. */
    public MilepostServer(Map<String, String> settings) {
        this.settings = Map.copyOf(settings);
    }

    /** The address for clients. It never changes. */
    public String getBootstrapServers() {
        requireStarted();
        return address;
    }

    /** The address for faults and verdicts, which other processes expect in {@code MILEPOST_CONTROL}. */
    public String getControlUrl() {
        requireStarted();
        return control;
    }

    /** Starts the server, unless it is running. */
    public synchronized void start() {
        if (process != null || isOfRun) {
            return;
        }
        try {
            process = spawn(List.of());
            if (!readReady(process.inputReader().readLine())) {
                close();
                throw new IOException("the server did not start; standard error has the reason");
            }
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    /** Calls the test once under each scenario, each time with a new server that has the settings of this one. */
    public Report eachFault(ConsumerTest test) {
        return eachFault(Map.of(), test);
    }

    /**
     * The same with options, which are the flags of {@code milepost test --each-fault}: {@code consumer}, {@code scenario}, {@code also},
     * {@code group}, {@code allow} and {@code forbid}.
     */
    public Report eachFault(Map<String, ?> options, ConsumerTest test) {
        var caller = StackWalker.getInstance()
                .walk(frames -> frames.filter(one -> !one.getClassName().equals(getClass().getName())).findFirst().orElseThrow());
        Map<String, Object> all = new HashMap<>(options);
        all.putIfAbsent("repeat-with", "mvn test '-Dtest=" + caller.getClassName() + "#" + caller.getMethodName() + "'");
        List<String> flags = new ArrayList<>(List.of("--each-fault"));
        all.forEach((name, value) -> {
            for (Object one : value instanceof List<?> list ? list : List.of(value)) {
                flags.add("--" + name + "=" + one);
            }
        });
        try {
            Process sweep = spawn(flags);
            // The end of its input ends the sweep.
            try (var input = sweep.outputWriter(UTF_8); var output = sweep.inputReader(UTF_8)) {
                for (String line = output.readLine(); line != null; line = output.readLine()) {
                    var server = new MilepostServer(settings);
                    server.isOfRun = server.readReady(line);
                    if (!server.isOfRun) {
                        var report = (Map<?, ?>) Json.read(line);
                        return new Report((Boolean) report.get("passed"), (String) report.get("text"), objects(report.get("mistakes")));
                    }
                    input.write(Json.write(server.failureOf(test)) + "\n");
                    input.flush();
                }
            }
            throw new IOException("the sweep did not run; standard error has the reason");
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        } catch (InterruptedException error) {
            Thread.currentThread().interrupt();
            throw new IllegalStateException("the sweep was interrupted", error);
        }
    }

    /**
     * Causes a fault, such as {@code fault("rebalance", Map.of("group", "billing"))}, and returns its description.
     *
     * @throws IllegalArgumentException if the server refuses it
     */
    public String fault(String name, Map<String, ?> options) {
        return (String) post("/faults/" + name, options).get("text");
    }

    /** Reports a processed record. Call it after the work and before the commit. */
    public void processed(String group, String topic, int partition, long offset) {
        post("/processed", Map.of("group", group, "topic", topic, "partition", partition, "offset", offset));
    }

    /** Judges all consumers now. */
    public Verdict verdict() {
        return verdict(Map.of());
    }

    /** Judges the consumers. The options are {@code group}, {@code wait_ms}, {@code allow} and {@code forbid}. */
    public Verdict verdict(Map<String, ?> options) {
        Map<?, ?> answer = post("/verdict", options);
        var findings = objects(answer.get("findings"));
        return new Verdict(
                (Boolean) answer.get("passed"), (Boolean) answer.get("finished"), (String) answer.get("text"), findings);
    }

    /** Removes all data, faults and observations. Close clients first. */
    public void reset() {
        post("/reset", Map.of());
    }

    /** Ends the server and removes its data. */
    @Override
    public synchronized void close() {
        if (process != null) {
            process.destroy();
            process.onExit().join();
            process = null;
        }
    }

    @Override
    public synchronized void beforeAll(ExtensionContext context) {
        classes++;
        start();
    }

    @Override
    public synchronized void afterAll(ExtensionContext context) {
        if (--classes == 0) {
            close();
        }
    }

    private static List<Map<?, ?>> objects(Object array) {
        return ((List<?>) array).stream().<Map<?, ?>>map(one -> (Map<?, ?>) one).toList();
    }

    private Process spawn(List<String> flags) throws IOException {
        List<String> command = new ArrayList<>(List.of(program().toString(), "test", "--until-eof"));
        settings.forEach((name, value) -> command.add("--set=" + name + "=" + value));
        command.addAll(flags);
        return new ProcessBuilder(command).redirectError(ProcessBuilder.Redirect.INHERIT).start();
    }

    /** Takes the addresses from a line of the program. Returns whether it has them. */
    private boolean readReady(String line) {
        Matcher ready = READY.matcher(String.valueOf(line));
        if (!ready.lookingAt()) {
            return false;
        }
        address = ready.group(1);
        control = ready.group(2);
        return true;
    }

    /** The stack trace if the test fails, or null. */
    private String failureOf(ConsumerTest test) throws InterruptedException {
        try {
            test.run(this);
        } catch (Exception | AssertionError error) {
            // A timeout of JUnit interrupts the thread, and must end all runs.
            if (error instanceof InterruptedException || Thread.currentThread().isInterrupted()) {
                throw new InterruptedException(error.toString());
            }
            var trace = new StringWriter();
            error.printStackTrace(new PrintWriter(trace));
            return String.join("\n", trace.toString().lines().limit(TRACE_LINES).toList());
        }
        return null;
    }

    private synchronized void requireStarted() {
        if (process == null && !isOfRun) {
            throw new IllegalStateException("the server is not running; is the field static, with @RegisterExtension?");
        }
    }

    private static synchronized Path program() throws IOException {
        if (program == null) {
            Path file = Files.createTempFile("milepost-", "");
            file.toFile().deleteOnExit();
            try (InputStream packed = MilepostServer.class.getResourceAsStream("program")) {
                Files.copy(packed, file, StandardCopyOption.REPLACE_EXISTING);
            }
            if (!file.toFile().setExecutable(true)) {
                throw new IOException("cannot make " + file + " executable");
            }
            program = file;
        }
        return program;
    }

    private Map<?, ?> post(String path, Map<String, ?> body) {
        try {
            var connection = (HttpURLConnection) URI.create(getControlUrl() + path).toURL().openConnection(Proxy.NO_PROXY);
            connection.setDoOutput(true);
            connection.getOutputStream().write(Json.write(body).getBytes(UTF_8));
            boolean refused = connection.getResponseCode() != HttpURLConnection.HTTP_OK;
            try (InputStream bytes = refused ? connection.getErrorStream() : connection.getInputStream()) {
                Map<?, ?> answer = (Map<?, ?>) Json.read(new String(bytes.readAllBytes(), UTF_8));
                if (refused) {
                    throw new IllegalArgumentException((String) answer.get("error"));
                }
                return answer;
            }
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }
}
