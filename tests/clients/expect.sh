# shellcheck shell=bash
# Assertions on the output of a command. A failed one ends the script.

# expect OUTPUT COMMAND...
expect() {
    local expected=$1 got
    shift
    got=$("$@" 2>&1) || true
    if [[ $got != "$expected" ]]; then
        printf '%s\n  printed  %s\n  expected %s\n' "$*" "$got" "$expected"
        exit 1
    fi
}

# expect_in PART_OF_OUTPUT COMMAND...
expect_in() {
    local expected=$1 got
    shift
    got=$("$@" 2>&1) || true
    if [[ $got != *"$expected"* ]]; then
        printf '%s\n  printed %s\n  without %s\n' "$*" "$got" "$expected"
        exit 1
    fi
}
