# Requests and events, with nothing but bash and curl: what all examples have in common, to be
# sourced or copied.
# shellcheck shell=bash
base=${QUORATE:-http://127.0.0.1:2379}
base=${base%%,*} # curl cannot fail over, so it uses the first member of a list.

# Trim the token, and reject anything that would corrupt the Authorization header.
if [ -n "${QUORATE_TOKEN+set}" ]; then
    QUORATE_TOKEN=$(
        LC_ALL=C
        [[ $QUORATE_TOKEN =~ ^[[:space:]]*([[:graph:]]+(\ +[[:graph:]]+)*)[[:space:]]*$ ]] &&
            printf %s "${BASH_REMATCH[1]}"
    ) || { echo "QUORATE_TOKEN must be a single, non-empty line of printable ASCII" >&2 && exit 1; }
fi

# QUORATE_TOKEN holds an access token. QUORATE_NAMESPACE is required with an OIDC token, and defaults
# to a service token's own. QUORATE_CA_FILE is used to verify the member's certificate.
curl() {
    command curl ${QUORATE_TOKEN+-H "Authorization: Bearer $QUORATE_TOKEN"} \
        ${QUORATE_NAMESPACE:+-H "Quorate-Namespace: $QUORATE_NAMESPACE"} \
        ${QUORATE_CA_FILE:+--cacert "$QUORATE_CA_FILE" --proto-default https} "$@"
}

# call METHOD PATH [BODY [TYPE]]: prints the response. Retries until there is one, with an
# idempotency key. Writes that must not be resent, such as those of keys, refuse that with 400.
call() {
    local response key
    key=$(od -An -N16 -tx1 /dev/urandom | tr -d ' \n')
    response=$(curl -sS --fail-with-body --retry 99 --retry-delay 1 --retry-connrefused -X "$1" "$base$2" \
        -H "Idempotency-Key: $key" -H "Content-Type: ${4:-application/json}" ${3+--data-binary "$3"}) ||
        { echo "$response" >&2 && return 1; }
    echo "$response"
}

# field NAME: a field, text or number, of the one-line document at the input.
field() { sed -E "s/.*\"$1\":\"?([^\",}]*).*/\1/"; }

# events PATH COMMAND...: runs the command with the name of every event and its data. An event
# without a name is a "message". After a lost connection it goes on behind the last event with an id.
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
