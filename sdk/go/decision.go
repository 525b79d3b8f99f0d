package quorate

// requestKind says whether a request is safe to repeat, and whether it has a caller.
type requestKind uint8

const (
	repeatable   requestKind = iota
	unrepeatable             // a duplicate could undo a later write
	keepalive
)

// phase is how far a call or stream has gotten.
type phase uint8

const (
	pending   phase = iota // hasn't taken effect, or has never connected
	inDoubt                // may have taken effect
	streaming              // a member accepted the stream's current connection
	resuming               // a stream is reconnecting, or has no caller
)

// result is the way in which an attempt failed.
type result uint8

const (
	closed       result = iota // a stream ended, or the client aborted the attempt
	unauthorized               // a 401, unless the previous attempt also got one
	rejected                   // a final problem or a local error
	untrusted                  // a bad certificate, or a server without TLS
	throttled                  // a temporary problem below 500
	unavailable                // a temporary 5xx problem, or goaway
	broken                     // a failed connection, or a proxy's temporary error
	timedOut
	shed // an overloaded member dropped the handshake
)

// action is what a request does after a failed attempt.
type action uint8

const (
	tryAgain       action = iota // after a backoff
	logInAgain                   // retry with a fresh access token
	reportAndRetry               // there's no caller to return the error to
	raise
	giveUp // fail with [ErrOutcomeUnknown]
)

// routing is where the client goes after a failed attempt.
type routing uint8

const (
	stay   routing = iota
	detour         // only requests go to the next endpoint
	move           // fail over, aborting long polls and streams
)

// decide says what happens after an attempt fails. The test cases are in sdk/tests/decisions.json.
//
// A timeout may only mean that the member is overloaded, and failing over would add more
// handshakes. A session's keepalives will detect an unresponsive member anyway, so while they're
// running, other timeouts never cause a move.
func decide(kind requestKind, phase phase, result result, hasSession bool) (action, routing) {
	retry, reject := tryAgain, raise
	if kind == unrepeatable && phase == inDoubt {
		retry = giveUp
	}
	if kind == keepalive || phase == streaming || phase == resuming {
		reject = reportAndRetry
	}
	switch {
	case result == unauthorized:
		return logInAgain, stay
	case result == rejected:
		return reject, stay
	case result == untrusted:
		return reject, move
	case result == throttled || result == closed:
		return retry, stay
	case result == unavailable || result == broken || !hasSession:
		return retry, move
	case kind == keepalive && result == timedOut:
		return retry, move
	case kind == keepalive || phase == streaming:
		return retry, stay
	default:
		return retry, detour
	}
}
