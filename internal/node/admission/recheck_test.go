package admission_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/node/admission"
	"github.com/mosaik-go/mosaik/tickets"
)

// owner checks its peers whenever a task reports a change, and at the time that Tick returns.
type owner struct {
	*testing.T
	*admission.Controller
	wake  chan struct{}
	tasks sync.WaitGroup

	mu       sync.Mutex // guards all following fields
	peers    map[string]discovery.PeerInfo
	verdicts map[string]admission.Verdict
	losses   map[string]time.Time // when an allowed peer was last denied
	passes   int
}

func newOwner(t *testing.T, v tickets.Validator) *owner {
	o := &owner{T: t, wake: make(chan struct{}, 1), peers: make(map[string]discovery.PeerInfo),
		verdicts: make(map[string]admission.Verdict), losses: make(map[string]time.Time)}
	o.Controller = admission.New(admission.Policy{Validators: []tickets.Validator{v}}, func(task func(context.Context) bool) {
		o.tasks.Go(func() {
			if task(t.Context()) {
				o.notify()
			}
		})
	})
	ctx, stop := context.WithCancel(t.Context())
	o.tasks.Go(func() {
		for ctx.Err() == nil {
			var timer <-chan time.Time
			if next := o.checkAll(time.Now()); !next.IsZero() {
				timer = time.After(time.Until(next))
			}
			select {
			case <-timer:
			case <-o.wake:
			case <-ctx.Done():
			}
		}
	})
	t.Cleanup(func() {
		stop()
		o.tasks.Wait()
	})
	return o
}

func (o *owner) notify() {
	select {
	case o.wake <- struct{}{}:
	default:
	}
}

func (o *owner) checkAll(now time.Time) time.Time {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.passes++
	for name, p := range o.peers {
		v := o.Check(p, now)
		if o.verdicts[name].Decision == admission.Allowed && v.Decision != admission.Allowed {
			o.losses[name] = now
		}
		o.verdicts[name] = v
	}
	return o.Tick(now)
}

// setTicketsAndWait replaces the tickets of a peer and waits for the verdict.
func (o *owner) setTicketsAndWait(name string, data ...string) {
	o.Helper()
	o.setTickets(name, data...)
	o.notify()
	synctest.Wait()
}

func (o *owner) setTickets(name string, data ...string) {
	o.Helper()
	time.Sleep(time.Nanosecond) // produces a new version
	e := discovery.NewEntry(id.Of("network"), id.PeerAddr{ID: id.PeerID(id.Of(name))})
	for _, text := range data {
		var err error
		if e, err = e.WithTicket(tickets.Ticket{Class: id.Of("test"), Data: []byte(text)}); err != nil {
			o.Fatal(err)
		}
	}
	o.mu.Lock()
	o.peers[name] = discovery.PeerInfo{PeerEntry: e}
	o.mu.Unlock()
}

// expectAllowed checks which peers are currently allowed.
func (o *owner) expectAllowed(want ...string) {
	o.Helper()
	synctest.Wait()
	o.mu.Lock()
	defer o.mu.Unlock()
	var got []string
	for name, v := range o.verdicts {
		if v.Decision == admission.Allowed {
			got = append(got, name)
		}
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		o.Errorf("allowed peers are %v, want %v: %+v", got, want, o.verdicts)
	}
}

// expectInterrupted checks that exactly the given peers have lost access at some point.
func (o *owner) expectInterrupted(want ...string) {
	o.Helper()
	o.mu.Lock()
	defer o.mu.Unlock()
	if got := slices.Sorted(maps.Keys(o.losses)); !slices.Equal(got, want) {
		o.Errorf("interrupted peers are %v, want %v", got, want)
	}
}

// period returns a validator for tickets whose data is two offsets from start: the start and the end of the validity
// period.
func period(start time.Time, wrap func(from time.Time, err error) error) validator {
	return func(_ context.Context, data string) (e tickets.Expiration, err error) {
		var from, until time.Duration
		var texts [2]string
		if _, err = fmt.Sscan(data, &texts[0], &texts[1]); err != nil {
			return e, err
		}
		for i, to := range []*time.Duration{&from, &until} {
			if *to, err = time.ParseDuration(texts[i]); err != nil {
				return e, err
			}
		}
		switch since := time.Since(start); {
		case since < from:
			return e, wrap(start.Add(from), errors.New("not yet"))
		case since >= until:
			return e, errors.New("too late")
		}
		return tickets.Expiration{At: start.Add(until)}, nil
	}
}

// A spare ticket that is not yet valid on arrival takes over when the older ticket expires, provided that it is valid
// at that instant.
func TestSpareTicket(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := newOwner(t, period(time.Now(), func(_ time.Time, err error) error { return err }))
		for name, spare := range map[string]string{"early": "10s 60s", "at once": "20s 60s", "late": "20100ms 60s", "never": "90s 99s"} {
			o.setTicketsAndWait(name, "0s 20s", spare)
		}
		o.setTicketsAndWait("one", "0s 20s")
		o.expectAllowed("at once", "early", "late", "never", "one")
		time.Sleep(20 * time.Second)
		synctest.Wait()
		time.Sleep(time.Second)
		o.expectAllowed("at once", "early")
		time.Sleep(30 * time.Second)
		o.expectAllowed("at once", "early", "late")
		o.expectInterrupted("late", "never", "one")
		for name, at := range o.losses {
			if late := time.Since(at) - 31*time.Second; late.Abs() > time.Millisecond {
				t.Errorf("%s is denied %v after its ticket expired", name, -late)
			}
		}
	})
}

// A ticket with a known start time is accepted at that time.
func TestTicketAcceptedWhenValid(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := newOwner(t, period(time.Now(), func(at time.Time, err error) error { return &tickets.NotYetError{At: at, Err: err} }))
		o.setTicketsAndWait("a", "3s 1h")
		o.setTicketsAndWait("b", "50s 1h", "7s 1h", "5h 1h")
		time.Sleep(3*time.Second - time.Millisecond)
		o.expectAllowed()
		time.Sleep(2 * time.Millisecond)
		o.expectAllowed("a")
		time.Sleep(4 * time.Second)
		o.expectAllowed("a", "b")
	})
}

// revokingValidator accepts all tickets that are not revoked. They never expire.
type revokingValidator struct {
	validator
	revoked atomic.Pointer[string]
	changes atomic.Uint64
	checked atomic.Int32
}

func (v *revokingValidator) Revision() uint64 { return v.changes.Load() }

func (v *revokingValidator) revoke(data string) {
	v.revoked.Store(&data)
	v.changes.Add(1)
}

func newRevokingValidator() *revokingValidator {
	o := new(revokingValidator)
	o.revoke("")
	o.validator = func(_ context.Context, data string) (e tickets.Expiration, err error) {
		o.checked.Add(1)
		if data == *o.revoked.Load() {
			err = errors.New("revoked")
		}
		return e, err
	}
	return o
}

// When the revision of a validator changes, all peers are checked again. Only the rejected peers lose access.
func TestNewRevisionRechecksPeers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const peers = 1000
		v := newRevokingValidator()
		v.revoke("n7")
		o := newOwner(t, v)
		for i := range peers {
			o.setTickets(fmt.Sprint("n", i), fmt.Sprint("n", i))
		}
		o.notify()
		time.Sleep(time.Minute)
		synctest.Wait()
		if got := v.checked.Load(); got != peers+2 { // n7 is rechecked twice
			t.Errorf("%d checks of %d peers", got, peers)
		}
		o.mu.Lock()
		before := o.passes
		o.mu.Unlock()
		v.revoke("n1")
		time.Sleep(250 * time.Millisecond)
		synctest.Wait()
		o.mu.Lock()
		if a, b := o.verdicts["n1"], o.verdicts["n7"]; a.Decision != admission.Denied || a.Reason == "" || b.Decision != admission.Allowed {
			t.Errorf("revoked: %+v, reinstated: %+v", a, b)
		}
		if got := o.passes - before; got > 20 {
			t.Errorf("the owner checked its peers %d times", got)
		}
		o.mu.Unlock()
		o.expectInterrupted("n1")
	})
}

// A spare ticket is checked before the older ticket expires, because validation can be slow.
func TestSpareTicketWithSlowValidator(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		v := period(time.Now(), func(_ time.Time, err error) error { return err })
		o := newOwner(t, validator(func(ctx context.Context, data string) (tickets.Expiration, error) {
			time.Sleep(2 * time.Second)
			return v(ctx, data)
		}))
		o.setTicketsAndWait("a", "0s 40s", "20s 1h")
		time.Sleep(time.Minute)
		o.expectAllowed("a")
		o.expectInterrupted()
	})
}
