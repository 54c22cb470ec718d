// This program wrote v0.14.tar.gz and v0.14.txt. It compiles in a checkout of d4eec7ce.
//
// It starts a node in the directory that its argument names, prints its contents, and exits without closing it.
package main

import (
	"context"
	"fmt"
	"log"
	"maps"
	"os"
	"path/filepath"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

func main() {
	ctx, dir := context.Background(), filepath.Join(os.Args[1], "0")
	check(os.MkdirAll(dir, 0o700))
	n := must(mosaik.New(ctx, "what was released", mosaik.WithKeyFile(filepath.Join(dir, "node.key")), mosaik.WithName("box"),
		mosaik.WithStorage(must(pebble.Open(filepath.Join(dir, "store")))), mosaik.WithoutRegistry(), mosaik.WithListen("127.0.0.1:0")))
	l, m := must(collections.NewLog[string](n, "declined")), must(collections.NewMap[string, int](n, "declined"))
	must(l.Append(ctx, "ann", "bob"))
	batch := []collections.Item[string]{{Offset: 1, Time: time.Now()}, {Offset: 2, Time: time.Now()}}

	// The first write raises the format. The snapshot that follows it must not cover the other writes.
	must(m.Add(collections.WithBatch(ctx, "first", batch), "first", 1))
	time.Sleep(5 * time.Second)
	must(m.Add(collections.WithBatch(ctx, "batch", batch), "batch", 1))

	// The condition is false for "ann", and becomes true after the item is completed.
	must(m.Put(ctx, "bob", 1))
	running, stop := context.WithTimeout(ctx, 10*time.Second)
	defer stop()
	check(l.Workers("swap").RunPool(running, collections.Pool{Workers: 1}, func(ctx context.Context, job *collections.LogJob[string]) error {
		_, err := m.CompareAndSwap(job.ExactlyOnce(ctx, "swap"), job.Item().Value, 1, 2)
		return err
	}))
	must(m.Put(ctx, "ann", 1))

	fmt.Println("== declined")
	fmt.Println(maps.Collect(m.All()))
	for s, err := range m.Sources(ctx) {
		check(err)
		fmt.Printf("source %q at %d, written %d\n", s.Name, s.Last, s.Time.UnixMilli())
	}
}
