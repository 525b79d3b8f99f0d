#!/usr/bin/env bash
# Generates clients from a member's /openapi.json, using the commands in docs/clients/generated.md.
# Each client must compile and then run its program from generated/ with a service token.
#
# Usage: generated.sh LANGUAGE... PROGRAM
set -euo pipefail
. "$(dirname "$0")/../../scripts/tools.sh"
use_harness "$@"
quorate=$(realpath "${!#}")

typescript_client() {
    ln -s "$tools/node/node_modules" node_modules
    node_modules/.bin/openapi-typescript openapi.json --output quorate.d.ts
    cp "$root/tests/clients/generated/program.mts" .
    node_modules/.bin/tsc --strict --noUncheckedIndexedAccess --target esnext --module nodenext --types node program.mts
    node program.mjs
}

python_client() {
    local PATH=$tools/python-openapi/bin:$PATH
    # A warning means that the generator left out an operation or a type. The flag doesn't change
    # the output.
    openapi-python-client generate --path openapi.json --output-path client --fail-on-warning
    python -m compileall -q client
    PYTHONPATH=client python "$root/tests/clients/generated/program.py"
}

go_client() {
    openapi-generator-cli generate -i openapi.json -g go -o client >generator.log
    mkdir client/program
    cp "$root/tests/clients/generated/program.go" client/program
    go -C client run ./program
}

java_client() {
    openapi-generator-cli generate -i openapi.json -g java -o client >generator.log
    # The run is too short to benefit from the optimizing compiler or a concurrent garbage
    # collector.
    local -x JAVA_TOOL_OPTIONS="${JAVA_TOOL_OPTIONS:-} -XX:TieredStopAtLevel=1 -XX:+UseSerialGC"
    maven --quiet --file client compile dependency:build-classpath -Dmdep.outputFile=classpath
    java -cp "client/target/classes:$(cat client/classpath)" "$root/tests/clients/generated/Program.java"
}

php_client() {
    openapi-generator-cli generate -i openapi.json -g php -o client >generator.log
    php "$root/tests/clients/generated/program.php"
}

cd "$work"
echo secret >password
QUORATE=$(harness create "$quorate" --initial-root-password-file password --bcrypt-cost 4)
export QUORATE
harness start
# A busy machine can stall for several seconds.
QUORATE_TOKEN=$(QUORATE_USER=root:secret QUORATE_COMMAND_TIMEOUT=60s QUORATE_DIAL_TIMEOUT=30s \
    "$quorate" token create billing --namespace payments --scope default,config:publish)
export QUORATE_TOKEN

for language in "${@:1:$#-1}"; do
    mkdir "$work/$language" && cd "$work/$language"
    curl -sSf "$QUORATE/openapi.json" -o openapi.json
    "${language}_client"
    echo "ok $language"
done
