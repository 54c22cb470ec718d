package slowlinktest

import (
	"context"
	"encoding/binary"
	"iter"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
)

const (
	bandwidth    = 5e6 // bytes per second
	delay        = 300 * time.Millisecond
	longItemSize = 20_000
	longItems    = 2000
)

// numberedItem returns a value that starts with its number.
func numberedItem(i int) []byte {
	return binary.BigEndian.AppendUint32(make([]byte, 0, longItemSize), uint32(i))[:longItemSize]
}

// longTransfer prepares the items on the nodes from, and returns a loop that receives them on the node to.
type longTransfer func(t *testing.T, to *mosaik.Network, from ...*mosaik.Network) iter.Seq[[]byte]

func stream(sent *atomic.Int64, producer, consumer []streams.Option) longTransfer {
	return func(t *testing.T, to *mosaik.Network, from ...*mosaik.Network) iter.Seq[[]byte] {
		p := must(streams.Produce[[]byte](from[0], append(producer, streams.Named("s"))...))(t)
		c := must(streams.Consume[[]byte](to, append(consumer, streams.Named("s"))...))(t)
		go func() {
			for i := 0; i < longItems && p.Send(t.Context(), numberedItem(i)) == nil; i++ {
				sent.Add(1)
			}
		}()
		return c.All(t.Context())
	}
}

func streamingCall(sent *atomic.Int64) longTransfer {
	return func(t *testing.T, to *mosaik.Network, from ...*mosaik.Network) iter.Seq[[]byte] {
		must(functions.ServeStream(from[0], "f", func(_ context.Context, _ int, send func([]byte) error) (err error) {
			for i := 0; i < longItems && err == nil; i++ {
				err = send(numberedItem(i))
				sent.Add(1)
			}
			return err
		}))(t)
		return values(t, must(functions.NewCaller[int, []byte](to, "f"))(t).CallStream(t.Context(), 0), func(b []byte) []byte { return b })
	}
}

func scan(t *testing.T, to *mosaik.Network, from ...*mosaik.Network) iter.Seq[[]byte] {
	var m *collections.Map[int, []byte]
	for _, n := range from {
		m = must(collections.NewMap[int, []byte](n, "m", collections.ExpectMembers(len(from))))(t)
	}
	for i := range longItems {
		must(m.Put(t.Context(), i, numberedItem(i)))(t)
	}
	all := must(collections.NewMapClient[int, []byte](to, "m"))(t).All(t.Context())
	return values(t, all, func(e collections.KeyValue[int, []byte]) []byte { return e.Value })
}

func replay(t *testing.T, to *mosaik.Network, from ...*mosaik.Network) iter.Seq[[]byte] {
	var l *collections.Log[[]byte]
	for _, n := range from {
		l = must(collections.NewLog[[]byte](n, "l", collections.ExpectMembers(len(from))))(t)
	}
	for i := range longItems {
		must(l.Append(t.Context(), numberedItem(i)))(t)
	}
	all := must(collections.NewLogClient[[]byte](to, "l"))(t).Tail(t.Context(), collections.Oldest())
	return values(t, all, func(it collections.Item[[]byte]) []byte { return it.Value })
}

func values[T any](t *testing.T, all iter.Seq2[T, error], value func(T) []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for v, err := range all {
			if err != nil {
				t.Fatal(err)
			}
			if !yield(value(v)) {
				return
			}
		}
	}
}

// overLongLink runs a transfer from senders, and checks the items. It calls each after every item, and
// returns the share of the link that the last third has used.
func overLongLink(t *testing.T, senders int, x longTransfer, each func(net *testnet.Sim, i int)) (share float64) {
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 1)
		for i := range senders {
			net.Add()
			net.SetLink(0, i+1, testnet.Link{Delay: delay, Bandwidth: bandwidth})
		}
		net.DiscoverAll(t.Context())
		n, start := 0, time.Time{}
		for v := range x(t, net.Node(0), net.Nodes()[1:]...) {
			if got := int(binary.BigEndian.Uint32(v)); got != n {
				t.Fatalf("received item %d, want %d", got, n)
			}
			n++
			each(net, n)
			if n == longItems*2/3 {
				start = time.Now()
			}
			if n == longItems {
				break
			}
		}
		if n != longItems {
			t.Fatalf("received %d items", n)
		}
		share = longItems / 3 * longItemSize / time.Since(start).Seconds() / bandwidth
	})
	return share
}

func TestTransfersFillLongLink(t *testing.T) {
	tier.Need(t, tier.CI, "it takes seconds of CPU time")
	sent, limit := new(atomic.Int64), []streams.Option{streams.BufferBytes(1 << 20)}
	for name, c := range map[string]struct {
		x     longTransfer
		fills bool
	}{
		"stream":                   {stream(sent, nil, nil), true},
		"stream, consumer's bytes": {stream(sent, nil, limit), false},
		"stream, producer's bytes": {stream(sent, limit, nil), false},
		"stream, consumer's items": {stream(sent, nil, []streams.Option{streams.BufferSize(50)}), false},
		"stream, producer's items": {stream(sent, []streams.Option{streams.BufferSize(50)}, nil), false},
		"stream, history":          {stream(sent, []streams.Option{streams.History(1000)}, nil), false},
		"call":                     {streamingCall(sent), true},
		"scan":                     {scan, true},
		"replay":                   {replay, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if share := overLongLink(t, 1, c.x, func(*testnet.Sim, int) {}); share > 0.85 != c.fills {
				t.Errorf("it uses %.2f of the link", share)
			}
		})
	}
}

// After the consumer has slowed down, the handler is no further ahead than without growth.
func TestWindowShrinksForSlowConsumer(t *testing.T) {
	t.Parallel()
	var sent atomic.Int64
	overLongLink(t, 1, streamingCall(&sent), func(_ *testnet.Sim, n int) {
		if n > longItems/2 {
			time.Sleep(100 * time.Millisecond)
		}
		ahead := (int(sent.Load()) - n) * longItemSize
		if n == longItems/2 && ahead < 1_500_000 || n == longItems*4/5 && ahead > 1<<20+2*longItemSize {
			t.Errorf("at item %d, the handler is %d bytes ahead", n, ahead)
		}
	})
}

// A loop that reads ahead continues at another member without a gap or a repetition.
func TestReadAheadSurvivesLossOfMember(t *testing.T) {
	tier.Need(t, tier.CI, "it takes seconds of CPU time")
	for name, x := range map[string]longTransfer{"scan": scan, "replay": replay} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			overLongLink(t, 3, x, func(net *testnet.Sim, n int) {
				if member := n / (longItems / 5); n%(longItems/5) == 0 && member <= 3 { // one of them is the client's
					net.Heal()
					net.Cut(0, member)
					net.Reset(0, member)
				}
			})
		})
	}
}

// A shrinking window does not block the sender until the backlog is gone.
func TestSenderAdvancesWhileWindowShrinks(t *testing.T) {
	t.Parallel()
	var sent atomic.Int64
	last, lastAt := int64(0), 0
	overLongLink(t, 1, streamingCall(&sent), func(_ *testnet.Sim, n int) {
		if n > longItems/2 {
			time.Sleep(100 * time.Millisecond)
		}
		if now := sent.Load(); now != last || now == longItems {
			last, lastAt = now, n
		}
		if n > longItems/2 && (n-lastAt)*longItemSize > 1<<20 {
			t.Fatalf("the handler has sent nothing between the items %d and %d", lastAt, n)
		}
	})
}

func TestWatchAndReadsDoNotWaitForScan(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net, ctx := testnet.Simulated(t, 2), t.Context()
		net.SetLinks(testnet.Link{Delay: 40 * time.Millisecond, Bandwidth: 125e3})
		net.DiscoverAll(ctx)
		m := must(collections.NewMap[int, []byte](net.Node(1), "m", collections.ExpectMembers(1)))(t)
		for i := range 3000 {
			must(m.Put(ctx, i, make([]byte, 1000)))(t)
		}
		c := must(collections.NewMapClient[int, []byte](net.Node(0), "m"))(t)
		events := make(chan struct{}, 1)
		go func() {
			for change := range c.Watch(ctx, m.Version()) {
				if change.Key < 0 {
					events <- struct{}{}
				}
			}
		}()
		time.Sleep(5 * time.Second)
		for e := range c.All(ctx) {
			if e.Key%100 != 0 {
				continue
			}
			start := time.Now()
			must(m.Put(ctx, -1-e.Key, nil))(t)
			<-events
			must(c.Page(ctx, collections.PageQuery[int]{Limit: 6}))(t)
			if took := time.Since(start); took > time.Second {
				t.Fatalf("the event and the page at key %d took %v", e.Key, took)
			}
		}
	})
}

// scanOver scans a map of n items over a link, and calls each after every item. It returns the share of the link that it has used.
func scanOver(t *testing.T, link testnet.Link, n int, each func(i int)) (share float64) {
	synctest.Test(t, func(t *testing.T) {
		net, ctx := testnet.Simulated(t, 2), t.Context()
		net.SetLinks(link)
		net.DiscoverAll(ctx)
		m := must(collections.NewMap[int, []byte](net.Node(1), "m", collections.ExpectMembers(1)))(t)
		for i := range n {
			must(m.Put(ctx, i, numberedItem(i)))(t)
		}
		i, start := 0, time.Now()
		for e, err := range must(collections.NewMapClient[int, []byte](net.Node(0), "m"))(t).All(ctx) {
			if err != nil || e.Key != i {
				t.Fatalf("received key %d, want %d: %v", e.Key, i, err)
			}
			i++
			each(i)
		}
		if i != n {
			t.Fatalf("received %d items", i)
		}
		share = float64(n*longItemSize) / time.Since(start).Seconds() / float64(link.Bandwidth)
	})
	return share
}

func TestScanFillsSlowestLink(t *testing.T) {
	t.Parallel()
	if share := scanOver(t, testnet.Link{Delay: 400 * time.Millisecond, Bandwidth: 125e3}, 400, func(int) {}); share < 0.85 {
		t.Errorf("it uses %.2f of the link", share)
	}
}

// The link would hold 80 MB. The window reaches its limit, and the client buffers all of it while the loop pauses.
func TestScanBeyondLargestWindow(t *testing.T) {
	tier.Need(t, tier.CI, "it takes seconds of CPU time")
	t.Parallel()
	const n = 5000
	var resumed time.Time
	buffered := 0
	scanOver(t, testnet.Link{Delay: 400 * time.Millisecond, Bandwidth: 100e6}, n, func(i int) {
		if i == n*3/4 {
			time.Sleep(2 * time.Second)
			resumed = time.Now()
		} else if time.Now().Equal(resumed) {
			buffered += longItemSize
		}
	})
	if buffered < 8<<20 || buffered > 17<<20 {
		t.Errorf("it has buffered %d bytes", buffered)
	}
}
