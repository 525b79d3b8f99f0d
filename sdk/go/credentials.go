package quorate

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
)

const loginPath = "/v3/auth/authenticate"

// credentials keep the access token until a member refuses it.
type credentials struct {
	source   func(context.Context) (string, error) // nil without credentials
	token    atomic.Pointer[string]
	renewing permits // one, so that a burst of requests logs in once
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
		return nil, fmt.Errorf("get an access token: %w", err)
	}
	if token = strings.TrimSpace(token); token == "" {
		return nil, invalid("the access token is empty")
	}
	c.token.Store(&token)
	return &token, nil
}

func (c *credentials) forget(refused *string) {
	c.token.CompareAndSwap(refused, nil)
}

func (t *transport) logIn(ctx context.Context, user, password string) (string, error) {
	body := object{"name": user, "password": password}
	var login struct{ Token string }
	err := t.fetch(ctx, request{method: "POST", path: loginPath, body: body, isUrgent: true}, &login)
	return login.Token, err
}
