# Each group arrives as one pull request a week. New major versions are taken by hand.
version: 2
updates:
  - package-ecosystem: npm
    directories: [/, /examples, /test/e2e/examples/nestjs-queue, /test/e2e/examples/orms, /test/e2e/examples/fencing/drivers]
    schedule:
      interval: weekly
    groups:
      patches:
        update-types: [patch]
      minor-versions:
        update-types: [minor]
    ignore:
      - dependency-name: '*'
        update-types: [version-update:semver-major]
      - dependency-name: '@holdfast/*'
      # Version 4 cannot be loaded from CommonJS, and refuses lone surrogates, which stored fingerprints may contain.
      - dependency-name: canonicalize

  - package-ecosystem: gomod
    directories: [/sdks/go/grpcdriver, /examples/transfer, /test/bench/go, /test/e2e/sdks]
    schedule:
      interval: weekly
    groups:
      go:
        patterns: ['*']
    ignore:
      - dependency-name: holdfast*

  # The client's jar contains gRPC, Netty and protobuf, so their security fixes reach users only through a release.
  - package-ecosystem: maven
    directories: [/sdks/java, /examples/spring-counter, /test/support/java]
    schedule:
      interval: weekly
    groups:
      java:
        patterns: ['*']
    ignore:
      - dependency-name: '*'
        update-types: [version-update:semver-major]
      - dependency-name: holdfast:*

  - package-ecosystem: pip
    directory: /sdks/python
    schedule:
      interval: weekly
    # The SDK's lower bounds must not rise with every release.
    versioning-strategy: increase-if-necessary

  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: weekly
    groups:
      actions:
        patterns: ['*']
