// Barrier prints how many milliseconds pass between the last arrival at a barrier and the moment
// when all parties have entered. It uses the cluster in QUORATE.
//
// Usage: barrier quorate|etcd PARTIES
package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	recipe "go.etcd.io/etcd/client/v3/experimental/recipes"
	quorate "quorate/sdk/go"
)

const (
	// arrivalInterval staggers the early parties, because we don't want to measure a burst of
	// arrivals.
	arrivalInterval = 10 * time.Millisecond
	// settleTime is long enough that the parties that have arrived are doing nothing but waiting.
	settleTime = 2 * time.Second
	wait       = 5 * time.Minute
)

var ctx = context.Background()

// party is a participant in a barrier, with its own client and connections.
type party interface {
	// enter blocks until all parties have arrived.
	enter(barrier string, count int)
	arrived(barrier string) int
}

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: barrier quorate|etcd PARTIES")
	}
	newParty := map[string]func() party{"quorate": newQuorate, "etcd": newEtcd}[os.Args[1]]
	parties := make([]party, must(strconv.Atoi(os.Args[2])))
	for i := range parties {
		parties[i] = newParty()
	}
	fmt.Println(opening(parties))
}

// opening returns the time in milliseconds from the last arrival until all parties have entered.
func opening(parties []party) float64 {
	barrier := rand.Text()
	last, early := parties[0], parties[1:]
	var entries sync.WaitGroup
	for _, each := range early {
		entries.Go(func() { each.enter(barrier, len(parties)) })
		time.Sleep(arrivalInterval)
	}
	for last.arrived(barrier) < len(early) {
		time.Sleep(arrivalInterval)
	}
	time.Sleep(settleTime)
	began := time.Now()
	last.enter(barrier, len(parties))
	entries.Wait()
	return time.Since(began).Seconds() * 1000
}

type quorateParty struct {
	client *quorate.Client
	name   string
}

func newQuorate() party { return quorateParty{must(quorate.New()), rand.Text()} }

func (p quorateParty) enter(name string, count int) {
	check(p.client.Barrier(name).ArriveAndWait(ctx, p.name, count, 1, wait))
}

func (p quorateParty) arrived(name string) int {
	response := must(p.client.Request(ctx, "GET", "barriers/"+name, nil, nil))
	var state struct{ Arrived int }
	check(json.Unmarshal(response.Body, &state))
	return state.Arrived
}

type etcdParty struct{ session *concurrency.Session }

func newEtcd() party {
	client := must(clientv3.NewFromURLs(strings.Split(os.Getenv("QUORATE"), ",")))
	return etcdParty{must(concurrency.NewSession(client))}
}

func (p etcdParty) enter(name string, count int) {
	check(recipe.NewDoubleBarrier(p.session, name, count).Enter())
}

func (p etcdParty) arrived(name string) int {
	keys := must(p.session.Client().Get(ctx, name, clientv3.WithPrefix(), clientv3.WithCountOnly()))
	return int(keys.Count)
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
