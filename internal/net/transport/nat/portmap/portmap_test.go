package portmap

import (
	"context"
	"errors"
	"iter"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var bothPorts = []Port{{false, 4001}, {true, 4001}}

func findNone(context.Context) iter.Seq[gateway] { return slices.Values([]gateway{}) }

func findOnly(g gateway) finder {
	return func(context.Context) iter.Seq[gateway] { return slices.Values([]gateway{g}) }
}

// fakeGateway is a router for tests in virtual time.
type fakeGateway struct {
	mu       sync.Mutex
	lifetime time.Duration
	expires  map[Port]time.Time // keyed by internal port
	down     bool               // requests fail
	hangs    bool               // add blocks
	lost     bool               // mappings were lost since the last check
	adds     int
	reports  []Mapping
}

var errDown = errors.New("the router is down")

func (g *fakeGateway) with(do func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	do()
}

func (g *fakeGateway) add(ctx context.Context, p Port, preferred uint16) (l lease, err error) {
	var hangs bool
	g.with(func() {
		g.adds, hangs = g.adds+1, g.hangs
		if g.down {
			err = errDown
		} else {
			g.expires[p] = time.Now().Add(g.lifetime)
		}
	})
	if hangs {
		<-ctx.Done()
		err = ctx.Err()
	}
	return lease{preferred, g.lifetime}, err
}

func (g *fakeGateway) remove(_ context.Context, p Port, _ uint16) error {
	g.with(func() { delete(g.expires, p) })
	return nil
}

func (g *fakeGateway) check(context.Context) (external netip.Addr, lost bool, err error) {
	g.with(func() {
		lost, g.lost = g.lost, false
		if g.down {
			err = errDown
		}
	})
	return netip.MustParseAddr("203.0.113.7"), lost, err
}

// after advances virtual time by d. It returns the number of valid mappings, and the number of ports in each report.
func (g *fakeGateway) after(d time.Duration) (valid int, reported []int) {
	time.Sleep(d)
	synctest.Wait()
	g.with(func() {
		for _, end := range g.expires {
			if time.Now().Before(end) {
				valid++
			}
		}
		for _, m := range g.reports {
			reported = append(reported, len(m.Ports))
		}
	})
	return valid, reported
}

// withMaintain runs a test while maintain runs in virtual time, and then checks that the mappings are removed.
func withMaintain(t *testing.T, g *fakeGateway, test func(*testing.T)) {
	synctest.Test(t, func(t *testing.T) {
		g.expires = make(map[Port]time.Time)
		ctx, cancel := context.WithCancel(t.Context())
		go maintain(ctx, bothPorts, func(m Mapping, _ error) { g.with(func() { g.reports = append(g.reports, m) }) }, findOnly(g))
		test(t)
		cancel()
		if valid, _ := g.after(0); valid > 0 {
			t.Errorf("the router still has %d mappings", valid)
		}
	})
}

func TestMappingNeverExpires(t *testing.T) {
	t.Parallel()
	for _, lifetime := range []time.Duration{2 * time.Second, time.Minute, time.Hour} {
		g := &fakeGateway{lifetime: lifetime}
		withMaintain(t, g, func(t *testing.T) {
			for i := range 30 {
				if valid, reported := g.after(lifetime / 10); valid != 2 || len(reported) != 1 {
					t.Fatalf("lifetime %v, step %d: %d valid mappings, reports %v", lifetime, i, valid, reported)
				}
			}
		})
		if want := 2 * (1 + int(3*lifetime/min(lifetime/2, maxRenewal))); g.adds != want {
			t.Errorf("lifetime %v: %d requests, want %d", lifetime, g.adds, want)
		}
	}
}

func TestRouterRestarts(t *testing.T) {
	t.Parallel()
	g := &fakeGateway{lifetime: time.Hour}
	withMaintain(t, g, func(t *testing.T) {
		expect := func(what string, d time.Duration, wantValid int, want ...int) {
			if valid, reported := g.after(d); valid != wantValid || !slices.Equal(reported, want) {
				t.Errorf("%s: %d valid mappings, reports %v; want %d, %v", what, valid, reported, wantValid, want)
			}
		}
		expect("start", time.Second, 2, 2)
		g.with(func() { clear(g.expires); g.lost = true })
		expect("restart between two checks", 15*time.Second, 2, 2, 2)
		g.with(func() { clear(g.expires); g.down = true })
		expect("outage", 15*time.Second, 0, 2, 2, 0)
		expect("long outage", time.Hour, 0, 2, 2, 0)
		g.with(func() { g.down = false })
		expect("after the outage", 25*time.Second, 2, 2, 2, 0, 2)
	})
}

// After a power failure, hosts start before their router.
func TestRouterStartsLater(t *testing.T) {
	t.Parallel()
	g := &fakeGateway{lifetime: time.Hour, down: true}
	withMaintain(t, g, func(t *testing.T) {
		g.after(time.Minute)
		g.with(func() { g.down = false })
		if valid, _ := g.after(2 * time.Minute); valid != 2 {
			t.Errorf("%d valid mappings", valid)
		}
	})
}

// The mappings are also removed if the context is canceled during a renewal.
func TestCancelDuringRenewal(t *testing.T) {
	t.Parallel()
	g := &fakeGateway{lifetime: time.Hour}
	withMaintain(t, g, func(*testing.T) {
		g.after(time.Second)
		g.with(func() { g.hangs = true })
		g.after(maxRenewal)
	})
}

func TestNoRouter(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	maintain(ctx, bothPorts, func(m Mapping, err error) {
		if len(m.Ports) > 0 || !errors.Is(err, ErrNoRouter) {
			t.Errorf("reported %v and %v", m, err)
		}
		cancel()
	}, findNone)
}
