// This program wrote v0.2-members.tar.gz and v0.2-members.txt. It compiles in a checkout of a3307a3.
//
// It starts three nodes in the directory that its argument names, prints their contents, and exits without closing them.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"path/filepath"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
)

const decades = 80 * 365 * 24 * time.Hour

var (
	ctx   = context.Background()
	three = collections.ExpectMembers(3)
	nodes []*mosaik.Network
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

type handle interface {
	Status() collections.Status
	Strong(context.Context) error
	Export(context.Context, io.Writer) error
}

// write opens a collection on all nodes, fills it, and prints it once all nodes have applied the writes.
func write[H handle](section string, open func(*mosaik.Network) (H, error), fill func(H)) {
	var all []H
	for _, n := range nodes {
		all = append(all, must(open(n)))
	}
	for s := all[0].Status(); !s.Online || s.Group.Voters < 3; s = all[0].Status() {
		time.Sleep(50 * time.Millisecond)
	}
	fill(all[0])
	for _, h := range all {
		check(h.Strong(ctx))
	}
	fmt.Println("==", section)
	check(all[0].Export(ctx, os.Stdout))
}

func main() {
	for i := range 3 {
		dir := filepath.Join(os.Args[1], fmt.Sprint(i))
		check(os.MkdirAll(dir, 0o700))
		opts := []mosaik.Option{
			mosaik.WithKeyFile(filepath.Join(dir, "node.key")), mosaik.WithStorage(must(pebble.Open(filepath.Join(dir, "store")))),
			mosaik.WithName("box"), mosaik.WithoutRegistry(), mosaik.WithListen("127.0.0.1:0"),
		}
		if i > 0 {
			opts = append(opts, mosaik.WithBootstrap(nodes[0].Addr()))
		}
		nodes = append(nodes, must(mosaik.New(ctx, "what was released", opts...)))
	}
	writeMap := func(section, name string, puts int, opts ...collections.Option) {
		write(section, func(n *mosaik.Network) (*collections.Map[string, int], error) {
			return collections.NewMap[string, int](n, name, append(opts, three)...)
		}, func(m *collections.Map[string, int]) {
			must(m.Put(ctx, "expires", 1, collections.Expire(decades)))
			for i := range puts {
				must(m.Put(ctx, fmt.Sprint("item ", i%3), i))
			}
		})
	}
	writeMap("stock", "stock", 3)
	writeMap("stock in a snapshot", "stock in a snapshot", 300, collections.WithGroup(groups.WithRetention(groups.Retention{Keep: 20, Most: 100})))
	writeMap("unnormalized", "cafe\u0301", 1, collections.WithSecret("\"cafe\u0301\"\n"))
	for _, list := range []struct {
		name   string
		values []int
	}{{"overfull", []int{1, 2, 3, 4, 5}}, {"full", []int{1, 2, 3}}} {
		write(list.name, func(n *mosaik.Network) (*collections.Vec[int], error) {
			return collections.NewVec[int](n, list.name, three, collections.Bounded(3))
		}, func(v *collections.Vec[int]) { must(v.Extend(ctx, list.values...)) })
	}
	write("printer", func(n *mosaik.Network) (*collections.Lock, error) { return collections.NewLock(n, "printer", three) },
		func(l *collections.Lock) { check(must(l.Acquire(ctx)).Release(ctx)) })
}
