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
type shelf struct {
	given bool // whether the node's key was supplied to it
	mu    sync.Mutex
	all   []tickets.Ticket
}

// tickets returns the node's current tickets.
func (s *shelf) now() []tickets.Ticket {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.all)
}

func (s *shelf) ID() id.PeerID      { return subject.Peer }
func (s *shelf) NetworkID() id.ID   { return subject.Network }
func (s *shelf) EphemeralKey() bool { return !s.given }
func (s *shelf) Discovery() *shelf  { return s }

func (s *shelf) AddTicket(t tickets.Ticket) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.all = append(s.all, t)
	return nil
}

func (s *shelf) RemoveTicket(ticket id.ID) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.all[0].ID() != ticket {
		return errors.New("not the oldest ticket")
	}
	s.all = s.all[1:]
	return nil
}

// flakyAttester fails while unavailable is nonzero.
type moody struct{ unavailable, calls atomic.Int32 }

func (m *moody) Attest(ctx context.Context, report [64]byte) (attest.Evidence, error) {
	m.calls.Add(1)
	if m.unavailable.Load() != 0 {
		return attest.Evidence{}, fmt.Errorf("no quote: %w", attest.ErrUnavailable)
	}
	return guest.Attest(ctx, report)
}

// The node always has a valid ticket, even during an outage of the attester.
//
// defects: 89
func TestKeep(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, m := new(shelf), new(moody)
		ctx, cancel := context.WithCancelCause(t.Context())
		over, done := errors.New("over"), make(chan error, 1)
		go func() { done <- attest.Keep(ctx, s, m, time.Hour) }()
		v := require(t, attest.Accept(guest.Profile()))
		for minute := range 300 {
			time.Sleep(time.Minute)
			synctest.Wait()
			// The outage lasts from minute 180 to minute 199.
			m.unavailable.Store(int32(minute / 100 % 2 * (minute % 100 / 80)))
			all := s.now()
			e, err := v.Validate(t.Context(), all[len(all)-1].Data, subject)
			if err != nil || time.Until(e.At) < 9*time.Minute || len(all) > 2 {
				t.Fatalf("after %d minutes: %d tickets, the latest for %v: %v", minute+1, len(all), time.Until(e.At), err)
			}
		}
		if n := m.calls.Load(); n < 11 || n > 60 {
			t.Errorf("%d calls", n)
		}
		cancel(over)
		if err := <-done; !errors.Is(err, over) {
			t.Errorf("Keep returned %v", err)
		}
	})
}

func TestKeepRefuses(t *testing.T) {
	t.Parallel()
	for reason, err := range map[string]error{
		"WithKeyFile":     attest.Keep(t.Context(), &shelf{given: true}, guest, time.Hour),
		"want at least 1": attest.Keep(t.Context(), new(shelf), guest, 0),
		"nil":             attest.Keep(t.Context(), new(shelf), nil, time.Hour),
	} {
		if err == nil || !strings.Contains(err.Error(), reason) {
			t.Errorf("got %v, want %q", err, reason)
		}
	}
}
