package leasing

import (
	"context"
	"time"
)

// Lease is the lease of a lock or an ephemeral entry. The type Lease of package collections documents the methods.
type Lease interface {
	Token() uint64
	Done() <-chan struct{}
	Release(context.Context) error
	Detach(ctx context.Context, lease time.Duration) (token string, err error)
	// Remaining returns how much longer the lease is guaranteed. It returns zero once the channel of Done is closed.
	Remaining() time.Duration
}

// Result is the result of an attempt to renew a lease.
type Result uint8

// The results.
const (
	notDue  Result = iota // no attempt was made
	Renewed               // the lease lasts longer
	Failed                // a later attempt may still succeed
	Ended                 // the lease needs no further renewal
)

// Holder gives [Keep] access to a lease.
type Holder struct {
	// Remaining returns how long the lease is guaranteed. The channel may be nil, and is otherwise closed if that time decreases.
	Remaining func() (time.Duration, <-chan struct{})
	// Sleep waits for d or until wake is ready. It returns false if the renewals must stop.
	Sleep func(ctx context.Context, d time.Duration, wake <-chan struct{}) bool
	// Renew tries to renew the lease.
	Renew func(context.Context) Result
}

// Keep renews a lease according to a schedule, until the holder's Sleep returns false or its Renew returns Ended.
func Keep(ctx context.Context, s Schedule, h Holder) {
	for last := notDue; last != Ended; {
		left, shortened := h.Remaining()
		awake := h.Sleep(ctx, s.delay(left, last), shortened)
		if !awake {
			return
		}
		left, _ = h.Remaining()
		last = notDue
		if s.isDue(left) {
			last = h.Renew(ctx)
		}
	}
}

// Overlapping returns a Holder.Renew that starts another attempt after each third of ttl while any attempt is in flight. Sequential
// attempts lose the lease if each takes half of ttl, whereas these may take 60% of it. renew must be safe for concurrent use, and
// must return within ttl, which limits the attempts in flight. If an attempt fails while another is in flight, the next one starts
// after a tenth of ttl. No further attempt starts once the context is done.
func Overlapping(ttl time.Duration, renew func(context.Context) Result) func(context.Context) Result {
	return func(ctx context.Context) (last Result) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		results := make(chan Result)
		attempt := func() { results <- renew(ctx) }
		ticker := time.NewTicker(ttl / 3)
		defer ticker.Stop()
		go attempt()
		for inFlight := 1; inFlight > 0; {
			select {
			case <-ticker.C:
				if ctx.Err() == nil {
					ticker.Reset(ttl / 3)
					inFlight++
					go attempt()
				}
			case result := <-results:
				inFlight--
				if last != Ended {
					last = result
				}
				switch last {
				case Ended:
					cancel()
				case Failed:
					ticker.Reset(ttl / 10)
				}
			}
		}
		return last
	}
}

const (
	// minInterval is the minimum time between two renewals for a lock or a job.
	minInterval = 10 * time.Millisecond
	// maxCursorRetryDelay limits the time between two attempts for a cursor.
	maxCursorRetryDelay = 50 * time.Millisecond
)

// Schedule determines when a lease is renewed.
type Schedule struct {
	subject subject
	ttl     time.Duration
	// next is when the next renewal for a lock is due.
	next time.Time
}

type subject uint8

const (
	lock subject = iota
	job
	cursor
)

// LockSchedule renews soon after the grant, and then a third of the lease after the previous renewal was sent. It retries
// after a third of the remaining time, and also calls Renew once the lease has expired.
// It checks the clock ten times per ttl, because timers stop while the host is suspended.
func LockSchedule(ttl time.Duration) Schedule {
	return Schedule{lock, ttl, time.Now().Add(min(ttl/3, firstRenewalDelay))}
}

// JobSchedule renews after each quarter of ttl, and when the lease is shortened. It retries after a third of the remaining time.
func JobSchedule(ttl time.Duration) Schedule { return Schedule{subject: job, ttl: ttl} }

// CursorSchedule renews whenever nothing else has done so for about a third of ttl.
func CursorSchedule(ttl time.Duration) Schedule { return Schedule{subject: cursor, ttl: ttl} }

// delay returns the time until the next call of isDue. left is the remaining time of the lease.
func (s *Schedule) delay(left time.Duration, last Result) time.Duration {
	switch {
	case s.subject == lock:
		switch last {
		case Renewed:
			s.next = time.Now().Add(max(s.untilUsed(left, Deadline(0, s.ttl)/3), minInterval))
		case Failed:
			s.next = time.Now().Add(max(left/3, minInterval))
		}
		return min(time.Until(s.next), left, s.ttl/10)
	case s.subject == job && last == Failed:
		return max(min(left/3, s.ttl/4), minInterval)
	case s.subject == job:
		return max(min(s.untilUsed(left, s.ttl/4), s.ttl/4), minInterval)
	case last == Failed:
		return min(s.ttl/10, maxCursorRetryDelay)
	default:
		return s.untilUsed(left, s.ttl/3)
	}
}

// isDue reports whether the lease must be renewed now.
func (s *Schedule) isDue(left time.Duration) bool {
	switch s.subject {
	case lock:
		return left <= 0 || !time.Now().Before(s.next)
	case cursor:
		return s.untilUsed(left, s.ttl/3) <= 0
	default:
		return true
	}
}

// untilUsed returns the time until the given part of a full lease has passed.
func (s *Schedule) untilUsed(left, part time.Duration) time.Duration {
	return left - (Deadline(0, s.ttl) - part)
}
