package fanout

import (
	"bytes"
	"fmt"
	"testing"

	"pgregory.net/rapid"
)

// add appends an item with the given text to a run.
func add(r *Run, text string, key uint64) {
	r.Add(append(r.Open(), text...), key, true)
}

func TestRunKeepsItems(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		texts := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) string {
			return string(bytes.Repeat([]byte("x"), rapid.SampledFrom([]int{0, 1, 5, 127, 128, 129, 16383, 16384, 70000}).Draw(t, "size")))
		}), 1, 20).Draw(t, "items")
		r := &Run{First: 7}
		payload := 0
		for _, s := range texts {
			add(r, s, 0)
			payload += len(s)
		}
		if r.Len() != len(texts) || r.Last() != 6+uint64(len(texts)) || r.Payload(0, r.Len()) != payload {
			t.Fatalf("%d items to number %d with %d bytes", r.Len(), r.Last(), r.Payload(0, r.Len()))
		}
		if n, p, ok := Measure(r.Buf); !ok || n != len(texts) || p != payload {
			t.Fatalf("measured %d items, %d bytes, %v", n, p, ok)
		}
		i := rapid.IntRange(0, r.Len()).Draw(t, "i")
		j := rapid.IntRange(i, r.Len()).Draw(t, "j")
		rest := r.Bytes(i, j)
		if i < j {
			part := r.Slice(i, j)
			if part.First != r.Number(i) || !bytes.Equal(part.Bytes(0, j-i), rest) || part.Payload(0, j-i) != r.Payload(i, j) {
				t.Fatalf("the slice [%d, %d) differs from the run", i, j)
			}
		}
		for _, want := range texts[i:j] {
			item, after, ok := Cut(rest)
			if !ok || string(item) != want {
				t.Fatalf("cut %q, %v, want %q", item, ok, want)
			}
			rest = after
		}
		if len(rest) != 0 {
			t.Fatalf("%d bytes remain", len(rest))
		}
	})
}

func FuzzMeasure(f *testing.F) {
	f.Add([]byte{})
	f.Add([]byte{1, 'a', 0, 2, 'b', 'c'})
	f.Add([]byte{0x80, 0x01})
	f.Add([]byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01})
	f.Fuzz(func(t *testing.T, b []byte) {
		items, payload, ok := Measure(b)
		n, p, rest := 0, 0, b
		for len(rest) > 0 {
			item, after, valid := Cut(rest)
			if !valid {
				if ok {
					t.Fatalf("Measure accepts what Cut rejects at item %d", n)
				}
				return
			}
			n, p, rest = n+1, p+len(item), after
		}
		if !ok || n != items || p != payload {
			t.Fatalf("Measure %d, %d, %v; by Cut %d, %d", items, payload, ok, n, p)
		}
	})
}

// received is one output of a queue: an item, or a number of lost items.
type received struct {
	number uint64
	lost   uint64
}

// For any sequence of operations, items are dequeued in order and at most once, every other matching item is reported
// as lost at the right position, and the queue and the credit stay within their limits.
func TestQueueAccountsForEveryItem(t *testing.T) {
	t.Parallel()
	for _, policy := range []Policy{Disconnect, DropNewest, DropOldest, Block} {
		t.Run(fmt.Sprint(policy), func(t *testing.T) {
			t.Parallel()
			rapid.Check(t, func(t *rapid.T) { checkQueue(t, policy) })
		})
	}
}

func checkQueue(t *rapid.T, policy Policy) {
	queue := Limits{rapid.IntRange(1, 20).Draw(t, "queue"), rapid.IntRange(1, 200).Draw(t, "queue bytes")}
	window := Limits{rapid.IntRange(1, 20).Draw(t, "window"), rapid.IntRange(1, 200).Draw(t, "window bytes")}
	var keys map[uint64]struct{}
	if rapid.Bool().Draw(t, "filtered") {
		keys = map[uint64]struct{}{0: {}, 2: {}}
	}
	q := NewQueue(policy, queue, window, keys)
	var offered []uint64 // numbers of matching items
	text := map[uint64]string{}
	next := uint64(1)
	var out []received
	inFlight, inFlightBytes, longest := 0, 0, 0
	stopped := false

	dequeue := func() bool {
		chunks, b, ok := q.Dequeue(nil, rapid.IntRange(1, 100).Draw(t, "max"))
		if !ok {
			if q.Ready() {
				t.Fatal("Ready is true, but Dequeue returned nothing")
			}
			return false
		}
		if b.Lost > 0 {
			out = append(out, received{lost: b.Lost})
		}
		items, size := 0, 0
		for _, p := range chunks {
			rest := p.Bytes()
			size += len(rest)
			for i := p.From; i < p.To; i++ {
				item, after, ok := Cut(rest)
				n := p.Run.Number(i)
				if !ok || string(item) != text[n] {
					t.Fatalf("item %d is %q, want %q", n, item, text[n])
				}
				rest = after
				out = append(out, received{number: n})
				items++
			}
		}
		if items != b.Items || size != b.Bytes || items > 0 && b.Last != out[len(out)-1].number {
			t.Fatalf("batch %+v holds %d items of %d bytes", b, items, size)
		}
		inFlight += items
		inFlightBytes += size
		if inFlight > window.Items || inFlightBytes > window.Bytes+longest {
			t.Fatalf("%d items, %d bytes are unconsumed, granted %+v", inFlight, inFlightBytes, window)
		}
		return true
	}
	for range rapid.IntRange(1, 60).Draw(t, "steps") {
		switch rapid.IntRange(0, 2).Draw(t, "step") {
		case 0:
			if stopped {
				continue
			}
			r := &Run{First: next}
			for range rapid.IntRange(1, 12).Draw(t, "items") {
				key := uint64(rapid.IntRange(0, 3).Draw(t, "key"))
				s := fmt.Sprintf("%d %s", next, bytes.Repeat([]byte("."), rapid.IntRange(0, 30).Draw(t, "size")))
				add(r, s, key)
				longest = max(longest, len(s)+1)
				text[next] = s
				if _, ok := keys[key]; ok || keys == nil {
					offered = append(offered, next)
				}
				next++
			}
			at := 0
			for at < r.Len() {
				var queued int
				overflow := q.FirstOverflow(r, at, r.Len())
				at, queued = q.Offer(r, at)
				if policy == Block && at != overflow {
					t.Fatalf("stopped at %d, but FirstOverflow returned %d", at, overflow)
				}
				if n, bytes := q.Queued(); n > max(1, queue.Items) || n > 1 && bytes > queue.Bytes+longest {
					t.Fatalf("%d items, %d bytes are queued, limits %+v", n, bytes, queue)
				}
				if at == r.Len() {
					break
				}
				if q.HasRoom() || queued != at {
					t.Fatalf("stopped at %d with room, queued to %d", at, queued)
				}
				switch policy {
				case Disconnect: // an overflow closes the subscription
					stopped = true
				case Block:
					switch rapid.IntRange(0, 9).Draw(t, "block") {
					case 0: // the subscription is closed for another reason
						stopped = true
					case 1: // the producer is being closed
						q.RemoveLimit()
						queue = Limits{1 << 20, 1 << 20}
					default:
						q.AddCredit(inFlight, inFlightBytes)
						inFlight, inFlightBytes = 0, 0
						if !dequeue() {
							t.Fatal("the queue is full and has credit, but Dequeue returned nothing")
						}
					}
				default:
					t.Fatal("Offer stopped early under a dropping policy")
				}
				if stopped {
					q.Drop(r, at)
					break
				}
			}
		case 1:
			dequeue()
		case 2:
			if inFlight > 0 {
				q.AddCredit(inFlight, inFlightBytes)
				inFlight, inFlightBytes = 0, 0
			}
		}
	}
	if rapid.Bool().Draw(t, "abandon") {
		before, _ := q.Queued()
		lost, last := q.Clear()
		if n := len(offered); lost > 0 && last != offered[n-1] {
			t.Fatalf("cleared up to number %d, offered up to %d", last, offered[n-1])
		}
		if uint64(before) > lost {
			t.Fatalf("cleared %d items but reported %d", before, lost)
		}
		if lost > 0 {
			out = append(out, received{lost: lost})
		}
	} else {
		for {
			q.AddCredit(inFlight, inFlightBytes)
			inFlight, inFlightBytes = 0, 0
			if !dequeue() {
				break
			}
		}
	}
	// The output must equal the offered items, after skipping the reported losses.
	at, lost := 0, uint64(0)
	for _, r := range out {
		if r.lost > 0 {
			at += int(r.lost)
			lost += r.lost
			continue
		}
		if at >= len(offered) || offered[at] != r.number {
			t.Fatalf("got item %d, want %v; %v", r.number, offered[min(at, len(offered)):], out)
		}
		at++
	}
	if at != len(offered) {
		t.Fatalf("%d of %d items are accounted for", at, len(offered))
	}
	s := q.Stats()
	if s.Dropped != lost || s.Sent+s.Dropped != uint64(len(offered)) {
		t.Fatalf("stats %+v, lost %d of %d", s, lost, len(offered))
	}
}

// While more is in flight than a reduced window allows, every second credited item lets another one through.
func TestWindowShrinksGradually(t *testing.T) {
	t.Parallel()
	r := &Run{First: 1}
	for range 200 {
		add(r, "x", 0)
	}
	q := NewQueue(Block, Limits{200, 1000}, Limits{100, 1000}, nil)
	q.Offer(r, 0)
	q.Dequeue(nil, 1000)
	for range 40 {
		q.SetWindow(Limits{10, 100})
		q.AddCredit(1, 2)
		q.Dequeue(nil, 1000)
	}
	if sent := q.Stats().Sent - 100; sent < 19 || sent > 20 {
		t.Errorf("%d items were sent for 40 credited items", sent)
	}
}
