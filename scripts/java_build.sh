#!/usr/bin/env bash
# Builds the Java SDK along with its tests, API reference, example service, and benchmarks.
#
# Several suites need these and Maven is slow, so they all share one build until a source file
# changes.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/tools.sh
mkdir -p sdk/java/target
if has flock; then
    exec 9>sdk/java/target/lock
    flock 9
fi

stamp=sdk/java/target/built
sources=$(find sdk/java examples/java bench/sdk/java sdk/tests/{deadlines,decisions,responses}.json \
    -name target -prune -o -type f -exec cksum {} + | sort)
[ "$sources" != "$(cat "$stamp" 2>/dev/null)" ] || exit 0
rm -f "$stamp"
# The run is too short to benefit from the optimizing compiler or a concurrent garbage collector.
export JAVA_TOOL_OPTIONS="${JAVA_TOOL_OPTIONS:-} -XX:TieredStopAtLevel=1 -XX:+UseSerialGC"
maven --no-transfer-progress --file sdk/java --activate-profiles check,bench,release \
    -DskipTests package
echo "$sources" >"$stamp"
