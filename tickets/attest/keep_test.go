package attest_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/tickets"
	"github.com/mosaik-go/mosaik/tickets/attest"
)

// fakeNode is a node that only stores tickets.
type fakeNode struct {
	suppliedKey bool // whether the node's key was supplied to it
	mu          sync.Mutex
	all         []tickets.Ticket
}

// tickets returns the node's current tickets.
func (n *fakeNode) tickets() []tickets.Ticket {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.all)
}

func (n *fakeNode) ID() id.PeerID        { return subject.Peer }
func (n *fakeNode) NetworkID() id.ID     { return subject.Network }
func (n *fakeNode) EphemeralKey() bool   { return !n.suppliedKey }
func (n *fakeNode) Discovery() *fakeNode { return n }

func (n *fakeNode) AddTicket(t tickets.Ticket) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.all = append(n.all, t)
	return nil
}

func (n *fakeNode) RemoveTicket(ticket id.ID) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.all[0].ID() != ticket {
		return errors.New("not the oldest ticket")
	}
	n.all = n.all[1:]
	return nil
}

// flakyAttester fails while unavailable is nonzero.
type flakyAttester struct{ unavailable, calls atomic.Int32 }

func (a *flakyAttester) Attest(ctx context.Context, report [64]byte) (attest.Evidence, error) {
	a.calls.Add(1)
	if a.unavailable.Load() != 0 {
		return attest.Evidence{}, fmt.Errorf("no quote: %w", attest.ErrUnavailable)
	}
	return guest.Attest(ctx, report)
}

// The node always has a valid ticket, even during an outage of the attester.
//
// defects: 89
func TestKeepSurvivesAttesterOutage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, m := new(fakeNode), new(flakyAttester)
		ctx, cancel := context.WithCancelCause(t.Context())
		errStop, done := errors.New("over"), make(chan error, 1)
		go func() { done <- attest.Keep(ctx, s, m, time.Hour) }()
		v := newValidator(t, attest.Accept(guest.Profile()))
		for minute := range 300 {
			time.Sleep(time.Minute)
			synctest.Wait()
			// The outage lasts from minute 180 to minute 199.
			m.unavailable.Store(int32(minute / 100 % 2 * (minute % 100 / 80)))
			all := s.tickets()
			e, err := v.Validate(t.Context(), all[len(all)-1].Data, subject)
			if err != nil || time.Until(e.At) < 9*time.Minute || len(all) > 2 {
				t.Fatalf("after %d minutes: %d tickets, the latest for %v: %v", minute+1, len(all), time.Until(e.At), err)
			}
		}
		if n := m.calls.Load(); n < 11 || n > 60 {
			t.Errorf("%d calls", n)
		}
		cancel(errStop)
		if err := <-done; !errors.Is(err, errStop) {
			t.Errorf("Keep returned %v", err)
		}
	})
}

func TestKeepRejectsInvalidArguments(t *testing.T) {
	t.Parallel()
	for reason, err := range map[string]error{
		"WithKeyFile":     attest.Keep(t.Context(), &fakeNode{suppliedKey: true}, guest, time.Hour),
		"want at least 1": attest.Keep(t.Context(), new(fakeNode), guest, 0),
		"nil":             attest.Keep(t.Context(), new(fakeNode), nil, time.Hour),
	} {
		if err == nil || !strings.Contains(err.Error(), reason) {
			t.Errorf("got %v, want %q", err, reason)
		}
	}
}
