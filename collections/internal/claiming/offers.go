package claiming

import (
	"context"
	"math"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/groups"
)

// Offers notifies the clients that wait at a member of ready jobs, in FIFO order. It offers each job to one client only,
// so that idle clients do not all send a command for it. It is safe for concurrent use.
type Offers struct {
	// head holds a value while a client is first in the queue. Only that client watches the replica.
	head chan struct{}

	mu sync.Mutex // guards the following fields
	// open is the number of offered jobs whose claims have not arrived. They are offered again at expiry.
	open   int
	expiry time.Time
	// wake interrupts the wait of the first client. It may be nil.
	wake context.CancelFunc
}

// offerTimeout is how long an offered job is withheld from other clients.
const offerTimeout = 100 * time.Millisecond

// NewOffers returns an Offers without waiting clients.
func NewOffers() *Offers { return &Offers{head: make(chan struct{}, 1)} }

// Settle records that n claims have been applied.
func (o *Offers) Settle(n int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.open > 0 && o.wake != nil {
		o.wake()
	}
	o.open = max(o.open-n, 0)
}

// Offer offers up to want of the ready jobs and returns their number. If it offers none, retry is the time after which it
// may do so, or zero, and a call of Settle calls wake.
func (o *Offers) Offer(ready, want int, wake context.CancelFunc) (n int, retry time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	now := time.Now()
	if !now.Before(o.expiry) {
		o.open = 0
	}
	n = min(ready-o.open, want)
	if n > 0 {
		o.open, o.expiry = o.open+n, now.Add(offerTimeout)
		return n, 0
	}
	if wake != nil {
		o.wake = wake
	}
	if ready > 0 {
		retry = o.expiry.Sub(now)
	}
	return 0, retry
}

// Await waits until the caller is first in the queue and jobs are offered to it, and returns their number. poll returns the number
// of ready jobs, the time until that may change without a command or zero, and a watch that was taken before it has counted them.
func (o *Offers) Await(ctx context.Context, want int, poll func() (ready int, next time.Duration, committed groups.Watch, err error)) (int, error) {
	select {
	case o.head <- struct{}{}:
		defer func() { <-o.head }()
	case <-ctx.Done():
		return 0, context.Cause(ctx)
	}
	for {
		ready, next, committed, err := poll()
		if err != nil {
			return 0, err
		}
		wait, wake := context.WithCancel(ctx)
		n, retry := o.Offer(ready, want, wake)
		if n > 0 {
			wake()
			return n, nil
		}
		if next == 0 || retry != 0 && retry < next {
			next = retry
		}
		if next == 0 {
			next = math.MaxInt64
		}
		timer := time.AfterFunc(next, wake)
		_, err = committed.Changed(wait)
		woken := wait.Err() != nil
		timer.Stop()
		wake()
		if err != nil && !woken {
			return 0, err
		}
	}
}
