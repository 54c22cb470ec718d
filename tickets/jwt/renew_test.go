package jwt

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/leak"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/tickets"
)

// logged captures the output of the default logger.
var logged lockedBuffer

type lockedBuffer struct {
	sync.Mutex
	strings.Builder
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.Lock()
	defer b.Unlock()
	return b.Builder.Write(p)
}

func TestMain(m *testing.M) {
	slog.SetDefault(slog.New(slog.NewTextHandler(&logged, nil)))
	os.Exit(leak.Check(m.Run()))
}

// fakeNode is a node that only stores tickets.
type fakeNode struct {
	mu  sync.Mutex
	all []tickets.Ticket
}

func (f *fakeNode) ID() id.PeerID        { return holder }
func (f *fakeNode) Discovery() *fakeNode { return f }

func (f *fakeNode) AddTicket(t tickets.Ticket) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !slices.ContainsFunc(f.all, func(o tickets.Ticket) bool { return o.ID() == t.ID() }) {
		f.all = append(f.all, t)
	}
	return nil
}

func (f *fakeNode) RemoveTicket(ticket id.ID) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.all = slices.DeleteFunc(f.all, func(t tickets.Ticket) bool { return t.ID() == ticket })
	return nil
}

func (f *fakeNode) latest() tickets.Ticket {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.all[len(f.all)-1]
}

// remaining returns the longest remaining lifetime among the tickets, and the number of tickets.
func (f *fakeNode) remaining(v *validator) (longest time.Duration, n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, t := range f.all {
		if e, err := v.validate(context.Background(), t.Data, holder, time.Now()); err == nil {
			longest = max(longest, time.Until(e.At))
		}
	}
	return longest, len(f.all)
}

// fakeIssuer issues valid tickets unless override is set.
type fakeIssuer struct {
	*Signer
	life     time.Duration
	calls    atomic.Int32
	override atomic.Pointer[issueFunc]
}

type issueFunc func(context.Context) (tickets.Ticket, error)

func (i *fakeIssuer) issue(ctx context.Context) (tickets.Ticket, error) {
	i.calls.Add(1)
	if wrong := i.override.Load(); wrong != nil {
		return (*wrong)(ctx)
	}
	return i.Issue(holder, i.life)
}

// runRenew runs a test in a synctest bubble while Renew is running.
func runRenew(t *testing.T, life, before time.Duration, test func(*testing.T, *fakeIssuer, *fakeNode, *validator)) {
	t.Helper()
	k := newKeyFor(t, "EdDSA")
	synctest.Test(t, func(t *testing.T) {
		signer, err := NewIssuer(k)
		if err != nil {
			t.Fatal(err)
		}
		o, s := &fakeIssuer{Signer: signer, life: life}, new(fakeNode)
		ctx, cancel := context.WithCancelCause(t.Context())
		done := make(chan error, 1)
		go func() { done <- Renew(ctx, s, o.issue, before) }()
		synctest.Wait()
		test(t, o, s, newValidator(t, Keys(k)))
		errStop := errors.New("over")
		cancel(errStop)
		if err := <-done; !errors.Is(err, errStop) {
			t.Errorf("Renew returned %v", err)
		}
	})
}

// The node always has a valid ticket, renewals are on time, and old tickets are removed.
//
// defects: 89
func TestRenewKeepsValidTicket(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	for _, c := range []struct {
		life, before, least time.Duration
		calls               int32 // expected calls in ten hours
	}{
		{time.Hour, 10 * time.Minute, 10 * time.Minute, 12},
		{time.Hour, time.Hour, 30 * time.Minute, 20},
		{time.Hour, 0, 0, 10},
		{0, time.Minute, 0, 1}, // never expires
	} {
		runRenew(t, c.life, c.before, func(t *testing.T, o *fakeIssuer, s *fakeNode, v *validator) {
			v.allowNonExpiring = true
			for range 10*60 - 1 {
				if left, n := s.remaining(v); left < c.least || n > 2 || n == 0 {
					t.Fatalf("%+v: %d tickets, valid for %v", c, n, left)
				}
				time.Sleep(time.Minute)
				synctest.Wait() // A renewal may be due now, and it adds a ticket before it removes the oldest.
			}
			if n := o.calls.Load(); n != c.calls {
				t.Errorf("%+v: issue was called %d times", c, n)
			}
		})
	}
}

// While issuing fails, the old ticket is retained and retries back off. One success restores normal operation.
func TestRenewRetriesAfterFailure(t *testing.T) {
	t.Parallel()
	runRenew(t, time.Hour, 30*time.Minute, func(t *testing.T, o *fakeIssuer, s *fakeNode, v *validator) {
		first := s.latest()
		for name, failing := range map[string]issueFunc{
			"error":       func(context.Context) (tickets.Ticket, error) { return tickets.Ticket{}, errors.New("no response") },
			"other class": func(context.Context) (tickets.Ticket, error) { return tickets.Ticket{Data: first.Data}, nil },
			"other peer":  func(context.Context) (tickets.Ticket, error) { return o.Issue(thief, time.Hour) },
			"expired":     func(context.Context) (tickets.Ticket, error) { return o.Issue(holder, -time.Hour) },
			"unchanged":   func(context.Context) (tickets.Ticket, error) { return s.latest(), nil },
			"timeout":     func(ctx context.Context) (tickets.Ticket, error) { <-ctx.Done(); return tickets.Ticket{}, ctx.Err() },
		} {
			_, before := s.remaining(v)
			calls := o.calls.Load()
			o.override.Store(&failing)
			time.Sleep(45 * time.Minute)
			if left, n := s.remaining(v); left < 13*time.Minute || n != before {
				t.Errorf("%s: %d tickets, valid for %v", name, n, left)
			}
			if n := o.calls.Load() - calls; n < 10 || n > 50 {
				t.Errorf("%s: %d calls in a quarter of an hour", name, n)
			}
			o.override.Store(nil)
			time.Sleep(80 * time.Second)
			if left, _ := s.remaining(v); left < 58*time.Minute {
				t.Errorf("%s: a minute later the ticket is valid for %v", name, left)
			}
		}
	})
	logged.Lock()
	defer logged.Unlock()
	for _, reason := range []string{"no response", "of class", "bound to another peer", "expired at", "no new ticket", "deadline exceeded"} {
		if !strings.Contains(logged.String(), reason) {
			t.Errorf("the log does not contain %q", reason)
		}
	}
	if err := Renew(t.Context(), new(fakeNode), nil, 0); err == nil {
		t.Error("renewed without issue")
	}
}

// Two caching issuers respond alternately. A ticket that is returned again must not be removed while it is the latest.
func TestRenewWithAlternatingIssuers(t *testing.T) {
	t.Parallel()
	runRenew(t, 2*time.Hour, time.Hour, func(t *testing.T, o *fakeIssuer, s *fakeNode, v *validator) {
		other, err := o.Issue(holder, 100*time.Minute)
		if err != nil {
			t.Fatal(err)
		}
		both, turn := [2]tickets.Ticket{s.latest(), other}, 0
		var inTurns issueFunc = func(context.Context) (tickets.Ticket, error) {
			turn++
			return both[turn%2], nil
		}
		o.override.Store(&inTurns)
		time.Sleep(110 * time.Minute)
		if left, _ := s.remaining(v); left != 10*time.Minute {
			t.Errorf("after %d responses the ticket is valid for %v, want 10m", turn, left)
		}
	})
}

func TestPrivateKeyInKeyFileIsLogged(t *testing.T) {
	t.Parallel()
	private := newKeyFor(t, "EdDSA")
	public, _ := private.Public()
	for _, k := range []Key{private, public} {
		text, _ := k.JWK()
		path := keyFileWith(t, "keys", string(text))
		newValidator(t, KeyFile(path))
		logged.Lock()
		warned := strings.Contains(logged.String(), path)
		logged.Unlock()
		if warned != k.IsPrivate() {
			t.Errorf("private = %v, but warned = %v", k.IsPrivate(), warned)
		}
	}
}
