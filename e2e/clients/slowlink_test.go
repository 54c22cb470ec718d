package clients

import (
	"net"
	"net/http"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/jobs"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/web"
)

// slowLink is one direction of a link with 1 Mbit/s and a round trip of 800 ms. Its connections take turns.
type slowLink struct {
	mu     sync.Mutex
	freeAt time.Time
}

// transmit waits until n bytes have been sent, and returns the time of their arrival.
func (l *slowLink) transmit(n int) time.Time {
	l.mu.Lock()
	sent := time.Now().Add(max(time.Until(l.freeAt), 0) + time.Duration(8*n)*time.Microsecond)
	l.freeAt = sent
	l.mu.Unlock()
	time.Sleep(time.Until(sent))
	return sent.Add(400 * time.Millisecond)
}

// forward copies from src to dst until either fails, and then closes dst.
func (l *slowLink) forward(dst, src net.Conn) {
	type packet struct {
		data    []byte
		arrival time.Time
	}
	packets := make(chan packet, 64)
	go func() {
		defer close(packets)
		for {
			data := make([]byte, 4096)
			n, err := src.Read(data)
			if err != nil {
				return
			}
			packets <- packet{data[:n], l.transmit(n)}
		}
	}()
	for p := range packets {
		time.Sleep(time.Until(p.arrival))
		if _, err := dst.Write(p.data); err != nil {
			src.Close()
		}
	}
	dst.Close()
}

// slowProxy returns a URL that reaches the server at url over a slowLink.
func slowProxy(t *testing.T, url string) string {
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	l := must[net.Listener](t)(net.Listen("tcp", "127.0.0.1:0"))
	var up, down slowLink
	wg.Go(func() {
		for {
			near, err := l.Accept()
			if err != nil {
				return
			}
			far, err := net.Dial("tcp", strings.TrimPrefix(url, "http://"))
			if err != nil {
				t.Error(err)
				near.Close()
				return
			}
			wg.Go(func() { up.forward(far, near) })
			wg.Go(func() { down.forward(near, far) })
		}
	})
	return "http://" + l.Addr().String()
}

// mapAndLockHandler returns a handler for the map "texts" and the lock "nightly", which are online.
func mapAndLockHandler(t *testing.T) http.Handler {
	gateway := testnet.Loopback(t, 1).Node(0)
	texts := must[*collections.Map[string, string]](t)(collections.NewMap[string, string](gateway, "texts"))
	lock := must[*collections.Lock](t)(collections.NewLock(gateway, "nightly"))
	_, err := texts.Put(t.Context(), "stored", strings.Repeat("x", 600_000))
	check(t, err)
	check(t, lock.When().Online(t.Context()))
	return web.Handler(gateway)
}

// On a slow link, each request is sent once, a lock is kept, and transfers extend only the default timeout.
func TestSlowLink(t *testing.T) {
	tier.Need(t, tier.Long, "a busy host causes hedged requests and expired leases")
	eachClient(t, func(t *testing.T, c client) {
		handler := mapAndLockHandler(t)
		requests := map[string]*atomic.Int32{"small": {}, "large": {}, "stored": {}}
		url := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			for key, n := range requests {
				if key == path.Base(r.URL.Path) || key == r.URL.Query().Get("key") {
					n.Add(1)
				}
			}
			handler.ServeHTTP(w, r)
		}))
		proctest.Start(t, c.command(t, slowProxy(t, url), "slowlink", "transfer")).Finish()
		for key, n := range requests {
			if n.Load() != 1 {
				t.Errorf("got %d requests for the key %q, want 1", n.Load(), key)
			}
		}
	})
}

// An upload to a server that freezes moves to the next server long before the minimum rate would end it.
func TestUploadFailsOver(t *testing.T) {
	eachClient(t, func(t *testing.T, c client) {
		handler := mapAndLockHandler(t)
		var frozen atomic.Bool
		first := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPut || frozen.Load() {
				frozen.Store(true)
				<-t.Context().Done()
				return
			}
			handler.ServeHTTP(w, r)
		}))
		proctest.Start(t, c.command(t, first+","+serve(t, handler), "slowlink", "failover")).Finish()
	})
}

// A probe that is late by one retransmission does not restart an upload to a distant server.
func TestUploadSurvivesLateProbe(t *testing.T) {
	tier.Need(t, tier.Long, "a busy host delays the probe further")
	eachClient(t, func(t *testing.T, c client) {
		handler := mapAndLockHandler(t)
		var uploads, probes atomic.Int32
		url := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			delay := 200 * time.Millisecond
			if r.Method == http.MethodPut {
				uploads.Add(1)
				delay = 2 * time.Second
			} else if uploads.Load() > 0 {
				n := probes.Add(1)
				if n == 1 {
					delay = time.Second
				}
			}
			time.Sleep(delay)
			handler.ServeHTTP(w, r)
		}))
		proctest.Start(t, c.command(t, url, "slowlink", "failover")).Finish()
		if n := uploads.Load(); n != 1 {
			t.Errorf("got %d uploads, want 1", n)
		}
	})
}

// A pool keeps jobs whose download takes longer than their lease. It claims four with polls and the others in a batch.
func TestLargeJobs(t *testing.T) {
	tier.Need(t, tier.Long, "it takes 30 s, and a busy host causes expired leases")
	eachClient(t, func(t *testing.T, c client) {
		gateway := testnet.Loopback(t, 1).Node(0)
		queue := must[*jobs.Queue[string]](t)(jobs.Open[string](gateway, "large"))
		for range 8 {
			_, err := queue.Enqueue(t.Context(), strings.Repeat("x", 450_000))
			check(t, err)
		}
		proctest.Start(t, c.command(t, slowProxy(t, serve(t, web.Handler(gateway))), "largejobs")).Finish()
		stats, err := queue.Stats(t.Context())
		check(t, err)
		if stats.FailedAttempts != 0 {
			t.Errorf("got %d failed attempts, want none", stats.FailedAttempts)
		}
	})
}
