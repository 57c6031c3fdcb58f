package milepost;

import static org.junit.jupiter.api.Assertions.*;

import java.util.*;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.junit.jupiter.api.*;
import org.junit.jupiter.api.extension.RegisterExtension;

/** What the examples of the jar do not show. `stories/test_packages.py` runs it. */
class ExtensionTest {
    @RegisterExtension
    static final MilepostServer kafka = new MilepostServer(Map.of("num.partitions", "3"));

    static String address;

    @BeforeAll
    static void rememberTheAddress() {
        address = kafka.getBootstrapServers();
    }

    @AfterAll
    static void theServerOutlivesANestedClass() {
        assertEquals(address, kafka.getBootstrapServers());
    }

    @Test
    void aResetRemovesTheDataAndKeepsTheSettings() throws Exception {
        for (String name : List.of("before", "after")) {
            try (Admin admin = Admin.create(Map.of("bootstrap.servers", address))) {
                var topic = new NewTopic(name, Optional.empty(), Optional.empty());
                assertEquals(3, admin.createTopics(List.of(topic)).numPartitions(name).get());
                assertEquals(Set.of(name), admin.listTopics().names().get());
            }
            kafka.reset();
        }
    }

    @Test
    void aSweepReportsTheFailureOfATest() {
        var report = kafka.eachFault(server -> fail("no orders at " + server.getBootstrapServers()));
        assertTrue(!report.passed() && report.text().contains("no orders at 127.0.0.1:"), report.text());
        assertTrue(report.text().contains("ExtensionTest#aSweepReportsTheFailureOfATest"), report.text());
    }

    @Test
    void jsonKeepsEveryCharacter() {
        var value = Map.of("a \"\\\n\u00e9}", Arrays.asList(-1L, true, null, Map.of(), ", "));
        assertEquals(value, Json.read(Json.write(value)));
        assertEquals("\"\\\n\t", Json.read("\"\\\"\\\\\\n\\t\""));
    }

    @Nested
    class Inner {
        @Test
        void refusalsAndVerdictsHaveTheirReasons() {
            var error = assertThrows(IllegalArgumentException.class, () -> kafka.fault("rebalance", Map.of("group", "absent")));
            assertTrue(error.getMessage().contains("absent"), error.getMessage());
            assertEquals("nothing_consumed", kafka.verdict().findings().get(0).get("kind"));
        }
    }
}
