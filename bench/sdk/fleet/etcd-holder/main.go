// Etcd-holder acquires a concurrency.Mutex on the cluster in QUORATE, prints "held", and keeps the
// mutex until it's killed.
//
// Usage: etcd-holder NAME
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

// ttlSeconds matches the default of Quorate's SDKs.
const ttlSeconds = 30

func main() {
	client, err := clientv3.NewFromURLs(strings.Split(os.Getenv("QUORATE"), ","))
	if err != nil {
		log.Fatal(err)
	}
	session, err := concurrency.NewSession(client, concurrency.WithTTL(ttlSeconds))
	if err != nil {
		log.Fatal(err)
	}
	if err := concurrency.NewMutex(session, os.Args[1]).Lock(context.Background()); err != nil {
		log.Fatal(err)
	}
	fmt.Println("held")
	<-session.Done()
	log.Fatal("the session ended")
}
