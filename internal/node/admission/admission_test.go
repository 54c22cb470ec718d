package admission_test

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/node/admission"
	"github.com/mosaik-go/mosaik/internal/testutil/leak"
	"github.com/mosaik-go/mosaik/tickets"
)

func TestMain(m *testing.M) { os.Exit(leak.Check(m.Run())) }

// validator adapts a function to tickets.Validator.
type validator func(ctx context.Context, data string) (tickets.Expiration, error)

func (validator) Class() id.ID     { return id.Of("test") }
func (validator) Signature() id.ID { return id.Of("test") }
func (v validator) Validate(ctx context.Context, data []byte, _ tickets.Subject) (tickets.Expiration, error) {
	return v(ctx, string(data))
}

// untilDate accepts tickets whose data is their expiration time or "forever".
func untilDate(_ context.Context, data string) (tickets.Expiration, error) {
	if data == "forever" {
		return tickets.Expiration{}, nil
	}
	at, err := time.Parse(time.RFC3339, data)
	return tickets.Expiration{At: at}, err
}

func in(d time.Duration) string { return time.Now().Add(d).Format(time.RFC3339) }

// fixture is a controller that tracks the tasks it has started.
type fixture struct {
	*testing.T
	*admission.Controller
	checks sync.WaitGroup
	count  atomic.Int32
}

func newFixture(t *testing.T, p admission.Policy) *fixture {
	f := &fixture{T: t}
	p.Log = slog.New(slog.DiscardHandler)
	f.Controller = admission.New(p, func(task func(context.Context) bool) {
		f.count.Add(1)
		f.checks.Go(func() { task(t.Context()) })
	})
	return f
}

// peer returns a peer entry with one ticket. Each call returns a newer version.
func (f *fixture) peer(name, ticket string) discovery.PeerInfo {
	f.Helper()
	time.Sleep(time.Millisecond)
	e, err := discovery.NewEntry(id.Of("network"), id.PeerAddr{ID: id.PeerID(id.Of(name))}).
		WithTicket(tickets.Ticket{Class: id.Of("test"), Data: []byte(ticket)})
	if err != nil {
		f.Fatal(err)
	}
	return discovery.PeerInfo{PeerEntry: e}
}

// expect checks the current verdict.
func (f *fixture) expect(p discovery.PeerInfo, want admission.Decision, reason string) {
	f.Helper()
	if v := f.Check(p, time.Now()); v.Decision != want || !strings.Contains(v.Reason, reason) {
		f.Errorf("verdict %+v, want decision %d with reason %q", v, want, reason)
	}
}

// expectAfterCheck starts a check, waits for it, and then checks the verdict.
func (f *fixture) expectAfterCheck(p discovery.PeerInfo, want admission.Decision, reason string) {
	f.Helper()
	f.Check(p, time.Now())
	synctest.Wait()
	f.expect(p, want, reason)
}

func TestRequirements(t *testing.T) {
	t.Parallel()
	f := newFixture(t, admission.Policy{Require: []func(discovery.PeerInfo) bool{
		func(discovery.PeerInfo) bool { return true },
		func(p discovery.PeerInfo) bool {
			if p.HasTag("bad") {
				panic("oops")
			}
			return p.HasTag("good")
		},
	}})
	p := f.peer("a", "")
	f.expect(p, admission.Denied, "a requirement is not met")
	for tag, want := range map[string]admission.Decision{"good": admission.Allowed, "bad": admission.Denied} {
		e, err := p.WithTags(tag)
		if err != nil {
			t.Fatal(err)
		}
		f.expect(discovery.PeerInfo{PeerEntry: e}, want, map[string]string{"bad": "panicked: oops"}[tag])
	}
}

func TestTickets(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, admission.Policy{Validators: []tickets.Validator{validator(func(ctx context.Context, data string) (tickets.Expiration, error) {
			time.Sleep(time.Second)
			if data == "panic" {
				panic("oops")
			}
			return untilDate(ctx, data)
		})}})
		p := f.peer("a", "forever")
		f.expect(p, admission.Pending, "being checked")
		time.Sleep(time.Second)
		synctest.Wait()
		f.expect(p, admission.Allowed, "")
		if got := f.count.Load(); got != 1 {
			t.Errorf("%d checks of one version", got)
		}

		// The previous verdict remains in effect while a changed entry is checked.
		p = f.peer("a", "nonsense")
		f.expect(p, admission.Allowed, "")
		time.Sleep(time.Second)
		synctest.Wait()
		f.expect(p, admission.Denied, "cannot parse")

		p = f.peer("a", "panic")
		f.expect(p, admission.Pending, "cannot parse")
		time.Sleep(time.Second)
		synctest.Wait()
		f.expect(p, admission.Denied, "panicked: oops")
		f.checks.Wait()
	})
}

// A peer is denied as soon as its ticket expires, even if only Tick is called. Renewing a ticket causes no
// interruption.
func TestExpiry(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, admission.Policy{Validators: []tickets.Validator{validator(untilDate)}})
		if at := f.Tick(time.Now()); !at.IsZero() {
			t.Errorf("expiry %v without peers", at)
		}
		f.expectAfterCheck(f.peer("long", in(time.Hour)), admission.Allowed, "")
		f.expectAfterCheck(f.peer("late", in(-time.Hour)), admission.Denied, "expired")
		p := f.peer("a", in(time.Minute))
		f.expectAfterCheck(p, admission.Allowed, "")
		time.Sleep(50 * time.Second)
		p = f.peer("a", in(time.Minute))
		f.expectAfterCheck(p, admission.Allowed, "")
		if left := time.Until(f.Tick(time.Now())); left < 58*time.Second || left > time.Minute {
			t.Errorf("the first ticket expires in %v", left)
		}
		time.Sleep(time.Minute)
		if left := time.Until(f.Tick(time.Now())); left < 50*time.Minute {
			t.Errorf("an expired ticket is due in %v", left)
		}
		f.expect(p, admission.Pending, "expired")
		synctest.Wait()
		f.expect(p, admission.Denied, "expired")
		f.checks.Wait()
	})
}

// A denied peer is checked again later, because the validator may have failed temporarily.
func TestRecheck(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var down atomic.Bool
		down.Store(true)
		f := newFixture(t, admission.Policy{Validators: []tickets.Validator{validator(func(ctx context.Context, data string) (tickets.Expiration, error) {
			if down.Load() {
				<-ctx.Done()
				return tickets.Expiration{}, errors.New("no response from the issuer")
			}
			return untilDate(ctx, data)
		})}})
		p := f.peer("a", "forever")
		f.expect(p, admission.Pending, "")
		time.Sleep(time.Minute) // the check times out
		synctest.Wait()
		down.Store(false)
		f.expect(p, admission.Pending, "no response")
		synctest.Wait()
		f.expect(p, admission.Allowed, "")

		down.Store(true)
		p = f.peer("a", "forever")
		f.expect(p, admission.Allowed, "")
		time.Sleep(11 * time.Second)
		for range 18 {
			f.expect(p, admission.Denied, "no response")
			time.Sleep(time.Second)
		}
		if got := f.count.Load(); got != 3 {
			t.Errorf("%d checks, want none within 30 s of the last", got)
		}
		f.checks.Wait()
	})
}

// The number of concurrent checks is limited, and verdicts for inactive peers are deleted.
func TestLimits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		running, peak := 0, 0
		count := func(n int) {
			mu.Lock()
			defer mu.Unlock()
			running += n
			peak = max(peak, running)
		}
		f := newFixture(t, admission.Policy{Validators: []tickets.Validator{validator(func(ctx context.Context, data string) (tickets.Expiration, error) {
			count(1)
			defer count(-1)
			time.Sleep(time.Second)
			return untilDate(ctx, data)
		})}})
		var peers []discovery.PeerInfo
		for i := range 100 {
			peers = append(peers, f.peer(string(rune('0'+i)), "forever"))
			f.expect(peers[i], admission.Pending, "")
		}
		f.checks.Wait()
		if peak != 16 {
			t.Errorf("%d checks ran at a time, want 16", peak)
		}
		for range 3 {
			f.expect(peers[0], admission.Allowed, "")
			time.Sleep(6 * time.Minute)
		}
		f.expect(peers[1], admission.Pending, "")
		f.checks.Wait()
	})
}
