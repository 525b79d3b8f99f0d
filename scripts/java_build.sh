#!/usr/bin/env bash
# Builds the Java SDK with its tests, its API reference and its example service. Several suites need
# the result, and Maven is slow. So they share one run, until a source changes.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/tools.sh
mkdir -p sdk/java/target
if has flock; then
    exec 9>sdk/java/target/lock
    flock 9
fi

stamp=sdk/java/target/built
sources=$(find sdk/java examples/java sdk/tests/deadlines.json \
    -name target -prune -o -type f -exec cksum {} + | sort)
[ "$sources" != "$(cat "$stamp" 2>/dev/null)" ] || exit 0
rm -f "$stamp"
# A short run gains nothing from the optimising compiler or a concurrent collector.
export JAVA_TOOL_OPTIONS="${JAVA_TOOL_OPTIONS:-} -XX:TieredStopAtLevel=1 -XX:+UseSerialGC"
maven --no-transfer-progress --file sdk/java --activate-profiles check,release -DskipTests package
echo "$sources" >"$stamp"
