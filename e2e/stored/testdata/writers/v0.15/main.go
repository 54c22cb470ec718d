// This program wrote v0.15.tar.gz and v0.15.txt. It compiles in a checkout of 1fc64b2f.
//
// It starts a node in the directory that its argument names, prints its contents, and exits without closing it.
package main

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"log"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
)

const (
	inSnapshot = " in a snapshot"
	replayed   = "replayed " // starts the name of a section that has both a snapshot and its whole log
	decades    = 80 * 365 * 24 * time.Hour
)

var (
	ctx  = context.Background()
	node *mosaik.Network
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

func digest(text string) string {
	sum := sha256.Sum256([]byte(text))
	return fmt.Sprintf("%d bytes %x", len(text), sum[:6])
}

func main() {
	dir := filepath.Join(os.Args[1], "0")
	check(os.MkdirAll(dir, 0o700))
	node = must(mosaik.New(ctx, "what was released", mosaik.WithKeyFile(filepath.Join(dir, "node.key")),
		mosaik.WithName("box"), mosaik.WithStorage(must(pebble.Open(filepath.Join(dir, "store")))),
		mosaik.WithoutRegistry(), mosaik.WithListen("127.0.0.1:0")))
	for _, section := range []struct {
		name  string
		write func(name string)
	}{
		{"large values", largeValues}, {"large items", largeItems}, {"large results", largeResults},
		{"standard JSON", standardJSON}, {"described JSON", describedJSON}, {"raw JSON", rawJSON},
	} {
		for _, name := range []string{section.name, section.name + inSnapshot} {
			fmt.Println("==", name)
			section.write(name)
			fmt.Println()
		}
	}
	for name, write := range map[string]func(string){
		replayed + "values": largeValues, replayed + "items": largeItems, replayed + "results": largeResults,
	} {
		fmt.Println("==", name)
		write(name)
		fmt.Println()
	}
	time.Sleep(5 * time.Second) // lets the last snapshot finish
}

// retention returns the option with which a section is opened.
func retention(name string) collections.Option {
	if strings.HasSuffix(name, inSnapshot) {
		return collections.WithGroup(groups.WithRetention(groups.Retention{Keep: 5, MaxEntries: 40}))
	}
	if strings.HasPrefix(name, replayed) { // The large values fill more than half of the log, which causes a snapshot.
		return collections.WithGroup(groups.WithRetention(groups.Retention{MaxBytes: 8 << 20}))
	}
	return collections.WithGroup()
}

type handle interface {
	DeleteSource(context.Context, string) (bool, error)
	Status() collections.Status
}

// writeTwice calls write with two keys. If the section belongs in a snapshot, writes without an effect then compact the
// log.
func writeTwice(name string, h handle, write func(key string)) {
	write("first")
	write("second")
	for i := 0; strings.HasSuffix(name, inSnapshot) && (i < 200 || !h.Status().Group.LogCut); i++ {
		must(h.DeleteSource(ctx, "none"))
	}
}

// large returns a text that compresses well. It is just above 1 MiB for the first key, and near the limit for the
// second.
func large(key string) string {
	size := map[string]int{"first": 1<<20 + 1, "second": collections.MaxAppendBytes - 16}[key]
	return key + strings.Repeat("x", size-len(key))
}

func largeValues(name string) {
	m := must(collections.NewMap[string, string](node, name, retention(name)))
	must(m.Put(ctx, "small", "small"))
	writeTwice(name, m, func(key string) { must(m.Put(ctx, key, large(key))) })
	for key, value := range m.All() {
		fmt.Println(key, digest(value))
	}
}

func largeItems(name string) {
	l := must(collections.NewLog[string](node, name, retention(name)))
	must(l.Append(ctx, "small"))
	writeTwice(name, l, func(key string) { must(l.Append(ctx, large(key))) })
	for item, err := range l.Read(ctx, collections.Oldest(), collections.Next()) {
		check(err)
		fmt.Println(item.Offset, digest(item.Value))
	}
}

func largeResults(name string) {
	q := must(collections.NewPriorityQueue[int, string, string](node, name, retention(name)))
	must(q.SetPolicy(ctx, collections.JobPolicy{ResultTTL: decades}))
	writeTwice(name, q, func(key string) {
		must(q.Enqueue(ctx, collections.JobSpec[int, string, string]{Key: key}))
		job := must(q.Take(ctx, decades))
		check(job.SetResult(large(key)))
		check(job.Done(ctx))
	})
	for _, key := range []string{"first", "second"} {
		s := must(q.JobStatus(ctx, key))
		fmt.Println(key, s.State, digest(string(s.Result)))
	}
}

// flight has different JSON under each rule.
type flight struct {
	Delay int `json:"delay"`
	Gate  netip.Addr
	Photo []byte
}

func standardJSON(name string) {
	flights(name, must(collections.NewMap[string, flight](node, name, retention(name), collections.JSONValues())))
}

// describedJSON declares the types as the command does before it imports the export of a typed collection.
func describedJSON(name string) {
	untyped := must(collections.NewMap[collections.JSON, collections.JSON](node, name, retention(name), collections.Voter()))
	check(untyped.When().Online(ctx))
	client := must(jsoncollection.TypedClient("map", clientopt.JSON)(node, name))
	check(client.Declare(clientopt.WithDescribedJSON(ctx)))
	flights(name, must(collections.NewMap[string, flight](node, name, retention(name))))
}

func flights(name string, m *collections.Map[string, flight]) {
	writeTwice(name, m, func(key string) {
		must(m.Put(ctx, key, flight{len(key), netip.MustParseAddr("10.0.0.1"), []byte(key)}))
	})
	printWithJSON(name, m)
}

type notice struct {
	Name string
	Body json.RawMessage
}

func (e notice) String() string { return fmt.Sprintf("%s %#q", e.Name, string(e.Body)) }

func rawJSON(name string) {
	m := must(collections.NewMap[string, notice](node, name, retention(name)))
	bodies := map[string]string{"first": `{"price": 1.50}`, "second": "not JSON"}
	writeTwice(name, m, func(key string) { must(m.Put(ctx, key, notice{key, json.RawMessage(bodies[key])})) })
	printWithJSON(name, m)
}

// printWithJSON prints the value types of a map, and each value both as a Go value and as JSON.
func printWithJSON[V any](name string, m *collections.Map[string, V]) {
	untyped := must(collections.NewMap[string, collections.JSON](node, name, retention(name)))
	check(untyped.Strong(ctx))
	fmt.Printf("%q\n", m.Status().Values)
	for key, value := range m.All() {
		text, _ := untyped.Get(key)
		fmt.Println(key, value, text)
	}
}
