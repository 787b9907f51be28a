<?xml version="1.0" encoding="UTF-8"?>
<!-- Names the jars that scripts/install-test-peers copies to .cache/msk-signer/libs. Nothing is built from it. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>corelog.tests</groupId>
  <artifactId>msk-signer-peer</artifactId>
  <version>1</version>
  <dependencies>
    <dependency>
      <groupId>software.amazon.msk</groupId>
      <artifactId>aws-msk-iam-auth</artifactId>
      <version>2.4.0</version>
    </dependency>
  </dependencies>
</project>
