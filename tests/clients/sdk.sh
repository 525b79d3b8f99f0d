#!/usr/bin/env bash
# Tests the SDKs in sdk/.
#
#     sdk.sh LANGUAGE URL   runs the tests of one SDK and its adapters with the member at URL
#     sdk.sh all PROGRAM    plays the scenarios of sdk/tests, with all SDKs on the same locks
set -euo pipefail
. "$(dirname "$0")/tools.sh"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
[ "$1" = all ] || export QUORATE=$2

case $1 in
all)
    packages=(python typescript rust)
    ! has go || packages+=(go)
    ! has mvn || packages+=(java)
    sdk/tests/run.py --program "$2" --mixed "${packages[@]}"
    # A run without one of the SDKs does not count as passed.
    need go mvn
    ;;
python)
    cd sdk/python
    ruff format --check --no-cache src tests
    mypy --cache-dir "$work"
    python3 tests/test_client.py
    ;;
typescript)
    cd sdk/typescript
    npm install --silent --ignore-scripts --no-audit --no-fund --prefer-offline
    npm test
    ;;
go)
    for module in sdk/go sdk/go/gocron; do
        go -C "$module" vet ./...
        CGO_ENABLED=1 go -C "$module" test -race -count=1 ./...
    done
    ;;
java)
    # The suite "all" compiles in sdk/java at the same time, so this one takes a copy. In one build,
    # the adapter finds the SDK without an installation into the user's Maven repository.
    mkdir -p "$work/client" "$work/shedlock"
    cp -r sdk/java/{pom.xml,src} "$work/client"
    cp -r sdk/java/shedlock/{pom.xml,src} "$work/shedlock"
    cat >"$work/pom.xml" <<XML
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>quorate</groupId>
  <artifactId>tests</artifactId>
  <version>0</version>
  <packaging>pom</packaging>
  <modules>
    <module>client</module>
    <module>shedlock</module>
  </modules>
</project>
XML
    mvn --batch-mode --no-transfer-progress --file "$work" test
    ;;
*) echo "no such SDK: $1" >&2 && exit 2 ;;
esac
