package versionstest

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
)

// envelope cannot decode the kinds that a later release has added. A JSON handle stands for that release.
type envelope struct{ text string }

// onDecode, if set, is called with each envelope that is decoded.
var onDecode atomic.Pointer[func(string)]

func (e envelope) MarshalBinary() ([]byte, error) { return []byte(e.text), nil }

func (e *envelope) UnmarshalBinary(b []byte) error {
	if f := onDecode.Load(); f != nil {
		(*f)(string(b))
	}
	if strings.HasPrefix(string(b), "new") {
		return errors.New("unknown kind")
	}
	e.text = string(b)
	return nil
}

func envelopeJSON(text string) collections.JSON {
	return collections.JSON(`"base64:` + base64.StdEncoding.EncodeToString([]byte(text)) + `"`)
}

// poppable is a queue or a list of envelopes.
type poppable struct {
	// pop belongs to the old program. The other functions belong to the new one.
	pop func(context.Context) (string, error)
	// push adds the element that is popped next.
	push func(text string)
	len  func() int
}

// eachPop runs f with each kind of pop, on a replica and on a client.
func eachPop(t *testing.T, f func(*testing.T, *lab, poppable)) {
	type text = collections.JSON
	type entry = collections.Outcome[collections.Entry[int, string, *envelope]]
	for _, role := range []string{"replica", "client"} {
		for name, sign := range map[string]int64{"PopMin": -1, "PopMax": 1} {
			simulate(t, role+" "+name, func(t *testing.T, l *lab) {
				q := must(collections.NewPriorityQueue[int, string, *envelope](l.Node(0), "q"))
				must(q.Clear(l.ctx))
				pops := map[string]func(context.Context) (entry, error){"PopMin": q.PopMin, "PopMax": q.PopMax}
				if role == "client" {
					c := must(collections.NewPriorityQueueClient[int, string, *envelope](l.Node(1), "q"))
					pops = map[string]func(context.Context) (entry, error){"PopMin": c.PopMin, "PopMax": c.PopMax}
				}
				later := must(collections.NewPriorityQueue[text, text, text](l.Node(0), "q"))
				must(later.Enqueue(l.ctx, collections.JobSpec[text, text, text]{Priority: text(fmt.Sprint(sign << 30)), Key: `"delayed"`, Value: envelopeJSON("new delayed"), Delay: time.Hour}))
				var n atomic.Int64
				f(t, l, poppable{
					pop: func(ctx context.Context) (string, error) {
						out, err := pops[name](ctx)
						return textOf(out.OK, out.Value.Value), err
					},
					push: func(s string) {
						priority := sign * n.Add(1)
						must(later.Push(l.ctx, text(fmt.Sprint(priority)), text(`"`+s+`"`), envelopeJSON(s)))
					},
					len: func() int { check(later.Strong(l.ctx)); return later.Len() - 1 },
				})
			})
		}
		simulate(t, role+" PopFront", func(t *testing.T, l *lab) {
			v := must(collections.NewVec[*envelope](l.Node(0), "v"))
			must(v.Clear(l.ctx))
			pop := v.PopFront
			if role == "client" {
				pop = must(collections.NewVecClient[*envelope](l.Node(1), "v")).PopFront
			}
			later := must(collections.NewVec[text](l.Node(0), "v"))
			f(t, l, poppable{
				pop: func(ctx context.Context) (string, error) {
					out, err := pop(ctx)
					return textOf(out.OK, out.Value), err
				},
				push: func(s string) {
					must(later.PushFront(l.ctx, envelopeJSON(s)))
				},
				len: func() int { check(later.Strong(l.ctx)); return later.Len() },
			})
		})
	}
}

func textOf(ok bool, e *envelope) string {
	switch {
	case !ok:
		return ""
	case e == nil:
		return "lost"
	}
	return e.text
}

func (l *lab) expectUndecodable(p poppable, length int) {
	l.t.Helper()
	got, err := p.pop(l.ctx)
	if got != "" || !errors.Is(err, collections.ErrTypeMismatch) || !errors.Is(err, collections.ErrNotApplied) || p.len() != length {
		l.t.Errorf("the pop returns %q and %v, and leaves %d elements, want %d", got, err, p.len(), length)
	}
}

func TestPopKeepsWhatItCannotDecode(t *testing.T) {
	eachPop(t, func(t *testing.T, l *lab, p poppable) {
		p.push("new")
		p.push("old")
		keyed := collections.WithIdempotencyKey(l.ctx, "k")
		for range 2 {
			if got, err := p.pop(keyed); got != "old" || err != nil {
				t.Errorf("the pop returns %q and %v", got, err)
			}
		}
		l.expectUndecodable(p, 1)
	})
}

func TestPopInTransactionKeepsWhatItCannotDecode(t *testing.T) {
	simulate(t, "", func(t *testing.T, l *lab) {
		v := must(collections.NewVec[*envelope](l.Node(0), "v"))
		must(v.Clear(l.ctx))
		must(must(collections.NewVec[collections.JSON](l.Node(0), "v")).PushBack(l.ctx, envelopeJSON("new")))
		_, err := v.Tx(l.ctx, func(ctx context.Context, tx *collections.Vec[*envelope]) error {
			_, _ = tx.PopBack(ctx)
			return nil
		})
		if !errors.Is(err, collections.ErrTypeMismatch) || v.Len() != 1 {
			t.Errorf("Tx returns %v, and leaves %d elements", err, v.Len())
		}
	})
}

// Another write precedes each attempt of the pop. One of them makes an undecodable element the next.
func TestPopDuringWrites(t *testing.T) {
	for _, race := range []int{1, 4, 0} {
		t.Run(fmt.Sprint(race), func(t *testing.T) {
			eachPop(t, func(t *testing.T, l *lab, p poppable) {
				p.push("old")
				pushes := raceWithPop(t, p, race)
				if race != 0 {
					l.expectUndecodable(p, race+1)
					l.expectUndecodable(p, race+1)
				} else if got, err := p.pop(l.ctx); !strings.HasPrefix(got, "old") || err != nil || *pushes > 10 {
					t.Errorf("the pop returns %q and %v after %d writes", got, err, *pushes)
				}
			})
		})
	}
}

// raceWithPop pushes an element whenever a pop has read one, up to 100 times. Only the push with the number bad is undecodable.
// The pop continues without a push that its member delays.
func raceWithPop(t *testing.T, p poppable, bad int) (pushes *int) {
	pushes = new(int)
	var pushers sync.WaitGroup
	onDecode.Store(new(func(text string) {
		if strings.HasPrefix(text, "old") && *pushes < 100 {
			*pushes++
			text := fmt.Sprint(map[bool]string{true: "new", false: "old"}[*pushes == bad], *pushes)
			pushers.Go(func() { p.push(text) })
			time.Sleep(100 * time.Millisecond)
		}
	}))
	t.Cleanup(func() { onDecode.Store(nil); pushers.Wait() })
	return pushes
}

func TestPopDoesNotStarveAfterMismatch(t *testing.T) {
	eachPop(t, func(t *testing.T, l *lab, p poppable) {
		p.push("new")
		l.expectUndecodable(p, 1)
		p.push("old")
		p.len() // the replica has applied the push
		pushes := raceWithPop(t, p, 0)
		if got, err := p.pop(l.ctx); got == "" || *pushes > 10 {
			t.Errorf("the pop returns %q and %v after %d writes", got, err, *pushes)
		}
	})
}

// If the pop put the element back, its key would stay recorded as a success.
func TestPopWithKeyPutsNothingBack(t *testing.T) {
	for _, race := range []int{2, 4} { // the latter coincides with the first attempt in the wait queue
		t.Run(fmt.Sprint(race), func(t *testing.T) {
			eachPop(t, func(t *testing.T, l *lab, p poppable) {
				p.push("old")
				raceWithPop(t, p, race)
				pop := p.pop
				p.pop = func(ctx context.Context) (string, error) { return pop(collections.WithIdempotencyKey(ctx, "k")) }
				l.expectUndecodable(p, race+1)
				l.expectUndecodable(p, race+1)
			})
		})
	}
}

// The pop is stuck in its decoder while it has its turn, as if its program had crashed.
func TestStuckPopDelaysWritesOnce(t *testing.T) {
	eachPop(t, func(t *testing.T, l *lab, p poppable) {
		p.push("old")
		p.len() // the replica has applied the push
		var delays []time.Duration
		onDecode.Store(new(func(string) {
			for len(delays) < 7 {
				start := time.Now()
				p.push(fmt.Sprint("old", len(delays)))
				p.len()
				delays = append(delays, time.Since(start).Round(time.Second))
				if len(delays) < 5 {
					return
				}
			}
		}))
		defer onDecode.Store(nil)
		must(p.pop(collections.WithIdempotencyKey(l.ctx, "k")))
		if want := append(make([]time.Duration, 4), 4*time.Second, 0, 0); !slices.Equal(delays, want) {
			t.Errorf("the pushes take %v, want %v", delays, want)
		}
	})
}

// A client fences a write that has timed out before it sends the next command, which here is the pop that all writes wait for.
func TestPopInTurnAfterTimedOutWrite(t *testing.T) {
	simulate(t, "", func(t *testing.T, l *lab) {
		must(must(collections.NewVec[*envelope](l.Node(0), "v")).PushBack(l.ctx, &envelope{"old"}))
		v := must(collections.NewVecClient[*envelope](l.Node(1), "v"))
		timedOut := false
		onDecode.Store(new(func(text string) {
			if text == "old" && !timedOut {
				_, err := v.PushBack(l.within(100*time.Millisecond), &envelope{"other"})
				timedOut = err != nil
			}
		}))
		defer onDecode.Store(nil)
		start := time.Now()
		must(v.PopFront(collections.WithIdempotencyKey(l.ctx, "k")))
		if took := time.Since(start); !timedOut || took > time.Second {
			t.Errorf("the pop takes %v; a write has timed out: %v", took, timedOut)
		}
	})
}

// The writes that wait for the pop occupy all calls that its client may have in flight.
func TestPopInTurnOnBusyClient(t *testing.T) {
	simulate(t, "", func(t *testing.T, l *lab) {
		must(must(collections.NewVec[*envelope](l.Node(0), "v")).PushBack(l.ctx, &envelope{"old"}))
		v := must(collections.NewVecClient[*envelope](l.Node(1), "v"))
		var pushers sync.WaitGroup
		defer pushers.Wait()
		reads := 0
		onDecode.Store(new(func(text string) {
			if text != "old" || reads == 5 {
				return
			}
			reads++
			for range max(1, reads/5*1100) { // the fifth read is the first for which the member delays writes
				pushers.Go(func() { must(v.PushBack(l.ctx, &envelope{"other"})) })
			}
			time.Sleep(100 * time.Millisecond)
		}))
		defer onDecode.Store(nil)
		start := time.Now()
		must(v.PopFront(collections.WithIdempotencyKey(l.ctx, "k")))
		if took := time.Since(start); took > 2*time.Second {
			t.Errorf("the pop takes %v", took)
		}
	})
}

func TestPopWithKeyDoesNotStarve(t *testing.T) {
	eachPop(t, func(t *testing.T, l *lab, p poppable) {
		p.push("old")
		p.len() // the replica has applied the push
		pushes := raceWithPop(t, p, 0)
		if got, err := p.pop(collections.WithIdempotencyKey(l.ctx, "k")); got == "" || *pushes > 30 {
			t.Errorf("the pop returns %q and %v after %d writes", got, err, *pushes)
		}
	})
}

// popCommands returns the number of commands with which 16 goroutines pop 160 entries through one handle.
func popCommands[V any](l *lab, value V) int {
	name := fmt.Sprintf("%T", value)
	q := must(collections.NewPriorityQueue[int, int, V](l.Node(0), name))
	c := must(collections.NewPriorityQueueClient[int, int, V](l.Node(1), name))
	for i := range 160 {
		must(q.Push(l.ctx, i, i, value))
	}
	before := q.Version()
	var wg sync.WaitGroup
	for range 16 {
		wg.Go(func() {
			for range 10 {
				if !must(c.PopMin(l.ctx)).OK {
					l.t.Error("the queue is empty")
				}
			}
		})
	}
	wg.Wait()
	check(q.Strong(l.ctx))
	return int(q.Version() - before)
}

func TestCommandsOfConcurrentPops(t *testing.T) {
	type stable struct {
		IDs  []uid
		Peer netip.AddrPort
		Link *url.URL
	}
	simulate(t, "", func(t *testing.T, l *lab) {
		if n := popCommands(l, stable{}); n != 160 {
			t.Errorf("160 pops of stable types send %d commands", n)
		}
		if n := popCommands(l, &envelope{"old"}); n > 240 {
			t.Errorf("160 pops of envelopes send %d commands", n)
		}
	})
}

// color is a scalar that cannot decode 13.
type color uint8

func (c color) MarshalBinary() ([]byte, error) { return []byte{byte(c)}, nil }

func (c *color) UnmarshalBinary(b []byte) error {
	if len(b) != 1 || b[0] == 13 {
		return errors.New("unknown color")
	}
	*c = color(b[0])
	return nil
}

// A scalar may be an enumeration, so its pop reads first.
func TestPopKeepsScalarThatItCannotDecode(t *testing.T) {
	simulate(t, "", func(t *testing.T, l *lab) {
		v := must(collections.NewVec[color](l.Node(0), "v"))
		must(v.Clear(l.ctx))
		must(must(collections.NewVec[collections.JSON](l.Node(0), "v")).PushBack(l.ctx, envelopeJSON("\x0d")))
		time.Sleep(time.Second) // The handles declare their types in the background, which also sends commands.
		for _, ctx := range []context.Context{l.ctx, collections.WithIdempotencyKey(l.ctx, "k")} {
			before := v.Version()
			l.expectRejected(second(v.PopFront(ctx)), "unknown color")
			if n := v.Version() - before; n != 0 || v.Len() != 1 {
				t.Errorf("the pop sends %d commands, and leaves %d elements", n, v.Len())
			}
		}
	})
}

func TestConcurrentPops(t *testing.T) {
	eachPop(t, func(t *testing.T, l *lab, p poppable) {
		p.push("new")
		for i := range 40 {
			p.push(fmt.Sprint("old", i))
		}
		var mu sync.Mutex
		var popped []string
		var wg sync.WaitGroup
		for range 8 {
			wg.Go(func() {
				for got, _ := p.pop(l.ctx); got != ""; got, _ = p.pop(l.ctx) {
					mu.Lock()
					popped = append(popped, got)
					mu.Unlock()
				}
			})
		}
		wg.Wait()
		slices.Sort(popped)
		if len(popped) != 40 || len(slices.Compact(popped)) != 40 {
			t.Errorf("the pops return %q", popped)
		}
		l.expectUndecodable(p, 1)
	})
}
