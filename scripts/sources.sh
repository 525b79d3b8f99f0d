# Selects the files that the language lints check. Source this file from the repository's root.
# shellcheck shell=bash

# Prints the matching files that Git tracks or would add.
repository_files() { # PATHSPEC...
    local ls_files=(git -c core.quotePath=false ls-files)
    "${ls_files[@]}" --cached --others --exclude-standard -- "$@" | sort -u |
        without <("${ls_files[@]}" --deleted)
}

# Prints the matching files that must pass a check, which is `format`, `lint`, or `types`.
files_for() { # CHECK PATHSPEC...
    repository_files "${@:2}" | without <(exempt_from "$1")
}

exempt_from() { # CHECK
    exemptions | sed -n "s/ $1\$//p"
}

# Prints a path and a check on each line.
exemptions() {
    awk '!/^#/ { for (i = 2; i <= NF; i++) print $1, $i }' scripts/lint-exemptions.txt
}

# Tests don't need type annotations, so the type checks add these pathspecs.
# shellcheck disable=SC2034 # The scripts that source this file use it.
except_tests=(':(exclude,glob)**/'{'tests/**','test_*.py',conftest.py,'*.test.*'})

# Copies standard input, leaving out the lines that are also in FILE.
without() { # FILE
    grep --invert-match --fixed-strings --line-regexp --file "$1" || [ $? = 1 ]
}

# Runs a command with the lines of standard input as further arguments, unless there are none.
with_files() { # COMMAND...
    local files
    mapfile -t files
    [ "${#files[@]}" = 0 ] || "$@" "${files[@]}"
}

# Prints the closest directory above a path that contains MARKER, or fails if there isn't one.
closest() { # MARKER PATH
    local directory=./$2
    while [ "$directory" != . ]; do
        directory=${directory%/*}
        [ ! -e "$directory/$1" ] || { echo "$directory" && return; }
    done
    return 1
}
