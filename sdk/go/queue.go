package quorate

import (
	"context"
	"net/http"
	"time"
)

// A Queue gives each message to one worker at a time, until a worker has handled it.
type Queue remote

// A Message is a message of a queue, or a tick of a schedule. It can come twice, if a worker dies.
type Message struct {
	ID      string
	Value   []byte // for a tick, the due time in RFC 3339
	Attempt int    // 1 for the first delivery
	Token   int64  // the fencing token, which rises with each delivery of this message
}

// A Handler handles a message. After an error or a panic, the message comes again after 1 second,
// then 2, and up to 5 minutes. The context ends before another worker can get the message.
type Handler func(context.Context, Message) error

// A SendOption changes [Queue.Send].
type SendOption func(*sendOptions)

type sendOptions struct {
	delay  time.Duration
	header http.Header
}

// Delay postpones the first delivery, by 1 second to 7 days.
func Delay(delay time.Duration) SendOption { return func(o *sendOptions) { o.delay = delay } }

// IdempotencyKey makes all sends with this key within 24 hours count as one. The key can be any
// text of 1 to 255 bytes.
func IdempotencyKey(key string) SendOption {
	return func(o *sendOptions) { o.header = http.Header{"Idempotency-Key": {displayString(key)}} }
}

// Queue returns the queue of this name.
func (c *Client) Queue(name string) *Queue { return &Queue{c, resource{"queues", name}} }

// Send adds a message, and returns its ID. The client's retries add it only once.
func (q *Queue) Send(ctx context.Context, value []byte, options ...SendOption) (string, error) {
	o := applyOptions(sendOptions{}, options)
	r := q.resource.request("POST", "/messages", value)
	r.header = o.header
	if o.delay > 0 {
		r.path += "?delay=" + formatDuration(o.delay)
	}
	var sent struct{ Message string }
	err := q.client.call(ctx, r, &sent)
	return sent.Message, err
}

// Work handles messages in the background, until [Worker.Stop] or [Client.Shutdown]. The worker
// reports and retries each error, so it can start during an outage.
func (q *Queue) Work(handler Handler, options ...WorkOption) (Worker, error) {
	w, err := newWorker(q, handler, applyOptions(workOptions{workers: 1}, options))
	if err != nil {
		return nil, err
	}
	w.start()
	return w, nil
}

type deliveryID struct {
	Resource resource
	Claim    string
}

func (d deliveryID) ack() request { return d.Resource.request("DELETE", "/claims/"+d.Claim, nil) }

func (d deliveryID) nack(body object) request {
	return d.Resource.request("POST", "/claims/"+d.Claim+"/nack", body)
}
