#!/usr/bin/env bash
# Compares the feature flags of the member at $1 with flagd's evaluator, and follows them with
# OpenFeature's web provider: node/flags.test.mjs.
set -euo pipefail
. "$(dirname "$0")/../../scripts/tools.sh"
QUORATE=$1 NODE_PACKAGES=$tools/node node --experimental-eventsource --test "$root/tests/clients/node/flags.test.mjs"
