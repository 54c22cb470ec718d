package overloadtest

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/internal/testutil/memorytest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/web"
)

// shortMember is the store and the heap of a member that a test can fill.
type shortMember struct {
	logstore.Store
	diskFull atomic.Bool
	heap     memorytest.Heap
}

// Durable returns true, because a node checks the space only of durable stores.
func (*shortMember) Durable() bool { return true }

func (m *shortMember) Space() logstore.Space { return logstore.Space{Full: m.diskFull.Load()} }

// spaceLab has a map on the nodes 0 to 2, and a client on node 3.
type spaceLab struct {
	*testnet.Sim
	members [3]shortMember
	client  *collections.MapClient[string, int]
	first   int // the member that the client has chosen
}

// linkDelay is the delay of all links of a spaceLab. It lets faults hit calls in flight.
const linkDelay = 10 * time.Millisecond

func withSpaceLab(t *testing.T, do func(*testing.T, *spaceLab), opts ...collections.Option) {
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 0)
		l := &spaceLab{Sim: net}
		var maps []*collections.Map[string, int]
		for i := range l.members {
			m := &l.members[i]
			m.Store = logstore.Memory()
			own := append([]collections.Option{collections.ExpectMembers(3), collections.WithStorage(m)}, opts...)
			maps = append(maps, must(collections.NewMap[string, int](net.Add(m.heap.Option), "m", own...)))
		}
		outsider := net.Add()
		net.SetLinks(testnet.Link{Delay: linkDelay})
		net.DiscoverAll(t.Context())
		for _, m := range maps {
			net.WaitFor("all voters", func() bool { s := m.Status(); return s.Online && s.Group.Voters == 3 })
		}
		l.client = must(collections.NewMapClient[string, int](outsider, "m"))
		must(l.client.Put(t.Context(), "n", 0))
		l.first = net.IndexOf(l.client.Connection().Member)
		do(t, l)
	})
}

// member returns the client's member for the offset 0, and the other members for 1 and 2.
func (l *spaceLab) member(offset int) *shortMember { return &l.members[(l.first+offset)%3] }

// timePut returns the duration and the error of a write that adds data.
func (l *spaceLab) timePut(ctx context.Context) (time.Duration, error) {
	start := time.Now()
	_, err := l.client.Put(ctx, "k", 1)
	return time.Since(start), err
}

func (l *spaceLab) wantCount(t *testing.T, want int) {
	t.Helper()
	if got, _, err := l.client.Get(t.Context(), "n"); got != want || err != nil {
		t.Errorf("the counter is %d, %v; want %d", got, err, want)
	}
}

func TestClientAvoidsFullMember(t *testing.T) {
	t.Parallel()
	for name, fill := range map[string]func(*shortMember){
		"disk":   func(m *shortMember) { m.diskFull.Store(true) },
		"memory": func(m *shortMember) { m.heap.SetMiB(200) },
	} {
		t.Run(name, func(t *testing.T) {
			withSpaceLab(t, func(t *testing.T, l *spaceLab) {
				fill(l.member(0))
				time.Sleep(5 * time.Second) // writes wait during the first 3 s of a memory shortage
				if _, err := l.timePut(t.Context()); err != nil {
					t.Fatal(err)
				}

				l.SetLink(3, l.first, testnet.Link{Delay: 30 * linkDelay})
				if took, err := l.timePut(t.Context()); err != nil || took >= 30*linkDelay {
					t.Errorf("the next write took %v and returned %v, want it to avoid the full member", took, err)
				}
				l.SetLink(3, l.first, testnet.Link{Delay: linkDelay})

				local := must(collections.NewMapClient[string, int](l.Node(l.first), "m"))
				if _, err := local.Put(t.Context(), "k", 2); err != nil {
					t.Errorf("a client on the node of the full member: %v", err)
				}
			})
		})
	}
}

// The shortage moves from member to member while writes are in flight. Each write is applied once, and a watch is not disturbed.
func TestClientCountsExactlyWhileDisksFill(t *testing.T) {
	t.Parallel()
	withSpaceLab(t, func(t *testing.T, l *spaceLab) {
		ctx, c := t.Context(), l.client
		from := must(c.Put(ctx, "n", 0)).Version
		var watched, acknowledged atomic.Int64
		watchCtx, cancel := context.WithCancel(ctx)
		var watcher sync.WaitGroup
		defer watcher.Wait()
		defer cancel()
		watcher.Go(func() {
			for change := range c.Watch(watchCtx, from) {
				if want := watched.Add(1); change.Kind != collections.Put || change.New != int(want) {
					t.Errorf("Watch delivered %+v, want a put of %d", change, want)
					return
				}
			}
		})
		var stopped atomic.Bool
		var writers sync.WaitGroup
		for range 8 { // enough for batches
			writers.Go(func() {
				for !stopped.Load() {
					if _, err := c.Add(ctx, "n", 1); err != nil {
						t.Error(err)
						return
					}
					acknowledged.Add(1)
				}
			})
		}
		for i := range 4 {
			l.member(i).diskFull.Store(true)
			time.Sleep(time.Second)
			l.member(i).diskFull.Store(false)
			time.Sleep(2 * time.Second) // the leader learns of the free space before the next disk fills
		}
		stopped.Store(true)
		writers.Wait()
		time.Sleep(time.Second)
		l.wantCount(t, int(acknowledged.Load()))
		if watched.Load() != acknowledged.Load() {
			t.Errorf("Watch delivered %d of %d writes", watched.Load(), acknowledged.Load())
		}
	})
}

// The members that take the writes of a full member become unreachable one after the other.
func TestClientLosesSpareMembers(t *testing.T) {
	t.Parallel()
	withSpaceLab(t, func(t *testing.T, l *spaceLab) {
		ctx := t.Context()
		l.member(0).diskFull.Store(true)
		must(l.client.Add(ctx, "n", 1))
		for _, offset := range []int{1, 2} {
			l.CutOneWay((l.first+offset)%3, 3) // the member applies the write, but its response is lost
			must(l.client.Add(ctx, "n", 1))
			l.Heal()
			time.Sleep(10 * time.Second)
		}
		l.wantCount(t, 3)
	})
}

func TestClientFailsIfAllMembersAreFull(t *testing.T) {
	t.Parallel()
	withSpaceLab(t, func(t *testing.T, l *spaceLab) {
		wantRejection := func(limit time.Duration) {
			t.Helper()
			took, err := l.timePut(t.Context())
			switched := l.IndexOf(l.client.Connection().Member) != l.first // an election can move the client
			fromOwnMember := errors.Is(err, collections.ErrDiskFull) && strings.Contains(err.Error(), "too few voters") == switched
			if !fromOwnMember || errors.Is(err, collections.ErrOutcomeUnknown) || took > limit {
				t.Errorf("the write took %v and returned %v, want the error of the client's member within %v", took, err, limit)
			}
		}
		l.member(0).diskFull.Store(true)
		l.member(1).heap.SetMiB(200)
		time.Sleep(10 * time.Second)
		wantRejection(50 * linkDelay)
		wantRejection(20 * linkDelay)
		must(l.client.Delete(t.Context(), "n"))

		l.member(1).heap.SetMiB(100)
		time.Sleep(5 * time.Second)
		if _, err := l.timePut(t.Context()); err != nil {
			t.Errorf("after the other members have space again: %v", err)
		}

		time.Sleep(2 * time.Minute) // the client closes its spare sessions
		l.Isolate((l.first + 1) % 3)
		time.Sleep(10 * time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond) // too short to give up on the isolated member
		defer cancel()
		if _, err := l.timePut(ctx); !errors.Is(err, collections.ErrDiskFull) {
			t.Errorf("a write with a short deadline returned %v", err)
		}
		wantRejection(time.Second)
		time.Sleep(time.Second) // During its first second, the search for spares delays a write whenever a dial is in progress.
		wantRejection(20 * linkDelay)
	})
}

func TestClientDoesNotRepeatWriteOverQuota(t *testing.T) {
	t.Parallel()
	withSpaceLab(t, func(t *testing.T, l *spaceLab) {
		for _, offset := range []int{1, 2} { // asking another member would take long
			l.SetLink(3, (l.first+offset)%3, testnet.Link{Delay: 30 * linkDelay})
		}
		start := time.Now()
		_, err := l.client.Put(t.Context(), strings.Repeat("k", 2000), 1)
		if took := time.Since(start); !errors.Is(err, collections.ErrQuotaExceeded) || took >= 30*linkDelay {
			t.Errorf("the write took %v and returned %v", took, err)
		}
	}, collections.Quota(1000))
}

// An HTTP server without a replica uses another member. A server with a replica reports its own shortage.
func TestHTTPServerAvoidsFullMember(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	withSpaceLab(t, func(t *testing.T, l *spaceLab) {
		var plain *collections.Map[string, int]
		for i := range l.members {
			plain = must(collections.NewMap[string, int](l.Node(i), "plain", collections.ExpectMembers(3), collections.WithStorage(&l.members[i])))
		}
		l.WaitFor("all voters", func() bool { return plain.Status().Group.Voters == 3 })
		keys := 0
		put := func(h http.Handler, withKey bool) int {
			w, r := httptest.NewRecorder(), localRequest(t.Context(), http.MethodPut, "/api/maps/plain?key=k", "1")
			if withKey {
				keys++
				r.Header.Set("Idempotency-Key", fmt.Sprint("key-", keys))
			}
			h.ServeHTTP(w, r)
			return w.Code
		}
		gateway := web.Handler(l.Node(3))
		for _, withKey := range []bool{false, true} {
			rejected := 0
			for i := range l.members { // one of them is the member of the gateway
				l.members[i].diskFull.Store(true)
				if put(gateway, withKey) != http.StatusOK {
					rejected++
				}
				if got := put(web.Handler(l.Node(i)), withKey); got != http.StatusInsufficientStorage {
					t.Errorf("the full member has responded with %d", got)
				}
				l.members[i].diskFull.Store(false)
				time.Sleep(5 * time.Second)
			}
			if rejected != 0 {
				t.Errorf("with keys %v: the gateway has rejected %d writes", withKey, rejected)
			}
		}
	})
}

// localRequest returns a request with a JSON body that a handler accepts without a token.
func localRequest(ctx context.Context, method, path, body string) *http.Request {
	r := httptest.NewRequestWithContext(ctx, method, "http://localhost"+path, strings.NewReader(body))
	r.RemoteAddr = "127.0.0.1:1234"
	r.Header.Set("Content-Type", "application/json")
	return r
}
