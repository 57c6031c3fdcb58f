<?xml version="1.0" encoding="UTF-8"?>
<!-- The program pulsar-client, which publishes the saved copy of a skipped entry. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>milepost.interop</groupId>
  <artifactId>pulsar-tools</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <properties>
    <pulsar.version>4.0.6</pulsar.version>
  </properties>
  <!-- Without Pulsar's own choice of versions, the jars of OpenTelemetry do not fit together. -->
  <dependencyManagement>
    <dependencies>
      <dependency>
        <groupId>org.apache.pulsar</groupId>
        <artifactId>pulsar</artifactId>
        <version>${pulsar.version}</version>
        <type>pom</type>
        <scope>import</scope>
      </dependency>
    </dependencies>
  </dependencyManagement>
  <dependencies>
    <dependency>
      <groupId>org.apache.pulsar</groupId>
      <artifactId>pulsar-client-tools</artifactId>
      <version>${pulsar.version}</version>
    </dependency>
  </dependencies>
</project>
