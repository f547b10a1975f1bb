<?xml version="1.0" encoding="UTF-8"?>
<!-- Kafka's metadata shell, for the folder that KAFKA_SHELL_LIBS names. 4.3.0 is its newest published version.
     Nothing here is shipped with Pollux. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>pollux.tests</groupId>
  <artifactId>kafka-shell-reference</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>org.apache.kafka</groupId><artifactId>kafka-shell</artifactId><version>4.3.0</version>
      <!-- The jar has 70 MB, and the shell does not use it. -->
      <exclusions><exclusion><groupId>org.rocksdb</groupId><artifactId>rocksdbjni</artifactId></exclusion></exclusions>
    </dependency>
  </dependencies>
</project>
