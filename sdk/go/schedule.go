package quorate

import (
	"context"
	"errors"
)

// TimeZone sets the zone for [Client.Every], such as "Europe/Berlin". The default is UTC.
func TimeZone(name string) WorkOption { return func(o *workOptions) { o.timeZone = name } }

// Every runs a job at the times of a cron expression, once for all clients that use the name. It
// handles the ticks as [Queue.Work] handles messages. The schedule outlives the client.
//
// The context covers only this call. A wrong expression is a [*Problem]. In an outage, Every
// returns after three seconds, and stores the schedule in the background.
func (c *Client) Every(ctx context.Context, name, cron string, handler Handler, options ...WorkOption) (Worker, error) {
	o := applyOptions(workOptions{workers: 1, maxAttempts: 20, timeZone: "UTC"}, options)
	w, err := newWorker(c.Queue(name), handler, o)
	if err != nil {
		return nil, err
	}
	// Background retries share the key, so that none overwrites a newer schedule.
	r := resource{"schedules", name}.request("PUT", "", object{"cron": cron, "time_zone": o.timeZone}).withIdempotencyKey()
	store := func(ctx context.Context) error { return c.call(ctx, r, nil) }
	ctx, cancel := context.WithTimeoutCause(ctx, minCallTime, ErrUnavailable)
	defer cancel()
	if err := store(ctx); errors.Is(err, ErrUnavailable) {
		w.report(err)
		w.prepare = store
	} else if err != nil {
		return nil, err
	}
	w.start()
	return w, nil
}
