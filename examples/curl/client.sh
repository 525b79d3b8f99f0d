# Shared helpers for sending requests and reading event streams with just bash and curl. Source this
# file, or copy what you need.
# shellcheck shell=bash
base=${QUORATE:-http://127.0.0.1:2379}
base=${base%%,*} # curl can't fail over, so use only the first endpoint in the list.

# Trim the access token and reject anything that would corrupt the Authorization header.
if [ -n "${QUORATE_TOKEN+set}" ]; then
    QUORATE_TOKEN=$(
        LC_ALL=C
        [[ $QUORATE_TOKEN =~ ^[[:space:]]*([[:graph:]]+(\ +[[:graph:]]+)*)[[:space:]]*$ ]] &&
            printf %s "${BASH_REMATCH[1]}"
    ) || { echo "QUORATE_TOKEN must be a single, non-empty line of printable ASCII" >&2 && exit 1; }
fi

# Wraps curl to apply these environment variables:
#   QUORATE_TOKEN      The access token.
#   QUORATE_NAMESPACE  The namespace. Required for OIDC tokens; service tokens default to their own.
#   QUORATE_CA_FILE    The CA certificate used to verify the server.
curl() {
    command curl ${QUORATE_TOKEN+-H "Authorization: Bearer $QUORATE_TOKEN"} \
        ${QUORATE_NAMESPACE:+-H "Quorate-Namespace: $QUORATE_NAMESPACE"} \
        ${QUORATE_CA_FILE:+--cacert "$QUORATE_CA_FILE" --proto-default https} "$@"
}

# call METHOD PATH [BODY [TYPE]]
# Sends a request with an idempotency key, retries until it gets a response, and prints the body.
# Writes that aren't safe to resend, such as key-value writes, reject the idempotency key with a
# 400.
call() {
    local response key
    key=$(od -An -N16 -tx1 /dev/urandom | tr -d ' \n')
    response=$(curl -sS --fail-with-body --retry 99 --retry-delay 1 --retry-connrefused -X "$1" "$base$2" \
        -H "Idempotency-Key: $key" -H "Content-Type: ${4:-application/json}" ${3+--data-binary "$3"} \
        -w '\n%header{revision}') || { echo "$response" >&2 && return 1; }
    [[ $response =~ $'\n'[0-9]+$ ]] || { echo "no Revision header, so a proxy answered" >&2 && return 1; }
    echo "${response%$'\n'*}"
}

# field NAME
# Extracts a string or number field from a single line of JSON on stdin.
field() { sed -E "s/.*\"$1\":\"?([^\",}]*).*/\1/"; }

# events PATH COMMAND...
# Runs COMMAND for each event, passing the event name ("message" if it has none) and data as
# arguments. If the connection drops, reconnects and resumes from the last event ID it received.
events() {
    local path=$1 cursor='' id='' event='' line
    shift
    while :; do
        while IFS= read -r line; do
            case $line in
            'id: '*) id=${line#id: } ;;
            'event: '*) event=${line#event: } ;;
            'data: '*) "$@" "${event:-message}" "${line#data: }" ;;
            '') cursor=${id:-$cursor} id='' event='' ;;
            esac
        done < <(curl -sSN --speed-time 30 "$base$path" ${cursor:+-H "Last-Event-ID: $cursor"})
        sleep 1
    done
}
