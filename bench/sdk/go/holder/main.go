// Holder acquires a lock with the SDK, prints "held", and keeps the lock until it's killed. The
// crash benchmark and the Kubernetes tests use it.
//
// Usage: holder [-ttl DURATION] NAME
package main

import (
	"context"
	"flag"
	"fmt"
	"log"

	quorate "quorate/sdk/go"
)

func main() {
	ttl := flag.Duration("ttl", 0, "the session's TTL, instead of the SDK's default")
	flag.Parse()
	var options []quorate.Option
	if *ttl != 0 {
		options = append(options, quorate.WithTTL(*ttl))
	}
	client, err := quorate.New(options...)
	if err != nil {
		log.Fatal(err)
	}
	held, err := client.Lock(context.Background(), flag.Arg(0))
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("held")
	<-held.Context().Done()
	log.Fatal(context.Cause(held.Context()))
}
