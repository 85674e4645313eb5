holdfast:
  server: localhost:7420
spring:
  jpa:
    open-in-view: false
  datasource:
    url: jdbc:postgresql://localhost/shop
