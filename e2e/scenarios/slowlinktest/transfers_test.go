package slowlinktest

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/streams"
)

const (
	// bulkSize takes about 50 s on the slowest link, which is longer than the default timeouts.
	bulkSize  = 6_000_000
	itemSize  = 50_000
	items     = bulkSize / itemSize
	largeSize = 4_000_000

	transferTimeout = 4 * time.Minute
)

// noise is incompressible data.
var noise = func() []byte {
	b := make([]byte, bulkSize)
	rand.NewChaCha8([32]byte{}).Read(b)
	return b
}()

func item(i int) []byte { return noise[i*itemSize:][:itemSize] }

// transfer is a bulk transfer that is ready to run.
type transfer struct {
	node int // a node that must send or receive the data only once
	size int // in bytes
	run  call
}

var kinds = []struct {
	name          string
	betweenVoters bool
	prepare       func(*lab) transfer
}{
	{"import", true, (*lab).importItems},
	{"command", true, (*lab).largeCommand},
	{"put", false, (*lab).largePut},
	{"scan", false, (*lab).scan},
	{"watch", false, (*lab).watch},
	{"replay", false, (*lab).replay},
	{"catchup", false, func(l *lab) transfer { return l.join(false) }},
	{"snapshot", false, func(l *lab) transfer { return l.join(true) }},
	{"stream", false, (*lab).stream},
	{"reply", false, (*lab).largeReply},
}

type bulkMap = collections.Map[int, []byte]

func (l *lab) openMap(opts ...groups.Option) []*bulkMap {
	return replicate(l, collections.NewMap[int, []byte], "bulk", opts...)
}

func (l *lab) mapClient() *collections.MapClient[int, []byte] {
	return must(collections.NewMapClient[int, []byte](l.Node(edge), "bulk"))(l.t)
}

// poll waits until cond returns true or ctx is done.
func poll(ctx context.Context, cond func() bool) error {
	for ctx.Err() == nil && !cond() {
		time.Sleep(200 * time.Millisecond)
	}
	return ctx.Err()
}

// fill writes one item after another, no faster than the link can replicate them.
func (l *lab) fill(write func(i int) error) {
	l.awaitLeader()
	pace := time.NewTicker(time.Duration(1.2 * itemSize * 8 / l.mbit * float64(time.Microsecond)))
	defer pace.Stop()
	for i := range items {
		<-pace.C
		if err := write(i); err != nil {
			l.t.Fatalf("write item %d: %v", i, err)
		}
	}
}

func (l *lab) fillMap(opts ...groups.Option) *bulkMap {
	m := l.openMap(opts...)[l.leader]
	l.fill(func(i int) error {
		_, err := m.Put(l.t.Context(), i, item(i))
		return err
	})
	return m
}

func (l *lab) importItems() transfer {
	replicas := l.openMap()
	return transfer{l.follower, bulkSize, func(ctx context.Context) error {
		var errs [64]error
		var writers sync.WaitGroup
		for w := range errs {
			writers.Go(func() {
				for i := w; i < items && errs[w] == nil; i += len(errs) {
					_, errs[w] = replicas[l.leader].Put(ctx, i, item(i))
				}
			})
		}
		writers.Wait()
		if err := cmp.Or(errs[:]...); err != nil {
			return err
		}
		return poll(ctx, func() bool { return replicas[l.follower].Len() == items })
	}}
}

func (l *lab) largePut() transfer {
	l.openMap()
	client := l.mapClient()
	return transfer{edge, largeSize, func(ctx context.Context) error {
		_, err := client.Put(ctx, 0, noise[:largeSize])
		return err
	}}
}

// largeCommand writes at a follower, which sends the command to the leader and then receives it in the log.
func (l *lab) largeCommand() transfer {
	replica := l.openMap()[l.follower]
	return transfer{l.follower, 2 * largeSize, func(ctx context.Context) error {
		_, err := replica.Put(ctx, 0, noise[:largeSize])
		return err
	}}
}

// readAll checks that a sequence has as many elements as there are items.
func readAll[T any](all iter.Seq2[T, error]) error {
	count := 0
	for _, err := range all {
		if err != nil {
			return err
		}
		count++
	}
	if count != items {
		return fmt.Errorf("read %d of %d items", count, items)
	}
	return nil
}

func (l *lab) scan() transfer {
	l.fillMap()
	client := l.mapClient()
	return transfer{edge, bulkSize, func(ctx context.Context) error { return readAll(client.All(ctx)) }}
}

func (l *lab) watch() transfer {
	l.fillMap()
	client := l.mapClient()
	return transfer{edge, bulkSize, func(ctx context.Context) error {
		seen := make(map[int]bool)
		for change := range client.Watch(ctx, 0) {
			if bytes.Equal(change.New, item(change.Key)) {
				seen[change.Key] = true
			}
			if len(seen) == items {
				return nil
			}
		}
		return fmt.Errorf("the watch ended after %d of %d items", len(seen), items)
	}}
}

func (l *lab) replay() transfer {
	log := replicate(l, collections.NewLog[[]byte], "bulk")[l.leader]
	l.fill(func(i int) error {
		_, err := log.Append(l.t.Context(), item(i))
		return err
	})
	client := must(collections.NewLogClient[[]byte](l.Node(edge), "bulk"))(l.t)
	return transfer{edge, bulkSize, func(ctx context.Context) error {
		return readAll(client.Read(ctx, collections.Oldest(), collections.Next()))
	}}
}

// join adds a replica on the edge node. It fetches a snapshot if the log is compacted, and otherwise replays the log.
func (l *lab) join(compacted bool) transfer {
	var opts []groups.Option
	if compacted {
		opts = append(opts, groups.WithRetention(groups.Retention{Keep: 5}))
	}
	source := l.fillMap(opts...)
	l.WaitFor("the log has the intended state", func() bool { return source.Status().Group.LogCut == compacted })
	return transfer{edge, bulkSize, func(ctx context.Context) error {
		m, err := collections.NewMap[int, []byte](l.Node(edge), "bulk", l.options(opts...)...)
		if err != nil {
			return err
		}
		return poll(ctx, func() bool { return m.Status().Online && m.Len() == items })
	}}
}

// stream sends small or large items from the edge node to the leader.
func (l *lab) stream() transfer {
	size := []int{1000, largeSize}[l.seed%2]
	producer := must(streams.Produce[[]byte](l.Node(edge), streams.Named("bulk")))(l.t)
	consumer := must(streams.Consume[[]byte](l.Node(l.leader), streams.Named("bulk")))(l.t)
	return transfer{edge, bulkSize, func(ctx context.Context) error {
		var sender sync.WaitGroup
		defer sender.Wait()
		ctx, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)
		sender.Go(func() {
			for item := range slices.Chunk(noise, size) {
				if err := producer.Send(ctx, item); err != nil {
					cancel(err)
					return
				}
			}
		})
		for at := 0; at < bulkSize; at += size {
			got, err := consumer.Recv(ctx)
			if err != nil {
				return err
			}
			if !bytes.Equal(got, noise[at:min(at+size, bulkSize)]) {
				return fmt.Errorf("item %d is missing or damaged", at/size)
			}
		}
		return nil
	}}
}

func (l *lab) largeReply() transfer {
	const size = largeSize
	// The timeout of a call is the caller's deadline, which progress does not extend.
	caller := must(functions.NewCaller[int, []byte](l.Node(edge), "bytes", functions.Timeout(transferTimeout)))(l.t)
	return transfer{edge, size, func(ctx context.Context) error {
		got, err := caller.Call(ctx, size)
		if err == nil && !bytes.Equal(got, noise[:size]) {
			return fmt.Errorf("the response of %d bytes is damaged", len(got))
		}
		return err
	}}
}
