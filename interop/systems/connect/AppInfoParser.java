package org.apache.kafka.common.utils;

/** Kafka 4.4 has moved this class. The plugins of 4.3 in the pom ask it for their version, and use nothing else of it. */
public final class AppInfoParser {
    private AppInfoParser() {}

    public static String getVersion() {
        return "4.3.1";
    }
}
