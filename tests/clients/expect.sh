# shellcheck shell=bash
# Provides assertions on a command's output. A failed assertion exits the script.

# Usage: expect OUTPUT COMMAND...
# The command must also succeed.
expect() {
    local expected=$1 got status=0
    shift
    got=$("$@" 2>&1) || status=$?
    if [[ $got != "$expected" || $status != 0 ]]; then
        printf '%s\n  status   %s\n  printed  %s\n  expected %s\n' "$*" "$status" "$got" "$expected"
        exit 1
    fi
}

# Usage: expect_in PART_OF_OUTPUT COMMAND...
# The command may fail, so this can also check an error message.
expect_in() {
    local expected=$1 got
    shift
    got=$("$@" 2>&1) || true
    if [[ $got != *"$expected"* ]]; then
        printf '%s\n  printed %s\n  without %s\n' "$*" "$got" "$expected"
        exit 1
    fi
}
