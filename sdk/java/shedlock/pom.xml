<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>

  <parent>
    <groupId>quorate</groupId>
    <artifactId>quorate-parent</artifactId>
    <version>0.2.0</version>
  </parent>
  <artifactId>quorate-shedlock</artifactId>
  <name>Quorate for ShedLock</name>
  <description>ShedLock lock provider backed by Quorate</description>

  <dependencies>
    <dependency>
      <groupId>quorate</groupId>
      <artifactId>quorate-client</artifactId>
      <version>${project.version}</version>
    </dependency>
    <dependency>
      <groupId>net.javacrumbs.shedlock</groupId>
      <artifactId>shedlock-core</artifactId>
      <version>${shedlock.version}</version>
      <scope>provided</scope>
    </dependency>
  </dependencies>
</project>
