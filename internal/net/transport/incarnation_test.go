package transport_test

import (
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// fakeStore is an IncarnationStore whose reads can fail.
type fakeStore struct {
	last transport.Incarnation
	err  error
}

func (s *fakeStore) Load() (transport.Incarnation, error) {
	if s.err != nil {
		return 0, s.err
	}
	return s.last, nil
}

func (s *fakeStore) Save(i transport.Incarnation) error {
	s.last = i
	return nil
}

func TestIncarnationCounter(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		now := transport.Incarnation(time.Now().UnixMilli())
		newCounter := func(m transport.IncarnationStore, clock time.Time) *transport.IncarnationCounter {
			return transport.NewIncarnationCounter(&transport.Config{IncarnationStore: m, Clock: func() time.Time { return clock }}, slog.New(slog.DiscardHandler))
		}
		for _, c := range []struct {
			last  transport.Incarnation
			clock time.Time
			want  transport.Incarnation
		}{
			{0, time.Now(), now}, {now, time.Now(), now + 1}, {now + 5000, time.Now(), now + 5001}, {7, time.UnixMilli(-3), 8}, {0, time.UnixMilli(0), 1},
		} {
			m := &fakeStore{last: c.last}
			if got := newCounter(m, c.clock).Incarnation(); got != c.want || m.last != got {
				t.Errorf("after %d at %v: %d, saved %d, want %d", c.last, c.clock, got, m.last, c.want)
			}
		}
		unreadable := &fakeStore{last: now + 5000, err: errors.New("broken disk")}
		if got := newCounter(unreadable, time.Now()).Incarnation(); got != now || unreadable.last != now+5000 {
			t.Errorf("with an unreadable store: %d, saved %d", got, unreadable.last)
		}

		m := new(fakeStore)
		l := newCounter(m, time.Now())
		time.Sleep(time.Minute)
		for _, c := range []struct {
			name          string
			known         transport.Incarnation
			quiet         time.Duration
			raised, rival bool
			after         transport.Incarnation
		}{
			{"a lower incarnation", now - 1, 0, false, false, now},
			{"the current incarnation", now, 0, false, false, now},
			{"a live duplicate", now + 10, 59 * time.Second, false, true, now},
			{"an earlier run", now + 10, time.Minute, true, false, now + 11},
			{"the same report again", now + 10, time.Minute, false, false, now + 11},
			{"another earlier run", now + 100, time.Hour, true, false, now + 101},
			{"above the maximum", 1 << 62, time.Hour, false, true, now + 101},
		} {
			raised, duplicate := l.Exceed(c.known, c.quiet)
			if raised != c.raised || duplicate != c.rival || l.Incarnation() != c.after || m.last != c.after {
				t.Errorf("%s: raised %v, duplicate %v, now %d, saved %d", c.name, raised, duplicate, l.Incarnation(), m.last)
			}
		}
		for range 100 { // false reports are rate limited
			l.Exceed(l.Incarnation()+1, time.Hour)
		}
		if got := l.Incarnation(); got > now+150 {
			t.Errorf("raised by %d after 100 false reports", got-now)
		}
	})
}
