holdfast:
  server: localhost:7420
  client-name: ${spring.application.name}
spring:
  application:
    name: counter
  datasource:
    url: jdbc:postgresql://localhost/shop
