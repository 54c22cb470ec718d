package collections_test

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// watchLoop is a running loop over WatchKey or WatchPrefix.
type watchLoop[K comparable, V any] struct {
	t       *testing.T
	changes chan collections.Change[K, V]
	stop    func()
}

func startWatch[K comparable, V any](t *testing.T, watch func(context.Context, K, collections.Version) iter.Seq[collections.Change[K, V]], key K, from collections.Version) *watchLoop[K, V] {
	l := &watchLoop[K, V]{t: t, changes: make(chan collections.Change[K, V], 16)}
	l.stop = startGoroutine(t, func(ctx context.Context) {
		defer close(l.changes)
		for c := range watch(ctx, key, from) {
			select {
			case l.changes <- c:
			case <-ctx.Done():
				return
			}
		}
	})
	return l
}

// expect checks the kinds and keys of the next changes, and returns the last Resume. Its timeout is shorter than the delay of
// a progress report, which would hide a missed wakeup.
func (l *watchLoop[K, V]) expect(changes ...string) (resume collections.Version) {
	l.t.Helper()
	for _, want := range changes {
		got := "nothing"
		select {
		case c, ok := <-l.changes:
			got, resume = strings.TrimSpace(fmt.Sprint(c.Kind, " ", c.Key)), c.Resume
			if !ok {
				got = "end"
			}
		case <-time.After(8 * time.Second):
		}
		if got != want {
			l.t.Fatalf("watched %s, want %s", got, want)
		}
	}
	return resume
}

type textMap = collections.Map[string, string]

func openTextMap(t *testing.T, n *mosaik.Network) *textMap {
	return mustOpen[*textMap](t)(collections.NewMap[string, string](n, "m"))
}

func connectTextMap(t *testing.T, n *mosaik.Network) *collections.MapClient[string, string] {
	return mustConnect[*collections.MapClient[string, string]](t)(collections.NewMapClient[string, string](n, "m"))
}

// putKeys sets keys with one write.
func putKeys(t *testing.T, m *textMap, keys ...string) {
	t.Helper()
	mustWrite[int](t)(m.PutAll(t.Context(), func(yield func(string, string) bool) {
		for i := 0; i < len(keys) && yield(keys[i], "v"); i++ {
		}
	}))
}

// wrapChangeLog writes to the key "noise" until the replicas have dropped all earlier changes.
func wrapChangeLog(t *testing.T, m *textMap) {
	for range 12 {
		mustWrite[string](t)(m.Put(t.Context(), "noise", strings.Repeat("x", 200<<10)))
	}
}

func TestWatchKeysSelects(t *testing.T) {
	t.Parallel()
	for _, role := range []string{"member", "local client", "remote client"} {
		t.Run(role, func(t *testing.T) {
			withSim(t, 2, func(t *testing.T, net *testnet.Sim) {
				ctx, member, client := t.Context(), net.Node(0), net.Node(1)
				if role == "local client" {
					client = member
				}
				m := openTextMap(t, member)
				watchKey, watchPrefix, closeHandle := m.WatchKey, m.WatchPrefix, m.Close
				if role != "member" {
					c := connectTextMap(t, client)
					watchKey, watchPrefix, closeHandle = c.WatchKey, c.WatchPrefix, c.Close
				}
				putKeys(t, m, "a", "a/", "a/1", "a0")
				key, prefix := startWatch(t, watchKey, "a", 0), startWatch(t, watchPrefix, "a/", 0)
				key.expect("put a")
				startWatch(t, watchPrefix, "a/", prefix.expect("put a/")).expect("reset", "put a/", "put a/1")
				prefix.expect("put a/1")
				startWatch(t, watchPrefix, "", 0).expect("put a", "put a/", "put a/1", "put a0")
				startWatch(t, watchKey, "\xff", 0).expect("end")

				putKeys(t, m, "a/2", "a\x00", "a/3", "b")
				startWatch(t, watchPrefix, "a/", prefix.expect("put a/2")).expect("put a/2", "put a/3")
				mustWrite[string](t)(m.Delete(ctx, "a/1"))
				prefix.expect("put a/3", "deleted a/1")
				mustWrite[string](t)(m.Put(ctx, "a", "v", collections.TTL(time.Second)))
				key.expect("put a", "expired a")
				mustWrite[int](t)(m.Clear(ctx))
				key.expect("cleared")
				prefix.expect("cleared")
				closeHandle()
				key.expect("end")
			})
		})
	}
}

func TestWatchKeysWaitsForSchema(t *testing.T) {
	t.Parallel()
	withSim(t, 3, func(t *testing.T, net *testnet.Sim) {
		r := must(collections.NewMapReader[collections.JSON, collections.JSON](net.Node(1), "m"))
		defer r.Close()
		c := must(collections.NewMapClient[collections.JSON, collections.JSON](net.Node(2), "m"))
		defer c.Close()
		key, prefix := startWatch(t, r.WatchKey, `"b1"`, 0), startWatch(t, c.WatchPrefix, `"b"`, 0)
		key.expect("nothing")
		putKeys(t, openTextMap(t, net.Node(0)), "a", "b1")
		key.expect(`put "b1"`)
		prefix.expect(`put "b1"`)
	})
}

// A loop gets a Reset only if a change of its own keys was dropped.
func TestWatchKeysResumesQuietPrefix(t *testing.T) {
	t.Parallel()
	withSim(t, 1, func(t *testing.T, net *testnet.Sim) {
		m := openTextMap(t, net.Node(0))
		putKeys(t, m, "a/1")
		l := startWatch(t, m.WatchPrefix, "a/", 0)
		at := l.expect("put a/1")
		l.stop()
		wrapChangeLog(t, m)
		putKeys(t, m, "a/2")
		startWatch(t, m.WatchPrefix, "a/", at).expect("put a/2")
		wrapChangeLog(t, m)
		startWatch(t, m.WatchPrefix, "a/", at).expect("reset", "put a/1", "put a/2")
	})
}

func TestWatchKeysFailsOverWithoutReset(t *testing.T) {
	t.Parallel()
	withSim(t, 4, func(t *testing.T, net *testnet.Sim) {
		members := openMembers(t, net, collections.NewMap[string, string])
		net.WaitFor("three voters", func() bool { return members[0].Status().Group.Voters == 3 })
		c := connectTextMap(t, net.Node(3))
		putKeys(t, members[0], "a/1")
		l := startWatch(t, c.WatchPrefix, "a/", 0)
		l.expect("put a/1")
		wrapChangeLog(t, members[0])
		time.Sleep(2 * time.Second) // the member reports progress once per second
		failed := memberOf(net, c)
		net.Kill(failed)
		putKeys(t, members[(failed+1)%3], "a/2")
		l.expect("put a/2")
	})
}

// A waiting loop gets a Reset when a snapshot or a merge replaces its node's state, and then follows the new state.
func TestWatchKeysFollowsReplacedState(t *testing.T) {
	t.Parallel()
	for name, opt := range map[string]collections.Option{
		"snapshot": shortRetention(100),
		"merge":    collections.WithGroup(groups.AvailabilityFirst(5 * time.Second)),
	} {
		t.Run(name, func(t *testing.T) {
			withSim(t, 3, func(t *testing.T, net *testnet.Sim) {
				ms := openOnThreeNodes(t, net, collections.NewMap[string, string], opt)
				net.WaitFor("three voters", func() bool { return ms[0].Status().Group.Voters == 3 })
				putKeys(t, ms[2], "a/1")
				l := startWatch(t, ms[2].WatchPrefix, "a/", 0)
				l.expect("put a/1")
				net.Isolate(2)
				time.Sleep(15 * time.Second) // the leader stops retaining entries for the node, or the node forks
				for range 50 {
					putKeys(t, ms[0], "b")
				}
				putKeys(t, ms[0], "a/2")
				for len(l.changes) > 0 { // a fork causes a Reset of its own
					<-l.changes
				}
				net.Heal()
				net.WaitFor("the node catches up", func() bool { return ms[2].Has("a/2") })
				l.expect("reset", "put a/1", "put a/2")
				putKeys(t, ms[0], "a/3")
				l.expect("put a/3")
			})
		})
	}
}

func TestWatchKeysServesManyLoops(t *testing.T) {
	t.Parallel()
	withSim(t, 2, func(t *testing.T, net *testnet.Sim) {
		m, c := openTextMap(t, net.Node(0)), connectTextMap(t, net.Node(1))
		entries, loops := make(map[string]string), make(map[string]*watchLoop[string, string])
		for i := range 1000 {
			key := fmt.Sprint(i, "/")
			entries[key], loops[key] = "v", startWatch(t, c.WatchPrefix, key, 0)
		}
		for range 2 {
			mustWrite[int](t)(m.PutAll(t.Context(), maps.All(entries)))
			for key, l := range loops {
				l.expect("put " + key)
			}
		}
	})
}

// meteredHost counts the bytes in both directions of the streams that it opens.
type meteredHost struct {
	transport.Host
	bytes *atomic.Int64
}

func (h meteredHost) Open(ctx context.Context, peer mosaik.PeerID, protocol string) (transport.Stream, error) {
	s, err := h.Host.Open(ctx, peer, protocol)
	if err != nil {
		return nil, err
	}
	return meteredStream{s, h.bytes}, nil
}

type meteredStream struct {
	transport.Stream
	bytes *atomic.Int64
}

func (s meteredStream) Read(p []byte) (int, error) {
	n, err := s.Stream.Read(p)
	s.bytes.Add(int64(n))
	return n, err
}

func (s meteredStream) Write(p []byte) (int, error) {
	s.bytes.Add(int64(len(p)))
	return s.Stream.Write(p)
}

// A client watches ten keys while a large map is rewritten at 1 MB/s.
func TestWatchKeysTraffic(t *testing.T) {
	t.Parallel()
	withSim(t, 1, func(t *testing.T, net *testnet.Sim) {
		var bytes atomic.Int64
		client := net.Add(func(c *node.Config) error {
			newHost := c.NewHost
			c.NewHost = func(config transport.Config) (transport.Host, error) {
				h, err := newHost(config)
				return meteredHost{h, &bytes}, err
			}
			return nil
		})
		net.DiscoverAll(t.Context())
		m, megabytes, value := openTextMap(t, net.Node(0)), tier.Pick(2, 5, 100), strings.Repeat("x", 1000)
		fill := func() {
			for mb := range megabytes {
				mustWrite[int](t)(m.PutAll(t.Context(), func(yield func(string, string) bool) {
					for i := 0; i < 1000 && yield(fmt.Sprint(mb*1000+i), value); i++ {
					}
				}))
				time.Sleep(time.Second)
			}
		}
		fill()
		bytes.Store(0)
		c := connectTextMap(t, client)
		loops := make([]*watchLoop[string, string], 10)
		for i := range loops {
			loops[i] = startWatch(t, c.WatchKey, fmt.Sprint(i), 0)
			loops[i].expect(fmt.Sprint("put ", i))
		}
		fill()
		for i, l := range loops {
			l.expect(fmt.Sprint("put ", i))
		}
		overhead := bytes.Load() - int64(3*len(loops)*len(value)) // the initial, old and new values
		t.Logf("%d bytes besides the values, for a map of %d MB", overhead, megabytes)
		if overhead < 0 || overhead > 90_000 {
			t.Error("want between 0 and 90,000 bytes")
		}
	})
}
