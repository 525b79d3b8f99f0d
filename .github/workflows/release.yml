# Builds the artifacts for a tag and attaches them to a draft release. Nothing is public until a
# maintainer publishes that draft, which starts publish.yml. Running this workflow by hand rehearses
# everything except the draft. See RELEASING.md.
name: Release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
      - run: rustup toolchain install
      - name: Check the repository's address
        run: |
          grep -qxF "module github.com/$GITHUB_REPOSITORY/sdk/go" sdk/go/go.mod ||
            { echo "::error::Run make address REPOSITORY=github.com/$GITHUB_REPOSITORY"; exit 1; }
      - name: Check that the tag matches the version
        if: github.ref_type == 'tag'
        run: |
          version=$(cargo pkgid | sed 's/.*[#@]//')
          [ "$GITHUB_REF_NAME" = "v$version" ] ||
            { echo "::error::The tag is $GITHUB_REF_NAME, but the version is $version"; exit 1; }
      - name: Check that the Rust SDK builds from its packages
        run: cargo package --locked -p quorate-text -p quorate-tls -p quorate-dial -p quorate-client

  test:
    needs: check
    uses: ./.github/workflows/test.yml

  # Some campaigns depend on the runner's speed, so the draft doesn't wait for them. The maintainer
  # reads their results before publishing it.
  nightly:
    needs: check
    uses: ./.github/workflows/nightly.yml

  dist:
    needs: check
    runs-on: ubuntu-24.04
    container:
      # The release image gets its C library from this version of Debian.
      image: rust:1.100-bookworm
      options: --init
    timeout-minutes: 300
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-go@v6
        with: { go-version: "1.27", cache: false }
      - uses: actions/setup-node@v5
        with: { node-version: 26 }
      - uses: actions/setup-python@v6
        with: { python-version-file: .python-version }
      - uses: actions/setup-java@v5
        with: { distribution: temurin, java-version: 25 }
      - uses: stCarolas/setup-maven@v5
        with: { maven-version: 3.10.3 }
      - run: |
          apt-get update
          apt-get install --yes qemu-user-static
          git config --global --add safe.directory "$PWD"
          rustup toolchain install
      - run: make dist dist-check
      - uses: actions/upload-artifact@v6
        with: { name: dist-linux, path: dist, if-no-files-found: error }

  macos:
    needs: check
    runs-on: macos-15
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
      - run: rustup toolchain install
      - run: deploy/dist-macos.sh
      - uses: actions/upload-artifact@v6
        with: { name: dist-macos, path: dist, if-no-files-found: error }

  draft:
    needs: [test, dist, macos]
    # If the macOS build fails, we release without its archive.
    if: >-
      !cancelled() && github.event_name == 'push'
      && needs.test.result == 'success' && needs.dist.result == 'success'
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v7
        with: { pattern: dist-*, merge-multiple: true, path: dist }
      - name: Add the macOS archive to the checksums
        if: needs.macos.result == 'success'
        working-directory: dist
        run: sha256sum quorate-*-darwin-* >>SHA256SUMS
      - run: |
          gh release create "$GITHUB_REF_NAME" dist/* --draft --verify-tag --title "$GITHUB_REF_NAME" \
            --notes "See the [changelog](https://github.com/$GH_REPO/blob/$GITHUB_REF_NAME/CHANGELOG.md)."
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
