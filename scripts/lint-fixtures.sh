#!/usr/bin/env bash
# Checks that the data recorded by past releases is unchanged, and that every such file has a hash.
set -euo pipefail
cd "$(dirname "$0")/.."
export LC_ALL=C

sums=tests/compatibility/SHA256SUMS
status=0

if ! sha256sum --check --quiet --strict "$sums" >&2; then
    cat >&2 <<END
error: a released fixture has changed or is missing. Users still have data like it, so restore the
file and fix the code that can't read it. Never edit a fixture or its hash.
END
    status=1
fi

fixtures=$(find tests/compatibility/{[0-9]*,backup-8} tests/cluster-versions ! -type d | sort)
# A line has 64 digits and two separator characters before the path.
unlisted=$(comm -23 - <(cut -c 67- "$sums" | sort) <<<"$fixtures")
if [ -n "$unlisted" ]; then
    cat >&2 <<END
$unlisted
error: these files aren't listed in $sums. Delete them, or add each new
fixture with: sha256sum FILE >>$sums
END
    status=1
fi
exit "$status"
