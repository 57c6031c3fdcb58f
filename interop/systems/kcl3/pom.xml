<?xml version="1.0" encoding="UTF-8"?>
<!-- Version 3 of the Kinesis Client Library. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>milepost.interop</groupId>
  <artifactId>kcl3</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>software.amazon.kinesis</groupId>
      <artifactId>amazon-kinesis-client</artifactId>
      <version>3.5.1</version>
      <!-- Needed only for a schema registry, and larger than all the rest. -->
      <exclusions>
        <exclusion>
          <groupId>software.amazon.glue</groupId>
          <artifactId>*</artifactId>
        </exclusion>
      </exclusions>
    </dependency>
    <dependency>
      <groupId>org.slf4j</groupId>
      <artifactId>slf4j-simple</artifactId>
      <version>2.0.17</version>
    </dependency>
  </dependencies>
</project>
