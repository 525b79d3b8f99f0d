# Each ecosystem gets one pull request per month for its minor and patch updates. The test suites'
# clients aren't listed, because we choose which versions of them to test.
version: 2
updates:
  - package-ecosystem: github-actions
    directories: [/, /.github/actions/setup]
    schedule: { interval: monthly }
    groups:
      actions: { patterns: ["*"] }

  - package-ecosystem: cargo
    directory: /
    schedule: { interval: monthly }
    groups:
      # Cargo.toml explains why these three are pinned, and they need their own review.
      storage: { patterns: [fjall, lsm-tree] }
      rust:
        exclude-patterns: [openraft, fjall, lsm-tree]
        update-types: [minor, patch]

  # These modules all build against the SDK in this repository, so they must be updated together.
  - package-ecosystem: gomod
    directories: [/sdk/go, /sdk/go/gocron, /examples/go, /bench/sdk/go, /bench/sdk/fleet]
    schedule: { interval: monthly }
    groups:
      go: { update-types: [minor, patch] }

  - package-ecosystem: maven
    directory: /sdk/java
    schedule: { interval: monthly }
    groups:
      java: { update-types: [minor, patch] }

  - package-ecosystem: npm
    directories: [/sdk/typescript, /sdk/typescript/tests, /examples/typescript]
    schedule: { interval: monthly }
    versioning-strategy: increase-if-necessary
    groups:
      typescript: { update-types: [minor, patch] }

  - package-ecosystem: pip
    directory: /sdk/python
    schedule: { interval: monthly }
    versioning-strategy: increase-if-necessary
    groups:
      python: { update-types: [minor, patch] }
