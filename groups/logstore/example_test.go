package logstore_test

import (
	"fmt"
	"log"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
)

// This example uses a log as a group does: it appends entries, and compacts those that a snapshot covers.
func ExampleMemory() {
	store := logstore.Memory()
	defer store.Close()

	// A store on disk calls notify for each batch that Submit does not report as safe.
	notify := func(seq uint64, err error) {}
	l, err := store.Open(id.Of("orders"), notify)
	if err != nil {
		log.Fatal(err)
	}
	defer l.Close()

	var batch logstore.Batch
	for i, command := range []string{"open", "pay", "ship"} {
		entry := &raftpb.Entry{Index: new(uint64(i + 1)), Term: new(uint64(1)), Data: []byte(command)}
		batch.Entries = append(batch.Entries, entry)
	}
	_, safe, err := l.Submit(batch)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("safe:", safe)

	if err := l.Compact(2); err != nil {
		log.Fatal(err)
	}
	first, _ := l.FirstIndex()
	last, _ := l.LastIndex()
	fmt.Println("entries", first, "to", last)
	// Output:
	// safe: true
	// entries 3 to 3
}

// An image becomes visible only when it is committed.
func ExampleImages() {
	l, err := logstore.Memory().Open(id.Of("orders"), func(uint64, error) {})
	if err != nil {
		log.Fatal(err)
	}
	defer l.Close()
	images := l.Images()

	w, err := images.Create(42)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Fprint(w, "the state at index 42")
	fmt.Println(images.List())

	if err := w.Commit([]byte("metadata")); err != nil {
		log.Fatal(err)
	}
	fmt.Println(images.List())
	// Output:
	// [] <nil>
	// [42] <nil>
}
