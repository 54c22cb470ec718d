package admission_test

import (
	"context"
	"errors"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/admission"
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
	d := &fixture{T: t}
	d.Controller = admission.New(p, func(task func(context.Context) bool) {
		d.count.Add(1)
		d.checks.Go(func() { task(t.Context()) })
	})
	return d
}

// peer returns a peer entry with one ticket. Each call returns a newer version.
func (d *fixture) peer(name, ticket string) discovery.PeerInfo {
	d.Helper()
	time.Sleep(time.Millisecond)
	e, err := discovery.NewEntry(id.Of("network"), id.PeerAddr{ID: id.PeerID(id.Of(name))}).
		WithTicket(tickets.Ticket{Class: id.Of("test"), Data: []byte(ticket)})
	if err != nil {
		d.Fatal(err)
	}
	return discovery.PeerInfo{PeerEntry: e}
}

// expect checks the current verdict.
func (d *fixture) expect(p discovery.PeerInfo, want admission.Decision, reason string) {
	d.Helper()
	if v := d.Check(p, time.Now()); v.Decision != want || !strings.Contains(v.Reason, reason) {
		d.Errorf("verdict %+v, want decision %d with reason %q", v, want, reason)
	}
}

// expectAfterCheck starts a check, waits for it, and then checks the verdict.
func (d *fixture) expectAfterCheck(p discovery.PeerInfo, want admission.Decision, reason string) {
	d.Helper()
	d.Check(p, time.Now())
	synctest.Wait()
	d.expect(p, want, reason)
}

func TestRequirements(t *testing.T) {
	t.Parallel()
	d := newFixture(t, admission.Policy{Require: []func(discovery.PeerInfo) bool{
		func(discovery.PeerInfo) bool { return true },
		func(p discovery.PeerInfo) bool {
			if p.HasTag("bad") {
				panic("oops")
			}
			return p.HasTag("good")
		},
	}})
	p := d.peer("a", "")
	d.expect(p, admission.Denied, "a requirement is not met")
	for tag, want := range map[string]admission.Decision{"good": admission.Allowed, "bad": admission.Denied} {
		e, err := p.WithTags(tag)
		if err != nil {
			t.Fatal(err)
		}
		d.expect(discovery.PeerInfo{PeerEntry: e}, want, map[string]string{"bad": "panicked: oops"}[tag])
	}
}

func TestTickets(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := newFixture(t, admission.Policy{Validators: []tickets.Validator{validator(func(ctx context.Context, data string) (tickets.Expiration, error) {
			time.Sleep(time.Second)
			if data == "panic" {
				panic("oops")
			}
			return untilDate(ctx, data)
		})}})
		p := d.peer("a", "forever")
		d.expect(p, admission.Pending, "being checked")
		time.Sleep(time.Second)
		synctest.Wait()
		d.expect(p, admission.Allowed, "")
		if got := d.count.Load(); got != 1 {
			t.Errorf("%d checks of one version", got)
		}

		// The previous verdict remains in effect while a changed entry is checked.
		p = d.peer("a", "nonsense")
		d.expect(p, admission.Allowed, "")
		time.Sleep(time.Second)
		synctest.Wait()
		d.expect(p, admission.Denied, "cannot parse")

		p = d.peer("a", "panic")
		d.expect(p, admission.Pending, "cannot parse")
		time.Sleep(time.Second)
		synctest.Wait()
		d.expect(p, admission.Denied, "panicked: oops")
		d.checks.Wait()
	})
}

// A peer is denied as soon as its ticket expires, even if only Tick is called. Renewing a ticket causes no
// interruption.
func TestExpiry(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := newFixture(t, admission.Policy{Validators: []tickets.Validator{validator(untilDate)}})
		if at := d.Tick(time.Now()); !at.IsZero() {
			t.Errorf("expiry %v without peers", at)
		}
		d.expectAfterCheck(d.peer("long", in(time.Hour)), admission.Allowed, "")
		d.expectAfterCheck(d.peer("late", in(-time.Hour)), admission.Denied, "expired")
		p := d.peer("a", in(time.Minute))
		d.expectAfterCheck(p, admission.Allowed, "")
		time.Sleep(50 * time.Second)
		p = d.peer("a", in(time.Minute))
		d.expectAfterCheck(p, admission.Allowed, "")
		if left := time.Until(d.Tick(time.Now())); left < 58*time.Second || left > time.Minute {
			t.Errorf("the first ticket expires in %v", left)
		}
		time.Sleep(time.Minute)
		if left := time.Until(d.Tick(time.Now())); left < 50*time.Minute {
			t.Errorf("an expired ticket is due in %v", left)
		}
		d.expect(p, admission.Pending, "expired")
		synctest.Wait()
		d.expect(p, admission.Denied, "expired")
		d.checks.Wait()
	})
}

// A denied peer is checked again later, because the validator may have failed temporarily.
func TestRecheck(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var down atomic.Bool
		down.Store(true)
		d := newFixture(t, admission.Policy{Validators: []tickets.Validator{validator(func(ctx context.Context, data string) (tickets.Expiration, error) {
			if down.Load() {
				<-ctx.Done()
				return tickets.Expiration{}, errors.New("no response from the issuer")
			}
			return untilDate(ctx, data)
		})}})
		p := d.peer("a", "forever")
		d.expect(p, admission.Pending, "")
		time.Sleep(time.Minute) // the check times out
		synctest.Wait()
		down.Store(false)
		d.expect(p, admission.Pending, "no response")
		synctest.Wait()
		d.expect(p, admission.Allowed, "")

		down.Store(true)
		p = d.peer("a", "forever")
		d.expect(p, admission.Allowed, "")
		time.Sleep(11 * time.Second)
		for range 18 {
			d.expect(p, admission.Denied, "no response")
			time.Sleep(time.Second)
		}
		if got := d.count.Load(); got != 3 {
			t.Errorf("%d checks, want none within 30 s of the last", got)
		}
		d.checks.Wait()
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
		d := newFixture(t, admission.Policy{Validators: []tickets.Validator{validator(func(ctx context.Context, data string) (tickets.Expiration, error) {
			count(1)
			defer count(-1)
			time.Sleep(time.Second)
			return untilDate(ctx, data)
		})}})
		var peers []discovery.PeerInfo
		for i := range 100 {
			peers = append(peers, d.peer(string(rune('0'+i)), "forever"))
			d.expect(peers[i], admission.Pending, "")
		}
		d.checks.Wait()
		if peak != 16 {
			t.Errorf("%d checks ran at a time, want 16", peak)
		}
		for range 3 {
			d.expect(peers[0], admission.Allowed, "")
			time.Sleep(6 * time.Minute)
		}
		d.expect(peers[1], admission.Pending, "")
		d.checks.Wait()
	})
}
