package transfer

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/parts"
	"github.com/mosaik-go/mosaik/groups/internal/snap"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/net/transport/simnet"
	"github.com/mosaik-go/mosaik/internal/testutil/leak"
)

func TestMain(m *testing.M) { os.Exit(leak.Check(m.Run())) }

var group = id.Of("group")

// guard converts a panic into an error, as a driver does.
func guard(call func()) (err error) {
	defer func() {
		if v := recover(); v != nil {
			err = fmt.Errorf("panic: %v", v)
		}
	}()
	call()
	return nil
}

// world is a simulated network in virtual time whose members have no engines.
type world struct {
	*testing.T
	*simnet.Fabric
	members []*testMember
}

func inWorld(t *testing.T, fn func(*testing.T, *world)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { fn(t, &world{T: t, Fabric: simnet.New(simnet.Options{})}) })
}

// testMember is a Driver and a Snapshotter whose state is a byte string.
type testMember struct {
	host      transport.Host
	snapshots *Snapshots
	sources   []*testMember
	events    chan Event

	state    []byte
	fail     error // if set, View and Prepare fail
	views    atomic.Int64
	released atomic.Int64
	rejects  bool // treat all peers as unbonded
	sent     atomic.Int64
	received atomic.Int64
}

func (w *world) member(state string, store logstore.Images) *testMember {
	w.Helper()
	digest := id.Of(fmt.Sprintf("%s %d", w.Name(), len(w.members)))
	h, err := w.NewHost(transport.Config{Network: id.Of("test"), Key: ed25519.NewKeyFromSeed(digest[:])})
	if err != nil {
		w.Fatal(err)
	}
	m := &testMember{host: h, state: []byte(state), events: make(chan Event, 100)}
	m.snapshots = New(m, group, m, store, nil, slog.New(slog.DiscardHandler), nil)
	server := Serve(h, func(of id.ID, peer id.PeerID) *Snapshots {
		if m.rejects || of != group {
			return nil
		}
		return m.snapshots
	})
	w.Cleanup(func() {
		m.snapshots.Close()
		m.snapshots.Wait()
		server.Close()
		h.Close()
		if m.views.Load() != m.released.Load() {
			w.Errorf("%d views, %d released", m.views.Load(), m.released.Load())
		}
	})
	for _, other := range w.members {
		other.host.Learn(h.Addr())
		h.Learn(other.host.Addr())
	}
	w.members = append(w.members, m)
	return m
}

func (m *testMember) Now() time.Duration {
	return time.Since(time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)) + time.Second
}
func (m *testMember) Guard(call func()) error        { return guard(call) }
func (m *testMember) Describe(peer id.PeerID) string { return peer.Short() }
func (m *testMember) Notify(ev Event)                { m.events <- ev }
func (m *testMember) Restoring(core.Index)           {}
func (m *testMember) TryingRestore(bool)             {}
func (m *testMember) CountBytes(sent, _ int)         { m.sent.Add(int64(sent)) }
func (m *testMember) NodeReceived() *atomic.Int64    { return &m.received }
func (m *testMember) Sources() ([]id.PeerID, id.PeerID) {
	var all []id.PeerID
	for _, s := range m.sources {
		all = append(all, s.host.ID())
	}
	return all, id.PeerID{}
}

func (m *testMember) RTT(peer id.PeerID) time.Duration {
	rtt, _ := m.host.RTT(peer)
	return rtt
}

func (m *testMember) Open(ctx context.Context, peer id.PeerID) (transport.Stream, error) {
	return m.host.Open(ctx, peer, snap.Protocol)
}

func (m *testMember) InitialState(_ context.Context, restored io.Reader) (*InitialState, error) {
	return nil, errors.New("no initial state")
}

func (m *testMember) View() (View, error) {
	if m.fail != nil {
		return nil, m.fail
	}
	m.views.Add(1)
	return &textView{m, m.state}, nil
}

type textView struct {
	of   *testMember
	text []byte
}

func (v *textView) Release() { v.of.released.Add(1) }
func (v *textView) WriteTo(w io.Writer) (int64, error) {
	n, err := w.Write(v.text)
	return int64(n), err
}

func (m *testMember) Prepare(r io.Reader, _ *parts.Set) (any, error) {
	if m.fail != nil {
		panic(m.fail)
	}
	return io.ReadAll(r)
}

func (m *testMember) Install(state any, _ core.Index) { m.state = state.([]byte) }

// event returns the next event of the wanted kind. It skips Progress and Used events.
func (m *testMember) event(t *testing.T, want EventKind) Event {
	t.Helper()
	for {
		ev := <-m.events
		if ev.Kind == want {
			return ev
		}
		if ev.Kind != Progress && ev.Kind != Used {
			t.Fatalf("event %d, want %d: %+v", ev.Kind, want, ev)
		}
	}
}

func memoryImages(t *testing.T) logstore.Images {
	t.Helper()
	log, err := logstore.Memory().Open(group, nil)
	if err != nil {
		t.Fatal(err)
	}
	return log.Images()
}

// durableImages is an in-memory snapshot store that claims to be durable.
type durableImages struct{ logstore.Images }

func (durableImages) Lasting() bool { return true }

func (m *testMember) Peek() (View, error) { return m.View() }
