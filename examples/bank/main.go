//go:build unix

// Command bank demonstrates crash recovery. It runs three durable nodes as separate processes, which transfer money
// between accounts as fast as they can. Meanwhile it repeatedly kills one node, or all three, with SIGKILL and restarts
// them.
//
//	go run ./examples/bank            # for 20 seconds
//	go run ./examples/bank -for 2m
//
// Finally, it checks that all nodes have the same books, that the total balance is unchanged, and that every
// acknowledged transfer was applied once. It exits with 0 only if all checks pass.
package main

import (
	"flag"
	"fmt"
	"os"
	"time"
)

func main() {
	duration := flag.Duration("for", 20*time.Second, "how long to run")
	dir := flag.String("dir", "", "directory for keys and stores, kept for the next run (default: a temporary directory)")
	node := flag.Int("node", -1, "internal: index of the node to run")
	incarnation := flag.Int("life", 0, "internal: incarnation of the node")
	name := flag.String("name", "", "internal: network name")
	flag.Parse()
	var err error
	if *node >= 0 {
		err = runNode(*node, *incarnation, *name, *dir)
	} else {
		err = supervise(*duration, *dir, os.Stdout)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "bank:", err)
		os.Exit(1)
	}
}
