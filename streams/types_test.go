package streams_test

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
)

// The tests in this file verify the table "Change a type" in docs/guide/types.md. An old and a new program run on separate
// nodes and produce for each other.

type oldQuote struct {
	Symbol string
	Cents  int32
}

// checkTypeChange sends an item in each direction between an old and a new program, and checks the converted values.
func checkTypeChange[Old, New comparable](t *testing.T, name string, old Old, asNew New, now New, asOld Old) {
	t.Run(name, func(t *testing.T) {
		vtime.Run(t, func(t *testing.T) {
			net := connected(t, "both", 2)
			up, down := streams.Named("up"), streams.Named("down")
			fromOld, fromNew := produce[Old](t, net.Node(0), up), produce[New](t, net.Node(1), down)
			inNew, inOld := consume[New](t, net.Node(1), up), consume[Old](t, net.Node(0), down)
			send(t, fromOld, old)
			send(t, fromNew, now)
			expect(t, inNew, asNew)
			expect(t, inOld, asOld)
		})
	})
}

func TestChangedTypes(t *testing.T) {
	t.Parallel()
	type more struct {
		Symbol string
		Venue  string
		Cents  int32
	}
	checkTypeChange(t, "added or removed a field", oldQuote{"ETH", 5}, more{"ETH", "", 5}, more{"SOL", "x", 6}, oldQuote{"SOL", 6})
	type reordered struct {
		Cents  int32
		Symbol string
	}
	checkTypeChange(t, "reordered fields", oldQuote{"ETH", 5}, reordered{5, "ETH"}, reordered{6, "SOL"}, oldQuote{"SOL", 6})
	type renamed struct {
		Symbol string
		Price  int32 `mosaik:"Cents"`
	}
	checkTypeChange(t, "renamed a field, with the tag", oldQuote{"ETH", 5}, renamed{"ETH", 5}, renamed{"SOL", 6}, oldQuote{"SOL", 6})
	type wider struct {
		Symbol string
		Cents  int64
	}
	type unsigned struct {
		Symbol string
		Cents  uint8
	}
	checkTypeChange(t, "changed the sign of an integer", oldQuote{"ETH", 5}, unsigned{"ETH", 5}, unsigned{"SOL", 250}, oldQuote{"SOL", 250})
	checkTypeChange(t, "changed the size of an integer", oldQuote{"ETH", 5}, wider{"ETH", 5}, wider{"SOL", 6}, oldQuote{"SOL", 6})
}

// A field keeps its value when it changes to or from a pointer.
func TestFieldBecomesPointer(t *testing.T) {
	type optional struct {
		Symbol string
		Cents  *int32
	}
	simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
		fromOld, fromNew := produce[oldQuote](t, net.Node(0), streams.Named("up")), produce[optional](t, net.Node(1), streams.Named("down"))
		up, down := consume[optional](t, net.Node(1), streams.Named("up")), consume[oldQuote](t, net.Node(0), streams.Named("down"))
		send(t, fromOld, oldQuote{"ETH", 5})
		send(t, fromNew, optional{"SOL", nil}, optional{"SOL", new(int32(6))})
		expect(t, down, oldQuote{"SOL", 0}, oldQuote{"SOL", 6})
		if v, err := up.Recv(t.Context()); err != nil || v.Cents == nil || *v.Cents != 5 {
			t.Errorf("received %+v, %v", v, err)
		}
	})
}

type (
	event  interface{ event() }
	opened struct{ At int64 }
	closed struct{ Why string }
)

func (opened) event() {}
func (closed) event() {}

// A value that does not fit into the older type causes a gap of one item, and the channel stays open.
func TestItemThatDoesNotFit(t *testing.T) {
	simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
		before, now := codec.Must(codec.Union(codec.Member[event, opened](0))), codec.Must(codec.Union(codec.Member[event, opened](0), codec.Member[event, closed](1)))
		var gaps []streams.Gap
		p := produce[event](t, net.Node(0), streams.WithCodec(now))
		c := consume[event](t, net.Node(1), streams.WithCodec(before), streams.OnGap(func(g streams.Gap) { gaps = append(gaps, g) }))
		send[event](t, p, opened{1}, closed{"x"}, opened{2})
		expect[event](t, c, opened{1}, opened{2})
		if len(gaps) != 1 || gaps[0].Lost != 1 || gaps[0].Cause != streams.Undecodable {
			t.Errorf("missed %+v", gaps)
		}
		if s := c.Status(); len(s.Channels) != 1 || !s.Channels[0].IsConnected() {
			t.Errorf("the channel was closed:\n%v", s)
		}
	})
}

// An incompatible type is rejected. The status and the log name the field and both types.
func TestIncompatibleItems(t *testing.T) {
	type text struct{ Symbol, Cents string }
	var logs bytes.Buffer // the slog handler serializes writes
	simulate(t, nodes(1), func(t *testing.T, net *testnet.Sim) {
		other := net.Add(mosaik.WithLogger(slog.New(slog.NewTextHandler(&logs, nil))))
		net.DiscoverAll(t.Context())
		produce[oldQuote](t, net.Node(0), streams.Named("s"))
		c := consume[text](t, other, streams.Named("s"))
		time.Sleep(2 * time.Second)
		synctest.Wait()
		const want = "field Cents is written as int32 and read as string"
		if s := c.Status(); !refusedWith(s.Refused, streams.SchemaMismatch) || !strings.Contains(s.String(), want) || !strings.Contains(logs.String(), want) {
			t.Errorf("the status or the log lacks %q:\n%v\n%s", want, s, logs.String())
		}
	})
}

// The retries of a rejected consumer neither remove the field from the status nor repeat the warning.
func TestRetriesKeepReasonOfMismatch(t *testing.T) {
	type text struct{ Symbol, Cents string }
	var logs bytes.Buffer // the slog handler serializes writes
	simulate(t, nodes(1), func(t *testing.T, net *testnet.Sim) {
		other := net.Add(mosaik.WithLogger(slog.New(slog.NewTextHandler(&logs, nil))))
		net.DiscoverAll(t.Context())
		produce[oldQuote](t, net.Node(0), streams.Named("s"))
		c := consume[text](t, other, streams.Named("s"))
		const want = "field Cents is written as int32 and read as string"
		net.WaitFor("the status names the field", func() bool { return strings.Contains(c.Status().String(), want) })
		for range 3000 {
			time.Sleep(time.Millisecond) // shorter than a round trip
			if s := c.Status(); !strings.Contains(s.String(), want) {
				t.Errorf("the status lacks %q:\n%v", want, s)
				break
			}
		}
		time.Sleep(time.Minute)
		synctest.Wait()
		if s := c.Status(); !strings.Contains(s.String(), " times)") {
			t.Errorf("the consumer did not retry:\n%v", s)
		}
		if n := strings.Count(logs.String(), want); n != 1 {
			t.Errorf("the log has %d warnings, want 1", n)
		}
	})
}

// checkRejected checks that a producer of type P rejects a consumer of type C.
func checkRejected[P, C any](t *testing.T, net *testnet.Sim, name, want string) {
	t.Helper()
	produce[P](t, net.Node(0), streams.Named(name))
	c := consume[C](t, net.Node(1), streams.Named(name))
	time.Sleep(2 * time.Second)
	synctest.Wait()
	if s := c.Status(); !refusedWith(s.Refused, streams.SchemaMismatch) || !strings.Contains(s.String(), want) {
		t.Errorf("%s: the status lacks %q:\n%v", name, want, s)
	}
}

func TestIncompatibleTypesAreRejected(t *testing.T) {
	type single struct{ Rate float32 }
	type double struct{ Rate float64 }
	type renamed struct{ Price float32 }
	type three struct{ Rates [3]float32 }
	type two struct{ Rates [2]float32 }
	simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
		p, c := produce[single](t, net.Node(0), streams.Named("wider")), consume[double](t, net.Node(1), streams.Named("wider"))
		send(t, p, single{0.5})
		expect(t, c, double{0.5})
		checkRejected[double, single](t, net, "float64 to float32", "field Rate is written as float64 and read as float32")
		checkRejected[three, two](t, net, "length of an array", "field Rates")
		checkRejected[single, renamed](t, net, "all names at once", "")
	})
}

// A field that is renamed without the tag would read zero, so the consumer rejects the producer and names both remedies.
func TestRenamedFieldIsRejected(t *testing.T) {
	type untagged struct {
		Symbol string
		Price  int32
	}
	simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
		checkRejected[oldQuote, untagged](t, net, "new consumer", "the tag `mosaik:\"Cents\"` or `mosaik:\"Price\"`, or let one type declare, set and read both fields")
		checkRejected[untagged, oldQuote](t, net, "new producer", "field Price is not read, and Cents would be zero")
	})
}

// A number that overflows the older type causes a gap of one item.
func TestNumberThatDoesNotFit(t *testing.T) {
	simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
		var gaps []streams.Gap
		p := produce[int64](t, net.Node(0), streams.Named("numbers"))
		c := consume[int32](t, net.Node(1), streams.Named("numbers"), streams.OnGap(func(g streams.Gap) { gaps = append(gaps, g) }))
		send[int64](t, p, 1, 1<<40, 2)
		expect[int32](t, c, 1, 2)
		if len(gaps) != 1 || gaps[0].Lost != 1 || gaps[0].Cause != streams.Undecodable {
			t.Errorf("missed %+v", gaps)
		}
	})
}
