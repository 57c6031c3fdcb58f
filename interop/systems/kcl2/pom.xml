<?xml version="1.0" encoding="UTF-8"?>
<!-- Version 2 of the Kinesis Client Library. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>milepost.interop</groupId>
  <artifactId>kcl2</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>software.amazon.kinesis</groupId>
      <artifactId>amazon-kinesis-client</artifactId>
      <version>2.7.2</version>
      <!-- Needed only for a schema registry, and larger than all the rest. -->
      <exclusions>
        <exclusion>
          <groupId>software.amazon.glue</groupId>
          <artifactId>*</artifactId>
        </exclusion>
      </exclusions>
    </dependency>
    <!-- KCL needs it, and would get it only through the excluded libraries. -->
    <dependency>
      <groupId>software.amazon.awssdk</groupId>
      <artifactId>arns</artifactId>
      <version>2.33.0</version>
    </dependency>
    <dependency>
      <groupId>org.slf4j</groupId>
      <artifactId>slf4j-simple</artifactId>
      <version>2.0.17</version>
    </dependency>
  </dependencies>
</project>
