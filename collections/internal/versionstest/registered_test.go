package versionstest

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"math"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/jobs"
)

// Types with one name in different functions stand for the same type in different programs.

// register gives T a codec whose bytes sort in descending order, and which cannot decode 13.
func register[T ~[1]int](name string) {
	codec.Register[T](name, func(v *T) ([]byte, error) { return strconv.AppendInt(nil, int64(999-(*v)[0]), 10), nil }, func(b []byte, v *T) error {
		n, err := strconv.Atoi(string(b))
		(*v)[0] = 999 - n
		if (*v)[0] == 13 {
			return errors.New("unlucky")
		}
		return err
	})
}

// units is a type with a registered codec, which takes precedence over its method.
type units [1]int

func (u units) Cmp(other units) int { return u[0] - other[0] }

func TestRegisteredTypes(t *testing.T) {
	register[units]("down")
	simulate(t, "keys", func(t *testing.T, l *lab) {
		m := must(collections.NewMap[*units, units](l.Node(0), "m"))
		client := must(collections.NewMapClient[*units, units](l.Node(1), "m"))
		for n := range 3 {
			must(client.Put(l.ctx, &units{n}, units{n}))
		}
		check(m.Strong(l.ctx))
		for range 3 { // repeated reads build an index
			if v, ok := m.Get(&units{1}); !ok || v != (units{1}) {
				t.Errorf("Get returns %v and %v", v, ok)
			}
			time.Sleep(time.Second)
		}
		for c := range client.WatchKey(l.ctx, &units{2}, 0) {
			if *c.Key != (units{2}) || c.New != (units{2}) {
				t.Errorf("WatchKey yields %v", c)
			}
			break
		}
		s := must(collections.NewSet[units](l.Node(0), "s"))
		must(s.AddAll(l.ctx, units{0}, units{1}, units{2}))
		if got := fmt.Sprint(slices.Collect(m.Values()), slices.Collect(s.Range(units{2}, units{0}))); got != "[[2] [1] [0]] [[2] [1]]" {
			t.Errorf("the order is %s", got)
		}
		l.expectRejected(second(m.Put(l.ctx, &units{}, units{13})), "unlucky")
	})
	simulate(t, "jobs and steps", func(t *testing.T, l *lab) {
		type order struct{ Size *units }
		q, log := must(jobs.Open[order](l.Node(0), "q")), must(collections.NewLog[order](l.Node(0), "l"))
		m := must(collections.NewMap[units, order](l.Node(0), "m"))
		l.expectRejected(second(q.Enqueue(l.ctx, order{&units{13}})), "unlucky")
		l.expectRejected(second(log.Append(l.ctx, order{&units{13}})), "unlucky")
		must(q.Enqueue(l.ctx, order{&units{7}}))
		var duplicates []bool
		_ = q.Run(l.within(time.Minute), jobs.Pool{Workers: 1}, func(ctx context.Context, job *jobs.Job[order]) error {
			duplicates = append(duplicates, must(m.Put(collections.Step(ctx, "put"), *job.Value().Size, job.Value())).Duplicate)
			if len(duplicates) == 1 {
				return errors.New("try again")
			}
			return nil
		})
		if got, _ := m.Get(units{7}); jsonOf(got) != `{"Size":[7]}` || !slices.Equal(duplicates, []bool{false, true}) {
			t.Errorf("the steps have written %s, with the duplicates %v", jsonOf(got), duplicates)
		}
	})
}

// wallet is a program that uses collections with its own type T. Each method is the first call of a new handle, which does not know the schema yet.
type wallet interface {
	put(l *lab, node, n int, client bool) error
	// use reads and writes the map, which has the keys 1 and 2.
	use(l *lab, node int, client bool)
	push(l *lab, node, n int)
	pop(l *lab, node int) int
}

type walletOf[T ~[1]int, P ~int] struct{}

type balance[T any] struct{ Amount T }

// amounts has the methods that a replica and a client share.
type amounts[T comparable] interface {
	Put(context.Context, T, balance[T], ...collections.PutOption) (collections.Outcome[balance[T]], error)
	Delete(context.Context, T) (collections.Outcome[balance[T]], error)
	WatchKey(context.Context, T, collections.Version) iter.Seq[collections.Change[T, balance[T]]]
	Export(context.Context, io.Writer) error
	Import(context.Context, io.Reader) (collections.Outcome[int], error)
}

func (walletOf[T, P]) open(l *lab, node int, client bool) amounts[T] {
	if client {
		return must(collections.NewMapClient[T, balance[T]](l.Node(node), "m"))
	}
	return must(collections.NewMap[T, balance[T]](l.Node(node), "m"))
}

func (p walletOf[T, P]) put(l *lab, node, n int, client bool) error {
	return second(p.open(l, node, client).Put(l.ctx, T{n}, balance[T]{T{n}}))
}

func (p walletOf[T, P]) use(l *lab, node int, client bool) {
	watched, watcher := make(chan int, 1), p.open(l, node, client)
	go func() {
		defer close(watched)
		for c := range watcher.WatchKey(l.within(time.Minute), T{2}, 0) {
			watched <- c.New.Amount[0]
			return
		}
	}()
	m := p.open(l, node, client)
	if out := must(m.Delete(l.ctx, T{1})); out.Value.Amount[0] != 1 || <-watched != 2 {
		l.t.Errorf("Delete returns %v, or WatchKey misses its key", out)
	}
	check(p.put(l, node, 3, client))
	var export bytes.Buffer
	check(m.Export(l.ctx, &export))
	if !containsAll(export.String(), `{"Amount":[2]}`, `{"Amount":[3]}`) || must(m.Import(l.ctx, strings.NewReader(export.String()))).Value != 0 {
		l.t.Errorf("the export is %s", &export)
	}
}

func (walletOf[T, P]) push(l *lab, node, n int) {
	must(must(collections.NewPriorityQueue[P, T, T](l.Node(node), "q")).Push(l.ctx, P(n), T{n}, T{n}))
	must(must(collections.NewLog[T](l.Node(node), "l")).Append(l.ctx, T{n}))
}

func (walletOf[T, P]) pop(l *lab, node int) int {
	e := must(must(collections.NewPriorityQueueClient[P, T, T](l.Node(node), "q")).PopMax(l.ctx)).Value
	return 100*int(e.Priority) + 10*e.Key[0] + e.Value[0]
}

func withoutCodec() wallet {
	type wei [1]int
	type rank int
	return walletOf[wei, rank]{}
}

func withCodec() wallet {
	type wei [1]int
	type rank int
	register[wei]("down")
	codec.Register[rank]("json", json.Marshal, json.Unmarshal)
	return walletOf[wei, rank]{}
}

func withOtherCodec() wallet {
	type wei [1]int
	register[wei]("other")
	return walletOf[wei, int]{}
}

func TestCollectionPredatesCodec(t *testing.T) {
	old, upgraded := withoutCodec(), withCodec()
	for _, client := range []bool{false, true} {
		simulate(t, fmt.Sprint("client=", client), func(t *testing.T, l *lab) {
			check(errors.Join(old.put(l, 0, 1, false), old.put(l, 0, 2, false)))
			upgraded.use(l, 1, client)
			check(upgraded.put(l, 2, 1, client))
			old.use(l, 0, true)
			if n := l.warnings("collection=m"); n > 0 {
				t.Errorf("the log is %s", &l.log)
			}
		})
	}
	simulate(t, "queue and log", func(t *testing.T, l *lab) {
		old.push(l, 0, 1)
		upgraded.push(l, 1, 2)
		if first, second := old.pop(l, 2), upgraded.pop(l, 2); first != 222 || second != 111 {
			t.Errorf("the pops return %d and %d", first, second)
		}
	})
}

// checkPriorities registers JSON for P, whose bytes sort the two priorities wrongly. A handle with the type U shares the queue.
func checkPriorities[P, U cmp.Ordered](t *testing.T, low, high P, invalid ...P) {
	codec.Register[P]("json", json.Marshal, json.Unmarshal)
	simulate(t, fmt.Sprintf("%T", low), func(t *testing.T, l *lab) {
		q := must(collections.NewPriorityQueue[P, int, int](l.Node(0), "q"))
		must(q.Push(l.ctx, low, 0, 0))
		must(q.Push(l.ctx, high, 1, 1))
		for _, p := range invalid {
			l.expectRejected(second(q.Push(l.ctx, p, 2, 2)))
		}
		if e := must(must(collections.NewPriorityQueueClient[P, int, int](l.Node(1), "q")).PopMax(l.ctx)).Value; e.Priority != high {
			t.Errorf("PopMax returns %v", e)
		}
		must(must(collections.NewPriorityQueueClient[U, int, int](l.Node(1), "q")).PopMax(l.ctx))
	})
}

func TestPrioritiesIgnoreCodec(t *testing.T) {
	type (
		rank  int
		score float64
		label string
	)
	checkPriorities[rank, int](t, 9, 10)
	checkPriorities[score, float64](t, 9, score(math.Inf(1)), score(math.NaN()))
	checkPriorities[label, string](t, "a", "a!")
}

func TestKeysOfAnotherTypeAreSkipped(t *testing.T) {
	simulate(t, "", func(t *testing.T, l *lab) {
		must(must(collections.NewMap[[2]byte, int](l.Node(0), "m")).Put(l.ctx, [2]byte{1, 2}, 1))
		other := must(collections.NewMap[[2]int8, int](l.Node(1), "m"))
		l.WaitFor("the entry", func() bool { return other.Len() == 1 })
		for key := range other.Keys() {
			t.Errorf("got the key %v", key)
		}
	})
}

func TestResultWithoutExportedFields(t *testing.T) {
	simulate(t, "", func(_ *testing.T, l *lab) {
		q := must(collections.NewPriorityQueue[int, int, int](l.Node(0), "q"))
		must(q.SetPolicy(l.ctx, collections.JobPolicy{ResultTTL: time.Hour}))
		must(q.Enqueue(l.ctx, collections.JobSpec[int, int, int]{}))
		if err := must(q.Take(l.ctx, time.Minute)).SetResult(errors.New("text")); !errors.Is(err, codec.ErrValue) {
			l.t.Errorf("got %v, want ErrValue", err)
		}
	})
}

func TestCollectionRequiresItsCodec(t *testing.T) {
	simulate(t, "", func(t *testing.T, l *lab) {
		check(withCodec().put(l, 0, 1, false))
		for node, p := range map[int]wallet{1: withoutCodec(), 2: withOtherCodec()} {
			for _, client := range []bool{true, false} {
				if err := p.put(l, node, 2, client); !errors.Is(err, collections.ErrTypeMismatch) || !strings.Contains(err.Error(), "as down") {
					t.Errorf("Put returns %v", err)
				}
			}
		}
	})
}
