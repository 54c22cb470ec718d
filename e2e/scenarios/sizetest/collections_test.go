package sizetest

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"maps"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/testnet"
)

func TestLargestMapValues(t *testing.T) {
	simulate(t, 4, func(t *testing.T, net *testnet.Sim) {
		ctx := t.Context()
		m := replicate(t, net, 2, collections.NewMap[string, string])[0]
		client := must(collections.NewMapClient[string, string](net.Node(2), "c"))(t)
		must(client.Put(ctx, "a", "small"))(t)
		changes := make(chan string, 10)
		go func() {
			for change := range client.Watch(ctx, 0) {
				changes <- change.Key + change.New
			}
		}()
		wantText(t, <-changes, "asmall")
		for _, key := range []string{"a", "a", "b"} { // a reset would repeat an element
			must(client.Put(ctx, key, largest))(t)
			wantText(t, <-changes, key+largest)
		}
		_, err := client.Put(ctx, "a", tooLarge)
		wantError(t, err, groups.ErrTooLarge, "the limit is 4194304")
		size := 0
		for entry, err := range client.All(ctx) {
			size += len(must(entry, err)(t).Value)
		}
		if size != 2*len(largest) {
			t.Errorf("the listing has %d bytes", size)
		}

		var export bytes.Buffer
		check(t, client.Export(ctx, &export))
		must(m.Clear(ctx))(t)
		must(client.Import(ctx, &export))(t)

		var backup bytes.Buffer
		must(m.Backup(ctx, &backup))(t)
		source := groups.BackupFrom(func(context.Context) (io.ReadCloser, error) {
			return io.NopCloser(bytes.NewReader(backup.Bytes())), nil
		})
		restored := must(collections.NewMap[string, string](net.Node(3), "copy", collections.ExpectMembers(1),
			collections.WithGroup(groups.StartFrom(source))))(t)
		check(t, restored.Strong(ctx))
		got, _ := restored.Get("b")
		wantText(t, got, largest)
	})
}

func TestLargestLogItems(t *testing.T) {
	simulate(t, 3, func(t *testing.T, net *testnet.Sim) {
		replicate(t, net, 2, collections.NewLog[string])
		client := must(collections.NewLogClient[string](net.Node(2), "c"))(t)
		items := []string{"a", largest, largest, "b"}
		for _, item := range items {
			must(client.Append(t.Context(), item))(t)
		}
		for item, err := range client.Read(t.Context(), collections.Oldest(), collections.Next()) {
			wantText(t, must(item, err)(t).Value, items[0])
			items = items[1:]
		}
		if len(items) > 0 {
			t.Errorf("%d items are missing", len(items))
		}
	})
}

func TestLargestJobAndResult(t *testing.T) {
	simulate(t, 3, func(t *testing.T, net *testnet.Sim) {
		ctx := t.Context()
		replicate(t, net, 2, collections.NewPriorityQueue[int, string, string])
		q := must(collections.NewPriorityQueueClient[int, string, string](net.Node(2), "c"))(t)
		must(q.SetPolicy(ctx, collections.JobPolicy{ResultTTL: time.Hour, MaxResultBytes: 1 << 20}))(t)
		must(q.Enqueue(ctx, collections.JobSpec[int, string, string]{Key: "job", Value: largest}))(t)
		job := must(q.Take(ctx, time.Minute))(t)
		wantText(t, job.Entry().Value, largest)
		result := tooLarge[:collections.MaxResultSize-len(`""`)]
		check(t, job.SetResult(result))
		check(t, job.Done(ctx))
		wantText(t, string(must(q.Wait(ctx, "job"))(t).Result), `"`+result+`"`)
	})
}

// A result that fits does not become a dead letter because of the size of the next jobs.
func TestLargeResultWithLargeNextJob(t *testing.T) {
	simulate(t, 1, func(t *testing.T, net *testnet.Sim) {
		ctx := t.Context()
		q := replicate(t, net, 1, collections.NewPriorityQueue[int, string, string])[0]
		must(q.SetPolicy(ctx, collections.JobPolicy{ResultTTL: time.Hour}))(t)
		must(q.Enqueue(ctx, collections.JobSpec[int, string, string]{Key: "job"}))(t)
		job := must(q.Take(ctx, time.Minute))(t)
		check(t, job.SetResult(largest[:300_000]))
		wantError(t, job.DoneAndEnqueue(ctx, collections.JobSpec[int, string, string]{Key: "next", Value: largest}), groups.ErrTooLarge, "4194304")
		check(t, job.Done(ctx))
	})
}

// A write keeps a large field that its type lacks, even if the write itself is small.
func TestLargeUnknownFieldIsKept(t *testing.T) {
	type before struct{ Name string }
	type after struct{ Name, Photo string }
	simulate(t, 2, func(t *testing.T, net *testnet.Sim) {
		ctx := t.Context()
		old := must(collections.NewMap[string, before](net.Node(0), "c", collections.ExpectMembers(2)))(t)
		m := must(collections.NewMap[string, after](net.Node(1), "c", collections.ExpectMembers(2)))(t)
		must(m.Put(ctx, "k", after{"a", largest}))(t)
		must(old.Put(ctx, "k", before{"b"}))(t)
		check(t, m.Strong(ctx))
		got, _ := m.Get("k")
		wantText(t, got.Name+got.Photo, "b"+largest)
	})
}

// GetMany sees either all or none of a transaction, and rejects what exceeds its limits.
func TestGetMany(t *testing.T) {
	simulate(t, 2, func(t *testing.T, net *testnet.Sim) {
		ctx := t.Context()
		net.SetLinks(testnet.Link{Delay: time.Millisecond})
		m := replicate(t, net, 1, collections.NewMap[string, string])[0]
		must(m.Put(ctx, "expired", "x", collections.TTL(time.Millisecond)))(t)
		remote := must(collections.NewMapClient[string, string](net.Node(1), "c"))(t)
		local := must(collections.NewMapClient[string, string](net.Node(0), "c"))(t)
		putBoth := func(value string) error {
			_, err := m.PutAll(ctx, maps.All(map[string]string{"a": value, "b": value}))
			return err
		}
		check(t, putBoth("first"))
		check(t, remote.When().Online(ctx))
		written := make(chan error)
		go func() {
			var err error
			for i := 0; i < 200 && err == nil; i++ {
				time.Sleep(time.Millisecond)
				err = putBoth(fmt.Sprint(i))
			}
			written <- err
		}()
		for range 50 {
			for _, client := range []*collections.MapClient[string, string]{remote, local} {
				got := must(client.GetMany(ctx, "b", "absent", "a", "expired", "b"))(t)
				if b := got[0]; !b.OK || got[1].OK || got[2] != b || got[3].OK || got[4] != b {
					t.Errorf("got %v", got)
				}
			}
		}
		check(t, <-written)

		must(m.Put(ctx, "large", largest))(t)
		must(m.Put(ctx, "a", largest))(t)
		wantText(t, must(remote.GetMany(ctx, "large", "absent"))(t)[0].Value, largest)
		_, err := remote.GetMany(ctx, "large", "a")
		wantError(t, err, groups.ErrTooLarge, "read fewer keys")
		_, err = remote.GetMany(ctx, make([]string, 10_001)...)
		wantError(t, err, groups.ErrTooLarge, "10000 keys")
	})
}

// Whichever history wins, it accepts the large value of the other.
func TestMergeWithLargeValue(t *testing.T) {
	for writer := range 2 {
		t.Run(fmt.Sprint(writer), func(t *testing.T) {
			simulate(t, 2, func(t *testing.T, net *testnet.Sim) {
				ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
				defer cancel()
				net.Partition([]int{0}, []int{1})
				var maps [2]*collections.Map[string, string]
				for i := range maps {
					maps[i] = must(collections.NewMap[string, string](net.Node(i), "c", collections.ExpectMembers(1),
						collections.WithGroup(groups.MergeRepropose())))(t)
				}
				for i := range 10 { // the longer history wins
					must(maps[0].Put(ctx, fmt.Sprint(i), "small"))(t)
				}
				must(maps[1].Put(ctx, "other", "small"))(t)
				must(maps[writer].Put(ctx, "large", largest))(t)
				net.Heal()
				net.WaitFor("the histories have merged", func() bool { return maps[0].Len() == 12 && maps[1].Len() == 12 })
				got, _ := maps[1-writer].Get("large")
				wantText(t, got, largest)
			})
		})
	}
}
