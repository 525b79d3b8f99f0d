package quorate

import "context"

// A Counter is a number that many clients change. It begins at 0.
type Counter remote

// Counter returns the counter of this name.
func (c *Client) Counter(name string) *Counter { return &Counter{c, resource{"counters", name}} }

// Add adds a number, which may be negative, and returns the new value. Retries count once.
func (c *Counter) Add(ctx context.Context, by int64) (int64, error) {
	return c.value(ctx, c.resource.request("POST", "/increments", object{"by": by}))
}

// Get returns the value.
func (c *Counter) Get(ctx context.Context) (int64, error) {
	return c.value(ctx, c.resource.request("GET", "", nil))
}

// Set replaces the value. Retries count once.
func (c *Counter) Set(ctx context.Context, value int64) error {
	return c.client.call(ctx, c.resource.request("PUT", "", object{"value": value}).withIdempotencyKey(), nil)
}

func (c *Counter) value(ctx context.Context, r request) (int64, error) {
	var state struct{ Value int64 }
	err := c.client.call(ctx, r, &state)
	return state.Value, err
}
