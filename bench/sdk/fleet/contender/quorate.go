package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"log"
	"strconv"
	"sync"
	"time"

	quorate "quorate/sdk/go"
)

type section struct {
	Item0, Item1, Item2, Item3, Item4, Item5, Item6, Item7, Item8, Item9           string
	Item10, Item11, Item12, Item13, Item14, Item15, Item16, Item17, Item18, Item19 string
}

type model struct {
	Part0, Part1, Part2, Part3, Part4, Part5, Part6, Part7, Part8, Part9 section
}

func newSDK(address string) library {
	client := memoize(func(int) *quorate.Client { return must(quorate.New(quorate.WithEndpoints(address))) })
	shared := client(0)
	untyped := memoize(func(name string) func() {
		return subscribe(shared, name, func(items map[string]any) bool { return len(items) > 0 })
	})
	typed := memoize(func(name string) func() {
		return subscribe(shared, name, func(m model) bool { return m.Part9.Item19 != "" })
	})
	release := func(held quorate.Held, err error) { check(must(held, err).Release()) }

	return func(c command, caller int) func() {
		own := fmt.Sprint(c.name, "/", caller)
		switch c.recipe {
		case "lock":
			return func() { release(shared.Lock(ctx, own)) }
		case "contended":
			return func() { release(client(caller).Lock(ctx, c.name)) }
		case "rwlock":
			lock := client(caller).RWLock(c.name)
			if caller == 0 {
				return func() { release(lock.Write(ctx)) }
			}
			return func() { release(lock.Read(ctx)) }
		case "semaphore":
			return func() { release(client(caller).Semaphore(c.name, 4).Acquire(ctx, 1)) }
		case "election":
			return func() { release(client(caller).Election(c.name).Campaign(ctx, value)) }
		case "barrier":
			return func() {
				name := rand.Text()
				together(c.size, func(party int) {
					barrier := client(party).Barrier(name)
					check(barrier.ArriveAndWait(ctx, strconv.Itoa(party), c.size, 1, time.Minute))
					check(barrier.ArriveAndWait(ctx, strconv.Itoa(party), c.size, 2, time.Minute))
				})
			}
		case "counter":
			return func() { must(shared.Counter(c.name).Add(ctx, 1)) }
		case "group":
			return func() {
				group := shared.Group(c.name)
				defer must(group.Join(ctx, value)).Leave()
				expect(len(must(group.Members(ctx))), c.size+1)
			}
		case "send":
			return func() { must(shared.Queue(c.name).Send(ctx, []byte(value))) }
		case "queue":
			return func() { drain(shared.Queue(c.name), c) }
		case "config":
			return untyped(c.name)
		case "typed":
			return typed(c.name)
		case "put":
			return func() { must(shared.KV().Put(ctx, own, []byte(value))) }
		case "get":
			return func() { expect(len(must(shared.KV().Get(ctx, own)).Value), len(value)) }
		case "list":
			return func() {
				count := 0
				for _, err := range shared.KV().List(ctx, c.name+"/") {
					check(err)
					count++
				}
				expect(count, c.size)
			}
		}
		panic("unknown recipe " + c.recipe)
	}
}

func drain(queue *quorate.Queue, c command) {
	var left sync.WaitGroup
	left.Add(c.backlog)
	handle := func(context.Context, quorate.Message) error {
		left.Done()
		return nil
	}
	worker := must(queue.Work(handle, quorate.Workers(c.size)))
	left.Wait()
	check(worker.Stop(ctx))
}

// subscribe returns a function that publishes a change and waits for it to arrive.
func subscribe[T any](client *quorate.Client, name string, isBound func(T) bool) func() {
	applied := make(chan struct{}, 1)
	must(quorate.Config(ctx, client, name, func(values T) error {
		if !isBound(values) {
			log.Fatal("the release has no values")
		}
		applied <- struct{}{}
		return nil
	}))
	<-applied
	return func() {
		must(client.Publish(ctx, name, map[string]any{"part0.item0": rand.Text()}))
		<-applied
	}
}
