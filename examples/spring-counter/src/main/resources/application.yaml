holdfast:
  server: localhost:7420
  client-name: ${spring.application.name}
spring:
  application:
    name: counter
  jpa:
    open-in-view: false
  datasource:
    url: jdbc:postgresql://localhost/shop
