package quorate

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
)

const loginPath = "/v3/auth/authenticate"

// placeholderToken is ignored by members until authentication is enabled. After that, they respond
// with a 401, which makes the client log in.
const placeholderToken = "anonymous"

type loginResponse struct{ Token string }

// credentials caches an access token until a member rejects it.
type credentials struct {
	source   func(context.Context) (string, error) // nil if there are no credentials
	login    func() object                         // nil if there is no password
	token    atomic.Pointer[string]
	renewing permits // one permit, so a burst of requests logs in once
}

func (c *credentials) get(ctx context.Context) (*string, error) {
	if token := c.token.Load(); token != nil {
		return token, nil
	}
	if err := c.renewing.acquire(ctx); err != nil {
		return nil, err
	}
	defer c.renewing.release()
	if token := c.token.Load(); token != nil {
		return token, nil
	}
	token, err := c.source(ctx)
	if err != nil {
		return nil, fmt.Errorf("failed to get an access token: %w", err)
	}
	if token, err = cleanToken(token, "the access token"); err != nil {
		return nil, err
	}
	c.token.Store(&token)
	return &token, nil
}

// cleanToken trims and validates an access token. Its errors name the token's source but never
// include its value.
func cleanToken(token, source string) (string, error) {
	token = strings.TrimSpace(token)
	if token == "" {
		return "", invalid("%s is empty", source)
	}
	if strings.ContainsFunc(token, func(r rune) bool { return r < ' ' || r > '~' }) {
		return "", invalid("%s can't be sent in an HTTP header: it must be a single line of printable ASCII", source)
	}
	return token, nil
}

func (c *credentials) forget(refused *string) {
	c.token.CompareAndSwap(refused, nil)
}

func (t *transport) logIn(ctx context.Context) (string, error) {
	var login loginResponse
	// The login is urgent and unpaced because a keepalive may be waiting for it.
	r := request{method: "POST", path: loginPath, body: t.credentials.login(), isUrgent: true}.unpaced()
	err := t.fetch(ctx, r, &login)
	if isAuthOff(err) {
		return placeholderToken, nil
	}
	return login.Token, err
}

func isAuthOff(err error) bool {
	return strings.Contains(problemIn(err).Detail, "authentication is not enabled")
}

// tokenFor returns the access token for an attempt. A token from a local login is read-only and
// only valid on the member that issued it, so it isn't shared with other requests.
func (t *transport) tokenFor(ctx context.Context, route route, r *request) (*string, error) {
	if !r.logsInLocally || t.credentials.login == nil {
		return t.credentials.get(ctx)
	}
	body, err := json.Marshal(t.credentials.login())
	if err != nil {
		return nil, err
	}
	header := http.Header{"Content-Type": {"application/json"}, "Grpc-Metadata-Quorate-Local-Login": {"true"}}
	response, err := t.exchange(ctx, route, &request{method: "POST", path: loginPath, header: header}, body)
	if isAuthOff(err) {
		token := placeholderToken
		return &token, nil
	}
	if err != nil {
		return nil, err
	}
	var login loginResponse
	return &login.Token, decodeJSON(response.Body, &login)
}
