package overloadtest

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/web"
)

// largeValue has a size with which a few hundred changes exceed the 4 MiB that a replica usually retains.
var largeValue = strings.Repeat("x", 16<<10)

// filledMap starts a server with a map of large values.
func filledMap(l *lab, entries int, opts ...mosaik.Option) (*mosaik.Network, *collections.Map[int, string]) {
	node := l.add(opts...)
	m := must(collections.NewMap[int, string](node, "m"))
	for i := range entries {
		must(m.Put(l.ctx, i, largeValue))
	}
	return node, m
}

// slowSubscriber is an event stream whose reader takes 5 ms for each largeValue.
type slowSubscriber struct {
	httptest.ResponseRecorder
	received func([]byte)
}

func (s *slowSubscriber) Write(p []byte) (int, error) {
	time.Sleep(5 * ms * time.Duration(len(p)) / time.Duration(len(largeValue)))
	s.received(p)
	return len(p), nil
}

// This is TestSlowFirstLoadCatchesUp for a subscriber over HTTP.
func TestSlowSubscriberCatchesUp(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	const entries = 1500
	simulate(t, "", func(t *testing.T, l *lab) {
		node, m := filledMap(l, entries)
		ctx, cancel := context.WithTimeout(l.ctx, 30*time.Second)
		defer cancel()
		l.tasks.Go(func() {
			for i := 0; backoff.Sleep(ctx, 40*ms); i++ {
				_, _ = m.Put(ctx, i%entries, fmt.Sprint("write ", i, largeValue))
			}
		})
		// The listing takes 7.5 s, and this write follows after 16 s.
		last, resets, caughtUp := []byte("write 400x"), 0, false
		w := &slowSubscriber{received: func(p []byte) {
			resets += bytes.Count(p, []byte(`"kind":"reset"`))
			if bytes.Contains(p, last) {
				caughtUp = true
				cancel()
			}
		}}
		start := time.Now()
		web.Handler(node).ServeHTTP(w, localRequest(ctx, http.MethodGet, "/api/follow?of=maps/m", ""))
		if took := time.Since(start); !caughtUp || resets != 1 || took > 18*time.Second { // the listing starts with a reset
			t.Errorf("after %v and %d resets, caught up: %v", took, resets, caughtUp)
		}
	})
}

// Watchers stop reading at the end of their listings. The replica retains at most one further change for each entry, however many
// watchers there are, and then resets them.
func TestRetentionForStalledWatchersIsBounded(t *testing.T) {
	const entries, watchers, usual = 300, 3, 4 << 20
	raised := int64(usual + 2*entries*(len(largeValue)+1<<10)) // a change holds two values, and 1 KiB covers its overhead
	simulate(t, "", func(t *testing.T, l *lab) {
		node, m := filledMap(l, entries, mosaik.WithMemoryLimit(8<<30)) // only a node with a limit reports its caches
		resume, next := make(chan struct{}), make(chan collections.ChangeKind, watchers)
		for range watchers {
			l.tasks.Go(func() {
				seen := 0
				for c := range m.Watch(l.ctx, 0) {
					seen++
					if seen == entries {
						<-resume
					} else if seen > entries {
						next <- c.Kind
						return
					}
				}
			})
		}
		time.Sleep(time.Second)
		retainedAfter := func(writes int) int64 {
			for i := range writes {
				must(m.Put(l.ctx, i%entries, largeValue))
			}
			time.Sleep(2 * time.Second) // the node samples its caches once a second
			return node.Status().Memory.CacheBytes["recent_changes"]
		}
		if got := retainedAfter(3 * entries); got <= usual || got > raised {
			t.Errorf("the replica retains %d bytes, want more than %d and at most %d", got, usual, raised)
		}
		close(resume)
		for range watchers {
			if kind := <-next; kind != collections.Reset {
				t.Errorf("the change after the listing is %v, want a reset", kind)
			}
		}
		time.Sleep(time.Second)
		if got := retainedAfter(1); got > usual {
			t.Errorf("without watchers, the replica retains %d bytes, want at most %d", got, usual)
		}
	})
}
