package quorate_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	quorate "quorate/sdk/go"
)

// TestImpatientCallers has callers of several clients give up at any moment. The lock must have one holder at a time, and nobody must be left in its line.
func TestImpatientCallers(t *testing.T) {
	if os.Getenv("QUORATE") == "" {
		t.Skip("QUORATE names no member")
	}
	for _, kind := range []string{"locks", "elections"} {
		name := fmt.Sprint("impatient", time.Now().UnixNano())
		var holders, token, times atomic.Int64
		var callers sync.WaitGroup
		for client := range 3 {
			q := newClient(t)
			// This lock keeps the session open. Its end would hide the claims that were left behind.
			if _, _, err := q.Lock(context.Background(), fmt.Sprint(name, "-", client)); err != nil {
				t.Fatal(err)
			}
			for range 6 {
				callers.Add(1)
				go func() {
					defer callers.Done()
					for range 50 {
						ctx, cancel := context.WithTimeout(context.Background(), rand.N(200*time.Millisecond))
						take := func() (context.Context, *quorate.Held, error) { return q.Lock(ctx, name) }
						if kind == "elections" {
							take = func() (context.Context, *quorate.Held, error) { return q.Elect(ctx, name, "") }
						}
						if _, held, err := take(); err == nil {
							if holders.Add(1) != 1 || token.Swap(held.Token) >= held.Token {
								t.Errorf("%d hold %s at once, or %d is not above the token before", holders.Load(), kind, held.Token)
							}
							times.Add(1)
							holders.Add(-1)
							if err := held.Unlock(); err != nil {
								t.Error(err)
							}
						}
						cancel()
					}
				}()
			}
		}
		callers.Wait()
		var line struct {
			Holder, Leader *quorate.Leader
			Waiting        int
		}
		q := newClient(t)
		for start := time.Now(); ; time.Sleep(time.Millisecond) {
			if err := q.Request(context.Background(), "GET", "/v1/"+kind+"/"+name, nil, &line); err != nil {
				t.Fatal(err)
			}
			if line.Holder == nil && line.Leader == nil && line.Waiting == 0 {
				break
			}
			if time.Since(start) > 20*time.Second {
				t.Fatalf("%s: %+v is left in the line", kind, line)
			}
			line.Holder, line.Leader = nil, nil
		}
		t.Logf("%s: %d times held", kind, times.Load())
	}
}
