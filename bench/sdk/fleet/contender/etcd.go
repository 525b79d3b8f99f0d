package main

import (
	"crypto/rand"
	"fmt"
	"strconv"
	"sync/atomic"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	recipe "go.etcd.io/etcd/client/v3/experimental/recipes"
)

func newEtcd(address string) library {
	session := memoize(func(int) *concurrency.Session {
		return must(concurrency.NewSession(must(clientv3.NewFromURL(address))))
	})
	shared := session(0).Client()
	changes := memoize(func(prefix string) clientv3.WatchChan {
		events := shared.Watch(ctx, prefix, clientv3.WithPrefix(), clientv3.WithCreatedNotify())
		<-events
		return events
	})
	cycle := func(mutex *concurrency.Mutex) {
		check(mutex.Lock(ctx))
		check(mutex.Unlock(ctx))
	}

	return func(c command, caller int) func() {
		prefix := c.name + "/"
		own := fmt.Sprint(prefix, caller)
		count := func() int { return len(must(shared.Get(ctx, prefix, clientv3.WithPrefix())).Kvs) }
		switch c.recipe {
		case "lock":
			return func() { cycle(concurrency.NewMutex(session(0), own)) }
		case "contended":
			return func() { cycle(concurrency.NewMutex(session(caller), c.name)) }
		case "rwlock":
			lock := recipe.NewRWMutex(session(caller), c.name)
			if caller == 0 {
				return func() { check(lock.Lock()); check(lock.Unlock()) }
			}
			return func() { check(lock.RLock()); check(lock.RUnlock()) }
		case "election":
			election := concurrency.NewElection(session(caller), c.name)
			return func() { check(election.Campaign(ctx, value)); check(election.Resign(ctx)) }
		case "barrier":
			return func() {
				name := rand.Text()
				together(c.size, func(party int) {
					barrier := recipe.NewDoubleBarrier(session(party), name, c.size)
					check(barrier.Enter())
					check(barrier.Leave())
				})
			}
		case "counter":
			return func() { increment(shared, c.name) }
		case "group":
			return func() {
				must(shared.Put(ctx, prefix+"self", value, clientv3.WithLease(session(0).Lease())))
				expect(count(), c.size+1)
				must(shared.Delete(ctx, prefix+"self"))
			}
		case "send":
			return func() { check(recipe.NewQueue(shared, c.name).Enqueue(value)) }
		case "queue":
			return func() {
				var taken atomic.Int64
				together(c.size, func(int) {
					for taken.Add(1) <= int64(c.backlog) {
						must(recipe.NewQueue(shared, prefix).Dequeue())
					}
				})
			}
		case "config":
			events := changes(prefix)
			return func() {
				must(shared.Put(ctx, own, rand.Text()))
				expect(len((<-events).Events), 1)
			}
		case "put":
			return func() { must(shared.Put(ctx, own, value)) }
		case "get":
			return func() { expect(len(must(shared.Get(ctx, own)).Kvs), 1) }
		case "list":
			return func() { expect(count(), c.size) }
		}
		panic("unknown recipe " + c.recipe)
	}
}

func increment(client *clientv3.Client, key string) {
	must(concurrency.NewSTM(client, func(store concurrency.STM) error {
		// A missing key counts as zero.
		count, _ := strconv.Atoi(store.Get(key))
		store.Put(key, strconv.Itoa(count+1))
		return nil
	}))
}
