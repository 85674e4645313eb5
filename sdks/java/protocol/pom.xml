<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>holdfast</groupId>
    <artifactId>holdfast-parent</artifactId>
    <version>0.18.0</version>
  </parent>
  <artifactId>holdfast-protocol</artifactId>
  <description>The generated stubs, which are released only inside holdfast-client.</description>

  <properties>
    <module.name>holdfast.protocol</module.name>
    <grpc.version>1.86.0</grpc.version>
    <protobuf.version>4.37.1</protobuf.version>
    <maven.install.skip>true</maven.install.skip>
    <maven.javadoc.skip>true</maven.javadoc.skip>
  </properties>

  <dependencies>
    <dependency>
      <groupId>io.grpc</groupId>
      <artifactId>grpc-netty</artifactId>
      <version>${grpc.version}</version>
    </dependency>
    <dependency>
      <groupId>io.grpc</groupId>
      <artifactId>grpc-protobuf</artifactId>
      <version>${grpc.version}</version>
    </dependency>
    <dependency>
      <groupId>io.grpc</groupId>
      <artifactId>grpc-stub</artifactId>
      <version>${grpc.version}</version>
    </dependency>
    <dependency>
      <groupId>com.google.protobuf</groupId>
      <artifactId>protobuf-java</artifactId>
      <version>${protobuf.version}</version>
    </dependency>
  </dependencies>

  <build>
    <plugins>
      <!-- The stubs get a private package here. Relocating holdfast.v1 would also rename the gRPC services. -->
      <plugin>
        <artifactId>maven-antrun-plugin</artifactId>
        <version>3.2.0</version>
        <executions>
          <execution>
            <phase>initialize</phase>
            <goals>
              <goal>run</goal>
            </goals>
          </execution>
        </executions>
        <configuration>
          <target>
            <copy todir="${project.build.directory}/proto" encoding="UTF-8">
              <fileset dir="${repository.root}/proto" includes="holdfast/v1/*.proto" excludes="**/admin_*"/>
              <filterchain>
                <replaceregex pattern="(java_package = .)holdfast.v1" replace="\1holdfast.client.internal.wire"/>
              </filterchain>
            </copy>
            <!-- gRPC and protobuf lack the Maven metadata by which scanners recognise a bundled library. -->
            <macrodef name="describe">
              <attribute name="group"/>
              <attribute name="artifact"/>
              <attribute name="version"/>
              <sequential>
                <echo file="${project.build.outputDirectory}/META-INF/maven/@{group}/@{artifact}/pom.properties"
                    message="groupId=@{group}&#10;artifactId=@{artifact}&#10;version=@{version}&#10;"/>
              </sequential>
            </macrodef>
            <describe group="io.grpc" artifact="grpc-core" version="${grpc.version}"/>
            <describe group="io.grpc" artifact="grpc-netty" version="${grpc.version}"/>
            <describe group="io.grpc" artifact="grpc-protobuf" version="${grpc.version}"/>
            <describe group="com.google.protobuf" artifact="protobuf-java" version="${protobuf.version}"/>
          </target>
        </configuration>
      </plugin>
      <plugin>
        <groupId>io.github.ascopes</groupId>
        <artifactId>protobuf-maven-plugin</artifactId>
        <version>5.1.14</version>
        <executions>
          <execution>
            <goals>
              <goal>generate</goal>
            </goals>
          </execution>
        </executions>
        <configuration>
          <protoc>${protobuf.version}</protoc>
          <sourceDirectories>
            <sourceDirectory>${project.build.directory}/proto</sourceDirectory>
          </sourceDirectories>
          <plugins>
            <plugin kind="binary-maven">
              <groupId>io.grpc</groupId>
              <artifactId>protoc-gen-grpc-java</artifactId>
              <version>${grpc.version}</version>
            </plugin>
          </plugins>
        </configuration>
      </plugin>
    </plugins>
  </build>
</project>
