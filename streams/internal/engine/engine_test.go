package engine

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/net/link"
)

// A consumer retries with backoff, gives up after GiveUp, and starts over when something changes.
func TestRetryStateBacksOffAndGivesUp(t *testing.T) {
	t.Parallel()
	b := Backoff{Policy: backoff.Exponential(time.Second, 4*time.Second), GiveUp: 20 * time.Second}
	now := time.Unix(1000, 0)
	var a retryState
	tries := 0
	for start := now; !a.gaveUp; now = now.Add(100 * time.Millisecond) {
		if a.due(now) {
			tries++
			a.recordFailure(b, Refusal{Code: link.CodeStreamNotFound}, now)
		}
		if now.Sub(start) > time.Minute {
			t.Fatalf("did not give up after %d tries", tries)
		}
	}
	if tries < 5 || tries > 20 || a.due(now.Add(time.Hour)) {
		t.Errorf("gave up after %d tries, next attempt due: %v", tries, a.due(now.Add(time.Hour)))
	}
	a.retryNow()
	if !a.due(now) || a.last.Failures != 0 {
		t.Errorf("after a change: %+v", a)
	}
}

// The online state follows the open channels. A condition that panics is not met, and a closed set is never online.
func TestChannelSetTracksOnlineState(t *testing.T) {
	t.Parallel()
	wakeups := 0
	r := newChannelSet(func(peers []discovery.PeerInfo) bool {
		if len(peers) > 2 {
			panic("too many")
		}
		return len(peers) == 2
	}, func() { wakeups++ }, slog.New(slog.DiscardHandler))
	var channels []*Channel
	for n := range 3 {
		c := newChannel(id.ID{1}, id.PeerID{2}, id.PeerID{byte(n + 3)}, uint32(n), nil, discovery.PeerInfo{})
		channels = append(channels, c)
		r.add(c)
		r.refresh()
		if got := r.online.Load(); got != (n == 1) {
			t.Errorf("with %d peers online is %v", n+1, got)
		}
	}
	r.remove(channels[0])
	if wakeups != 4 || len(r.Peers()) != 2 {
		t.Errorf("%d wakeups, %d peers", wakeups, len(r.Peers()))
	}
	r.refresh()
	if r.WaitOnline(t.Context(), true) != nil {
		t.Error("not online with two peers")
	}
	cause := errors.New("closed")
	go r.close(cause)
	if err := r.WaitPeers(t.Context(), func(p []discovery.PeerInfo) bool { return len(p) == 9 }); err != cause {
		t.Errorf("WaitPeers returned %v", err)
	}
	r.markChanged()
	if r.online.Load() {
		t.Error("online after close")
	}
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(cause)
	if err := newChannelSet(r.condition, func() {}, r.log).WaitOnline(ctx, true); err != cause {
		t.Errorf("WaitOnline with a canceled context: %v", err)
	}
}

// A channel keeps the reason of its first close.
func TestChannelKeepsFirstCloseReason(t *testing.T) {
	t.Parallel()
	c := newChannel(id.ID{1}, id.PeerID{2}, id.PeerID{2}, 1, nil, discovery.PeerInfo{})
	if !c.IsOpen() || !c.Local {
		t.Errorf("a new channel: open %v, local %v", c.IsOpen(), c.Local)
	}
	c.close(link.CodeStreamTooSlow, "slow")
	c.close(link.CodeSuccess, "")
	if code, detail := c.Reason(); c.IsOpen() || code != link.CodeStreamTooSlow || detail != "slow" {
		t.Errorf("open %v, closed with %v %q", c.IsOpen(), code, detail)
	}
}

// copyItems copies items of any size, and does not use an oversized buffer.
func TestCopyItems(t *testing.T) {
	t.Parallel()
	for _, size := range []int{1, 100, 1 << 13, 1<<14 + 1, 1 << 20, 1<<21 + 1} {
		items := bytes.Repeat([]byte{7}, size)
		buf := copyItems(items, false)
		copied, pooled := buf.items, buf.pooled
		items[0] = 8
		if len(copied) != size || copied[0] != 7 || pooled != nil && len(*pooled) > 4*size {
			t.Errorf("%d bytes: %d copied, pooled %v", size, len(copied), pooled != nil)
		}
		buf.release()
	}
}
