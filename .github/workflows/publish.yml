# Uploads a release to the package registries once a maintainer has published its draft. Each
# registry has its own job, so you can fix a credential and rerun only the job that failed. See
# RELEASING.md for the credentials.
name: Publish

on:
  release:
    types: [published]

permissions:
  contents: read

env:
  GH_REPO: ${{ github.repository }}
  TAG: ${{ github.event.release.tag_name }}

jobs:
  image-and-chart:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: read
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - run: gh release download "$TAG" --pattern '*-image.tar' --pattern 'quorate-chart-*.tgz'
      - name: Log in
        run: |
          skopeo login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
      # Registry paths must be lowercase.
      - name: Push
        run: |
          version=${TAG#v}
          skopeo copy --all --preserve-digests "oci-archive:quorate-$version-image.tar" \
            "docker://ghcr.io/${GITHUB_REPOSITORY,,}:$version"
          helm push "quorate-chart-$version.tgz" "oci://ghcr.io/${GITHUB_REPOSITORY_OWNER,,}/charts"

  pypi:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        package: [client, server]
    # PyPI won't let two projects that don't exist yet trust the same environment.
    environment: pypi-${{ matrix.package }}
    permissions:
      contents: read
      id-token: write
    steps:
      - run: gh release download "$TAG" --dir dist --pattern 'quorate_${{ matrix.package }}-*.whl'
        env:
          GH_TOKEN: ${{ github.token }}
      - uses: pypa/gh-action-pypi-publish@release/v1
        with: { skip-existing: true }

  npm:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: read
      id-token: write
    steps:
      - uses: actions/checkout@v5
      # Trusted publishing needs npm 11.5.1 or later.
      - uses: actions/setup-node@v5
        with: { node-version: 26 }
      - run: gh release download "$TAG" --dir dist --pattern '*.tgz'
        env:
          GH_TOKEN: ${{ github.token }}
      - run: deploy/publish-npm.sh dist

  maven:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 25
          server-id: central
          # These are the names of environment variables.
          server-username: MAVEN_CENTRAL_USERNAME
          server-password: MAVEN_CENTRAL_PASSWORD
      - uses: stCarolas/setup-maven@v5
        with: { maven-version: 3.10.3 }
      - run: |
          mvn --batch-mode --file sdk/java --activate-profiles release,central -Dmaven.test.skip \
            -Dproject.build.outputTimestamp="$(git log -1 --format=%ct)" deploy
        env:
          MAVEN_CENTRAL_USERNAME: ${{ secrets.MAVEN_CENTRAL_USERNAME }}
          MAVEN_CENTRAL_PASSWORD: ${{ secrets.MAVEN_CENTRAL_PASSWORD }}
          MAVEN_GPG_KEY: ${{ secrets.MAVEN_GPG_KEY }}
          MAVEN_GPG_PASSPHRASE: ${{ secrets.MAVEN_GPG_PASSPHRASE }}

  crates:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
      - run: rustup toolchain install
      # Skip any crates that an earlier attempt already uploaded.
      - run: |
          for crate in quorate-text quorate-tls quorate-dial quorate-client; do
            cargo info --registry crates-io "$crate@${TAG#v}" || cargo publish --locked -p "$crate"
          done
        env:
          CARGO_REGISTRY_TOKEN: ${{ secrets.CARGO_REGISTRY_TOKEN }}

  # Go finds the versions of a module in a subdirectory through tags that start with its path.
  go:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v5
      - run: |
          git ls-files sdk/go | sed -n 's,/go\.mod$,,p' | while read -r module; do
            git push origin "HEAD:refs/tags/$module/$TAG"
          done
