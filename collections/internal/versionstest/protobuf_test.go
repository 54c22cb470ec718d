package versionstest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/prototest"
)

type (
	oldBid = *prototest.BidV1
	newBid = *prototest.BidV2
)

// storedBid has the fields refund and sell, which an oldBid lacks.
func storedBid() newBid {
	return &prototest.BidV2{Side: &prototest.Sell{Sell: 1}, Amount: 1, Refund: 7, Parent: &prototest.BidV2{Amount: 1, Refund: 8}}
}

// writtenBid sets another alternative of the oneof, and clears the amount. Over storedBid, it results in mergedBid.
func writtenBid() oldBid {
	return &prototest.BidV1{Side: &prototest.Buy{Buy: 2}, Parent: &prototest.BidV1{Amount: 2}}
}

func mergedBid() newBid {
	return &prototest.BidV2{Side: &prototest.Buy{Buy: 2}, Refund: 7, Parent: &prototest.BidV2{Amount: 2, Refund: 8}}
}

// editedBid changes a bid that was read into writtenBid, which then carries the unknown fields.
func editedBid(read oldBid) oldBid {
	b := proto.CloneOf(read)
	b.Side, b.Amount, b.Parent.Amount = &prototest.Buy{Buy: 2}, 0, 2
	return b
}

func errorOf[T any](_ T, err error) error { return err }

func first[T any](v T, _ bool) T { return v }

// checkWrites runs each write after store, and compares the result of load with mergedBid.
func checkWrites(l *lab, store func(), load func() newBid, writes map[string]func(context.Context) error) {
	for name, write := range writes {
		for _, ctx := range []context.Context{l.ctx, collections.WithIdempotencyKey(l.ctx, name)} {
			store()
			if err := write(ctx); err != nil {
				l.t.Errorf("%s: %v", name, err)
			} else if got := load(); !proto.Equal(got, mergedBid()) {
				l.t.Errorf("%s: got %s", name, jsonOf(got))
			}
		}
	}
}

// bidWriter is a replica or a client of a map.
type bidWriter interface {
	Put(context.Context, string, oldBid, ...collections.PutOption) (collections.Outcome[oldBid], error)
	PutAll(context.Context, iter.Seq2[string, oldBid], ...collections.PutOption) (collections.Outcome[int], error)
	Import(context.Context, io.Reader) (collections.Outcome[int], error)
	Apply(context.Context, collections.MapWrite[string, oldBid]) (collections.Outcome[string], error)
	Update(context.Context, string, func(oldBid, bool) (oldBid, bool)) (collections.Outcome[oldBid], error)
	CompareAndSwap(context.Context, string, oldBid, oldBid, ...collections.PutOption) (collections.Outcome[oldBid], error)
}

func TestProtobufInMap(t *testing.T) {
	simulate(t, "writes", func(t *testing.T, l *lab) {
		upgraded, old := release[newBid](l, 0), release[oldBid](l, 1)
		client := must(collections.NewMapClient[string, oldBid](l.Node(2), "m"))
		read := func() oldBid {
			check(old.Strong(l.ctx))
			return first(old.Get("k"))
		}
		var export bytes.Buffer
		must(old.Put(l.ctx, "k", writtenBid()))
		check(old.Export(l.ctx, &export))
		type tx = collections.Tx[string, oldBid]
		writes := map[string]func(context.Context) error{
			"Tx": func(ctx context.Context) error {
				return errorOf(old.Tx(ctx, func(tx *tx) error { tx.Put("k", writtenBid()); return nil }))
			},
			"Tx that removes": func(ctx context.Context) error {
				return errorOf(old.Tx(ctx, func(tx *tx) error { tx.Delete("k"); tx.Put("k", writtenBid()); return nil }))
			},
			"Put of a moved value": func(ctx context.Context) error {
				b := editedBid(read())
				must(old.Delete(l.ctx, "k"))
				return errorOf(old.Put(ctx, "k", b))
			},
		}
		for role, m := range map[string]bidWriter{"replica ": old, "client ": client} {
			writes[role+"Put"] = func(ctx context.Context) error {
				out, err := m.Put(ctx, "k", writtenBid())
				if !out.OK || out.Value.Amount != 1 {
					t.Errorf("Put has replaced %+v", out)
				}
				return err
			}
			writes[role+"PutAll"] = func(ctx context.Context) error {
				return errorOf(m.PutAll(ctx, maps.All(map[string]oldBid{"j": {}, "k": writtenBid(), "l": {}})))
			}
			writes[role+"Import"] = func(ctx context.Context) error { return errorOf(m.Import(ctx, bytes.NewReader(export.Bytes()))) }
			writes[role+"Apply"] = func(ctx context.Context) error {
				return errorOf(m.Apply(ctx, collections.MapWrite[string, oldBid]{
					If: []collections.Condition[string, oldBid]{{Key: "none", Absent: true}}, Put: []collections.MapPut[string, oldBid]{{Key: "k", Value: writtenBid()}},
				}))
			}
			for kind, next := range map[string]func(oldBid) oldBid{" edited": editedBid, " new": func(oldBid) oldBid { return writtenBid() }} {
				writes[role+"Update"+kind] = func(ctx context.Context) error {
					read()
					return errorOf(m.Update(ctx, "k", func(b oldBid, _ bool) (oldBid, bool) { return next(b), true }))
				}
				writes[role+"CompareAndSwap"+kind] = func(ctx context.Context) error { return errorOf(m.CompareAndSwap(ctx, "k", read(), next(read()))) }
			}
		}
		checkWrites(l, func() { must(upgraded.Put(l.ctx, "k", storedBid())) }, func() newBid {
			check(upgraded.Strong(l.ctx))
			return first(upgraded.Get("k"))
		}, writes)

		size := proto.Size(read())
		for range 3 {
			must(old.Update(l.ctx, "k", func(b oldBid, _ bool) (oldBid, bool) { return b, true }))
		}
		if proto.Size(read()) != size {
			t.Errorf("updates change the size from %d to %d", size, proto.Size(read()))
		}
		must(upgraded.Put(l.ctx, "k", &prototest.BidV2{}))
		expect(l, upgraded, &prototest.BidV2{})
	})

	simulate(t, "struct with a new field", func(t *testing.T, l *lab) {
		type v1 struct{ Bids map[string][]oldBid }
		type v2 struct {
			Note string
			Bids map[string][]newBid
		}
		old, upgraded := release[v1](l, 1), release[v2](l, 0)
		must(upgraded.Put(l.ctx, "k", v2{"note", map[string][]newBid{"a": {{Amount: 1, Refund: 7}, {Amount: 2, Refund: 8}}}}))
		must(old.Put(l.ctx, "k", v1{map[string][]oldBid{"a": {{Amount: 2}}}}))
		expect(l, upgraded, v2{"note", map[string][]newBid{"a": {{Amount: 2, Refund: 8}}}})
	})

	simulate(t, "unreadable value", func(t *testing.T, l *lab) {
		type v1 struct {
			N   int8
			Bid oldBid
		}
		type v2 struct {
			N   int64
			Bid newBid
		}
		old, upgraded := release[v1](l, 1), release[v2](l, 0)
		must(upgraded.Put(l.ctx, "k", v2{1000, storedBid()}))
		if _, err := old.Put(l.ctx, "k", v1{1, writtenBid()}); !errors.Is(err, collections.ErrTypeMismatch) {
			t.Errorf("got %v", err)
		}
		must(upgraded.Put(l.ctx, "k", v2{N: 1000}))
		must(old.Put(l.ctx, "k", v1{N: 1}))
		expect(l, upgraded, v2{N: 1})
	})

	simulate(t, "repeated field", func(t *testing.T, l *lab) {
		upgraded, old := release[newBid](l, 0), release[oldBid](l, 1)
		stored, modified := &prototest.BidV2{Legs: []newBid{{Amount: 1, Refund: 7}}}, &prototest.BidV1{Legs: []oldBid{{Amount: 2}}}
		once := collections.WithIdempotencyKey(l.ctx, "once")
		must(old.Put(once, "k", modified))
		must(upgraded.Put(l.ctx, "k", stored))
		if out, err := old.Put(once, "k", modified); err != nil || !out.Duplicate {
			t.Errorf("repetition: %+v, %v", out, err)
		}
		_, err := old.Put(l.ctx, "k", modified)
		if !errors.Is(err, collections.ErrNotApplied) || !errors.Is(err, collections.ErrTypeMismatch) || !strings.Contains(err.Error(), "test.Bid.legs") {
			t.Errorf("got %v", err)
		}
		expect(l, upgraded, stored)
		check(update(l, old, func(b *oldBid) { (*b).Legs[0].Amount = 2 }))
		expect(l, upgraded, &prototest.BidV2{Legs: []newBid{{Amount: 2, Refund: 7}}})
	})

	simulate(t, "failed condition with an idempotency key", func(t *testing.T, l *lab) {
		m := release[oldBid](l, 0)
		w := collections.MapWrite[string, oldBid]{
			If: []collections.Condition[string, oldBid]{{Key: "j", Absent: true}}, Put: []collections.MapPut[string, oldBid]{{Key: "k", Value: writtenBid()}},
		}
		must(m.Put(l.ctx, "j", writtenBid()))
		for range 2 {
			if out := must(m.Apply(collections.WithIdempotencyKey(l.ctx, "once"), w)); out.OK || out.Value != "j" {
				t.Errorf("got %+v", out)
			}
			must(m.Delete(l.ctx, "j"))
		}
	})

	simulate(t, "values too large for a condition", func(t *testing.T, l *lab) {
		m, client := release[oldBid](l, 0), must(collections.NewMapClient[string, oldBid](l.Node(1), "m"))
		large := &prototest.BidV1{Memo: make([]byte, groups.MaxCallBytes*3/4)}
		must(m.Put(l.ctx, "k", large))
		must(m.Put(l.ctx, "k", large))
		must(client.Put(l.ctx, "k", large))
		must(m.Tx(l.ctx, func(tx *collections.Tx[string, oldBid]) error { tx.Put("k", large); return nil }))
	})
}

// An old program writes one key all the time, while a new program counts in a field that the old one lacks.
func TestProtobufWithConcurrentWrites(t *testing.T) {
	simulate(t, "map", func(t *testing.T, l *lab) {
		upgraded, old := release[newBid](l, 0), release[oldBid](l, 1)
		client := must(collections.NewMapClient[string, oldBid](l.Node(2), "m"))
		must(old.Put(l.ctx, "k", writtenBid()))
		var writers sync.WaitGroup
		for i := range 8 {
			writers.Go(func() {
				for range 20 {
					must([]bidWriter{old, client}[i%2].Put(l.ctx, "k", writtenBid()))
				}
			})
		}
		count := func() { check(update(l, upgraded, func(b *newBid) { (*b).Refund++ })) }
		count()
		writers.Go(func() {
			for i := range 10 {
				must(client.Put(collections.WithIdempotencyKey(l.ctx, fmt.Sprint(i)), "k", &prototest.BidV1{Amount: int64(i)}))
			}
		})
		for range 19 {
			count()
		}
		writers.Wait()
		check(upgraded.Strong(l.ctx))
		if got := first(upgraded.Get("k")).Refund; got != 20 {
			t.Errorf("the count is %d", got)
		}
	})

	simulate(t, "steady pushes do not starve Set", func(t *testing.T, l *lab) {
		pusher, setter := must(collections.NewVec[oldBid](l.Node(0), "v")), must(collections.NewVecClient[oldBid](l.Node(1), "v"))
		must(pusher.PushBack(l.ctx, writtenBid()))
		var pushes sync.WaitGroup
		var stop atomic.Bool
		pushes.Go(func() {
			for ; !stop.Load(); time.Sleep(200 * time.Microsecond) {
				must(pusher.PushBack(l.ctx, writtenBid()))
			}
		})
		if _, err := setter.Set(l.within(2*time.Second), 0, writtenBid()); err != nil {
			t.Error(err)
		}
		stop.Store(true)
		pushes.Wait()
	})
}

func TestProtobufInOtherCollections(t *testing.T) {
	simulate(t, "cell", func(t *testing.T, l *lab) {
		upgraded, old := must(collections.NewCell[newBid](l.Node(0), "c")), must(collections.NewCell[oldBid](l.Node(1), "c"))
		checkWrites(l, func() { must(upgraded.Store(l.ctx, storedBid())) }, func() newBid {
			check(upgraded.Strong(l.ctx))
			return first(upgraded.Load())
		}, map[string]func(context.Context) error{"Store": func(ctx context.Context) error { return errorOf(old.Store(ctx, writtenBid())) }})
	})

	simulate(t, "vec", func(t *testing.T, l *lab) {
		upgraded, old := must(collections.NewVec[newBid](l.Node(0), "v")), must(collections.NewVec[oldBid](l.Node(1), "v"))
		client := must(collections.NewVecClient[oldBid](l.Node(2), "v"))
		must(upgraded.Extend(l.ctx, &prototest.BidV2{Refund: 1}, storedBid()))
		checkWrites(l, func() { must(upgraded.Set(l.ctx, 1, storedBid())) }, func() newBid {
			check(upgraded.Strong(l.ctx))
			return first(upgraded.Get(1))
		}, map[string]func(context.Context) error{
			"Set":        func(ctx context.Context) error { return errorOf(old.Set(ctx, 1, writtenBid())) },
			"client Set": func(ctx context.Context) error { return errorOf(client.Set(ctx, 1, writtenBid())) },
			"CompareAndSwap": func(ctx context.Context) error {
				read, _, err := client.Get(l.ctx, 1)
				return errors.Join(err, errorOf(client.CompareAndSwap(ctx, 1, read, writtenBid())))
			},
			"Tx": func(ctx context.Context) error {
				return errorOf(old.Tx(ctx, func(ctx context.Context, tx *collections.Vec[oldBid]) error {
					return errors.Join(errorOf(tx.Set(ctx, 1, writtenBid())), errorOf(tx.PopBack(ctx)), errorOf(tx.PushBack(ctx, writtenBid())))
				}))
			},
		})
		if must(old.Set(l.ctx, 2, writtenBid())).OK {
			t.Error("Set has succeeded beyond the end")
		}
	})

	simulate(t, "queue", func(t *testing.T, l *lab) {
		upgraded := must(collections.NewPriorityQueue[int, string, newBid](l.Node(0), "q"))
		old := must(collections.NewPriorityQueue[int, string, oldBid](l.Node(1), "q"))
		client := must(collections.NewPriorityQueueClient[int, string, oldBid](l.Node(2), "q"))
		checkWrites(l, func() { must(upgraded.Push(l.ctx, 1, "k", storedBid())) }, func() newBid {
			check(upgraded.Strong(l.ctx))
			return first(upgraded.Get("k"))
		}, map[string]func(context.Context) error{
			"Push":            func(ctx context.Context) error { return errorOf(old.Push(ctx, 2, "k", writtenBid())) },
			"client Push":     func(ctx context.Context) error { return errorOf(client.Push(ctx, 2, "k", writtenBid())) },
			"SetValue":        func(ctx context.Context) error { return errorOf(old.SetValue(ctx, "k", writtenBid())) },
			"client SetValue": func(ctx context.Context) error { return errorOf(client.SetValue(ctx, "k", writtenBid())) },
			"Enqueue": func(ctx context.Context) error {
				return errorOf(client.Enqueue(ctx, collections.JobSpec[int, string, oldBid]{Key: "k", Value: writtenBid()}))
			},
			"Tx": func(ctx context.Context) error {
				return errorOf(old.Tx(ctx, func(ctx context.Context, tx *collections.PriorityQueue[int, string, oldBid]) error {
					return errors.Join(errorOf(tx.PopMin(ctx)), errorOf(tx.Push(ctx, 2, "k", writtenBid())))
				}))
			},
		})
	})
}
