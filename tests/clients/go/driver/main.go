// Driver exposes a lock and a watch built on etcd's client, using the driver commands described in
// sdk/tests/README.md. It's run by tests/routine.
//
// The driver retries individual calls that fail, as a service would. It never restarts a watch or
// replaces a session, because the library has to keep those alive on its own.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

type command struct {
	ID, Do, Name, Prefix string
	CA, User, Password   string
	Endpoints            []string
	TTL                  int
}

type fields map[string]any

type driver struct {
	client   *clientv3.Client
	session  *concurrency.Session
	releases chan struct{}
}

func main() {
	d := driver{releases: make(chan struct{}, 1)}
	for input := json.NewDecoder(os.Stdin); input.More(); {
		var c command
		if err := input.Decode(&c); err != nil {
			log.Fatal(err)
		}
		switch c.Do {
		case "open":
			c.run(d.open)
		case "kv_watch":
			go c.run(d.watch)
		case "lock":
			go c.run(d.hold)
		case "release":
			d.releases <- struct{}{}
		case "close":
			log.Print("close: ", d.session.Close())
			c.emit("closed", fields{})
		default:
			log.Fatalf("no such command: %s", c.Do)
		}
	}
}

func (d *driver) open(c command) error {
	bundle, err := os.ReadFile(c.CA)
	if err != nil {
		return err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(bundle)
	d.client, err = clientv3.New(clientv3.Config{
		Endpoints: c.Endpoints,
		TLS:       &tls.Config{RootCAs: roots},
		Username:  c.User,
		Password:  c.Password,
		// This also sets the timeout for the first keepalive, which defaults to 5 seconds.
		DialTimeout: time.Duration(c.TTL) * time.Second,
	})
	if err != nil {
		return err
	}
	err = retry(context.Background(), func(context.Context) (err error) {
		d.session, err = concurrency.NewSession(d.client, concurrency.WithTTL(c.TTL))
		return err
	})
	if err == nil {
		c.emit("open", fields{})
	}
	return err
}

func (d *driver) watch(c command) error {
	for response := range d.client.Watch(context.Background(), c.Prefix, clientv3.WithPrefix()) {
		if err := response.Err(); err != nil {
			return err
		}
		for _, event := range response.Events {
			c.emit("change", fields{"data": event.Kv.Value})
		}
	}
	return errors.New("the library closed the channel")
}

// hold acquires the lock and holds it until a "release" command arrives.
func (d *driver) hold(c command) error {
	ctx := d.session.Ctx()
	mutex := concurrency.NewMutex(d.session, c.Name)
	if err := retry(ctx, mutex.Lock); err != nil {
		return err
	}
	// This comparison is the only place where the mutex exposes its key's create revision.
	isOwner := mutex.IsOwner()
	c.emit("held", fields{"token": isOwner.GetCompare().GetCreateRevision()})
	select {
	case <-d.session.Done():
		return concurrency.ErrSessionExpired
	case <-d.releases:
	}
	if err := retry(ctx, mutex.Unlock); err != nil {
		return err
	}
	c.emit("released", fields{})
	return nil
}

func retry(ctx context.Context, call func(context.Context) error) error {
	for {
		err := call(ctx)
		if err == nil || ctx.Err() != nil {
			return err
		}
		log.Print(err)
		time.Sleep(time.Second)
	}
}

func (c command) run(action func(command) error) {
	if err := action(c); err != nil {
		c.emit("error", fields{"message": err.Error()})
	}
}

func (c command) emit(kind string, event fields) {
	event["id"], event["is"] = c.ID, kind
	line, _ := json.Marshal(event)
	fmt.Println(string(line))
}
