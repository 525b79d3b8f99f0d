// Contender repeats an operation with the SDK or with etcd's client. See ../../README.md.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

var (
	ctx   = context.Background()
	value = strings.Repeat("v", 64)
)

type command struct {
	recipe, name                   string
	callers, size, backlog, millis int
}

// library returns the operation that one of a command's callers repeats.
type library func(c command, caller int) func()

func main() {
	connect := map[string]func(string) library{"sdk": newSDK, "etcd": newEtcd}[os.Args[1]]
	prepare := connect(os.Args[2])
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		var c command
		must(fmt.Sscan(input.Text(), &c.recipe, &c.name, &c.callers, &c.size, &c.backlog, &c.millis))
		fmt.Println(run(prepare, c))
	}
}

func run(prepare library, c command) int64 {
	operations := make([]func(), c.callers)
	for caller := range operations {
		operations[caller] = prepare(c, caller)
	}
	end := time.Now().Add(time.Duration(c.millis) * time.Millisecond)
	var count atomic.Int64
	together(c.callers, func(caller int) {
		for more := true; more; more = time.Now().Before(end) {
			operations[caller]()
			count.Add(1)
		}
	})
	return count.Load()
}

func together(count int, work func(int)) {
	var group sync.WaitGroup
	for i := range count {
		group.Go(func() { work(i) })
	}
	group.Wait()
}

// memoize returns a function that calls create only once for each key.
func memoize[K comparable, V any](create func(K) V) func(K) V {
	var mutex sync.Mutex
	values := map[K]V{}
	return func(key K) V {
		mutex.Lock()
		defer mutex.Unlock()
		if _, ok := values[key]; !ok {
			values[key] = create(key)
		}
		return values[key]
	}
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

func expect(got, want int) {
	if got != want {
		log.Fatalf("got %d results, but expected %d", got, want)
	}
}
