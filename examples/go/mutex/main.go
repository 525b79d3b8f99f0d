// Runs a command while holding a lock, with its fencing token in LOCK_TOKEN: go run ./mutex NAME COMMAND...
package main

import (
	"fmt"
	"log"
	"os"
	"os/exec"

	"quorate/examples/quorate"
)

func main() {
	ctx, session, end := quorate.Open("mutex")
	var claim struct {
		State    string
		Position int
		Token    int64
	}
	wish := map[string]any{"wait": "30s", "keep_position": true}
	for claim.State != "held" { // When a wait ends, the place in the line is kept, so asking again loses nothing.
		err := quorate.Call(ctx, "PUT", "/v1/locks/"+os.Args[1]+"/claims/"+session, wish, &claim)
		if err != nil {
			end()
			log.Fatal(err)
		}
	}
	job := exec.CommandContext(ctx, os.Args[2], os.Args[3:]...) // Killed when the lock is lost.
	job.Env = append(os.Environ(), fmt.Sprint("LOCK_TOKEN=", claim.Token))
	job.Stdin, job.Stdout, job.Stderr = os.Stdin, os.Stdout, os.Stderr
	err := job.Run()
	end()
	if err != nil {
		log.Fatal(err)
	}
}
