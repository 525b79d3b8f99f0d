#!/usr/bin/env bash
# Tests the SDKs in sdk/. Usage:
#
#     sdk.sh LANGUAGE PROGRAM   tests one SDK and its adapters
#     sdk.sh all PROGRAM        runs each scenario of sdk/tests once, with mixed SDKs
#     sdk.sh each PROGRAM       runs each scenario with each SDK
#     sdk.sh services PROGRAM   restarts the replicas of each example service
#     sdk.sh examples PROGRAM   has the plain HTTP clients contend through faults
#     sdk.sh guides PROGRAM     runs the code of the guides with each SDK
#     sdk.sh fleet PROGRAM      takes nginx, a browser and Python through bad releases and outages
#     sdk.sh full-fleet PROGRAM does that with each SDK, cuts each member off, and adds canaries
#     sdk.sh crashes PROGRAM [OPTION...]
#                               kills and freezes lock holders in every SDK
set -euo pipefail
. "$(dirname "$0")/../../scripts/tools.sh"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
QUORATE_PROGRAM=$(realpath "$2")
export QUORATE_PROGRAM
cd "$root"
languages=(python typescript go java rust)
drivers=("${languages[@]}" python-threads)
mixed=$(IFS=+ && echo "${drivers[*]}")

case $1 in
all)
    sdk/tests/run.sh --quiet --sdk "$mixed" --example shell --seed="$(test_seed)"
    ;;
examples)
    sdk/tests/run.sh scenarios/test_example_clients.py --quiet --numprocesses=2 \
        --example={shell,ruby,php,csharp}
    ;;
crashes)
    ulimit -n "$(ulimit -Hn)"
    sdk/tests/run.sh crashes --quiet --numprocesses=0 --show-capture=no --sdk "$mixed" "${@:3}"
    ;;
each)
    sdk/tests/run.sh --quiet "${drivers[@]/#/--sdk=}"
    ;;
services)
    sdk/tests/run.sh services --numprocesses=0 "${languages[@]/#/--service=}"
    ;;
guides)
    sdk/tests/run.sh guides --quiet --numprocesses=0 "${languages[@]/#/--guide=}"
    ;;
fleet | full-fleet)
    options=(fleet/test_fleet.py --follower=python)
    [ "$1" = fleet ] || options=(fleet --cut-each "${languages[@]/#/--follower=}")
    CHROMIUM=$(browser) NODE_PACKAGES=$tools/node sdk/tests/run.sh --numprocesses=0 "${options[@]}"
    ;;
python)
    python=$tools/python-sdk/bin/python
    cd sdk/python
    # The tests run against the installed package. We install from a copy because pip writes into
    # the source tree, and we skip __pycache__ because other suites may be creating and renaming
    # files there.
    mkdir "$work/sources"
    find . -name __pycache__ -prune -o -type f -print | tar -cf - -T - | tar -xf - -C "$work/sources"
    "$python" -m pip install --quiet --no-index --no-deps --no-build-isolation \
        --target "$work/site" "$work/sources"
    export PYTHONPATH=$work/site
    "$python" -m pdoc -d google -o "$work/reference" quorate_client quorate_client.testing
    "$python" -m pytest --quiet -p no:cacheprovider tests
    ;;
typescript)
    scripts/typescript_build.sh
    cd sdk/typescript/tests
    npm run --silent docs -- --out "$work/reference"
    npm test --silent
    ;;
go)
    for module in sdk/go sdk/go/gocron; do
        go -C "$module" doc -all >"$work/reference"
        CGO_ENABLED=1 go -C "$module" test -race -count=1 ./...
    done
    ;;
java)
    scripts/java_build.sh
    cd sdk/java/tests/target
    # These tests start their own member with the SDK's helper.
    QUORATE='' java -XX:TieredStopAtLevel=1 -cp "test-classes:$(cat classpath)" \
        org.junit.platform.console.ConsoleLauncher execute --scan-classpath --fail-if-no-tests \
        --disable-banner --disable-ansi-colors
    ;;
*) echo "no such SDK: $1" >&2 && exit 2 ;;
esac
