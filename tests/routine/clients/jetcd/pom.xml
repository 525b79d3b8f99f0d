<?xml version="1.0" encoding="UTF-8"?>
<!-- Dependencies for Driver.java. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>quorate</groupId>
  <artifactId>routine-jetcd</artifactId>
  <version>0</version>
  <dependencyManagement>
    <dependencies>
      <!-- Pin Netty so that Maven doesn't mix 4.1 (from gRPC) with 4.2 (from Vert.x). -->
      <dependency>
        <groupId>io.netty</groupId>
        <artifactId>netty-bom</artifactId>
        <version>4.2.22.Final</version>
        <type>pom</type>
        <scope>import</scope>
      </dependency>
    </dependencies>
  </dependencyManagement>
  <dependencies>
    <dependency>
      <groupId>io.etcd</groupId>
      <artifactId>jetcd-core</artifactId>
      <!-- 0.8.8 depends on vertx-grpc 4.5.32, which Maven fails to find in Central. -->
      <version>0.8.7</version>
    </dependency>
    <dependency>
      <groupId>com.google.code.gson</groupId>
      <artifactId>gson</artifactId>
      <version>2.15.0</version>
    </dependency>
  </dependencies>
</project>
