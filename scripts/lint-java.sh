#!/usr/bin/env bash
# Checks every Java file with google-java-format, and compiles it with warnings treated as errors.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/tools.sh
. scripts/sources.sh

need maven google-java-format
work=$(mktemp -d)
trap 'rm -r "$work"' EXIT

files_for format '*.java' | with_files google-java-format --dry-run --set-exit-if-changed || {
    echo "Format these files with google-java-format --replace." >&2
    exit 1
}

# This build fails on warnings. The client suites share it, and Maven records what it compiled.
scripts/java_build.sh
cat {sdk/java/*,{examples,bench/sdk}/java}/target/maven-status/*/*/*/inputFiles.lst |
    while read -r file; do echo "${file#"$PWD/"}"; done >"$work/built"

# Any other file is compiled with the dependencies in the closest pom.xml, or without any if there
# isn't one. It may also use the SDK, and the other sources in its tree.
compile() { # FILE
    local project package sources libraries=''
    if project=$(closest pom.xml "$1"); then
        maven --quiet --file "$project" -Dmdep.outputFile="$work/classpath" \
            org.apache.maven.plugins:maven-dependency-plugin:3.11.0:build-classpath
        libraries=$(cat "$work/classpath")
    fi
    package=$(sed -n 's/^package \(.*\);$/\1/p' "$1" | tr . /)
    sources=$(dirname "$1")
    javac -Xlint:all,-classfile,-path -Werror -proc:none -implicit:none -d "$work/classes" \
        --source-path "${sources%"/$package"}" \
        --class-path "sdk/java/client/target/classes${libraries:+:$libraries}" "$1"
}

files_for lint '*.java' | without "$work/built" >"$work/others"
while read -r file; do compile "$file" </dev/null; done <"$work/others"
