name: Set up
description: Prepares a Linux runner for the tests, and restores its caches.

inputs:
  cache:
    description: The name of the caches. Jobs that build or install other things need another name.
    required: true

runs:
  using: composite
  steps:
    - uses: actions/setup-go@v6
      with: { go-version: "1.27", cache: false }
    - uses: actions/setup-python@v6
      with: { python-version-file: .python-version }
    - uses: actions/setup-node@v5
      with: { node-version: 26 }
    - uses: actions/setup-java@v5
      with: { distribution: temurin, java-version: 25 }
    - uses: stCarolas/setup-maven@v5
      with: { maven-version: 3.10.3 }
    - run: rustup toolchain install
      shell: bash
    - uses: Swatinem/rust-cache@v2
      with:
        shared-key: ${{ inputs.cache }}
    - uses: taiki-e/install-action@v2
      with: { tool: cargo-nextest }
    - uses: actions/cache@v5
      with:
        path: |
          ~/.cache/quorate-tools
          ~/.cache/go-build
          ~/go/pkg/mod
          ~/.m2/repository
          ~/.npm
        key: tools-${{ inputs.cache }}-${{ hashFiles('.python-version', 'scripts/*.sh', 'scripts/requirements/*.txt', '**/package-lock.json', '**/go.sum', '**/pom.xml') }}
    - name: Allow the user namespaces and the tracing that some tests need
      run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0 kernel.yama.ptrace_scope=0
      shell: bash
    - name: Start the user's systemd, which makes the cgroups of the memory tests
      run: |
        sudo loginctl enable-linger "$USER"
        echo "XDG_RUNTIME_DIR=/run/user/$UID" >> "$GITHUB_ENV"
      shell: bash
