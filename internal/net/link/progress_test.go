package link_test

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/internal/net/link"
)

// A transfer may take many timeouts, unless it only trickles.
func TestTimeoutsMeasureProgress(t *testing.T) {
	for timeout, wantOK := range map[time.Duration]bool{time.Second: true, 50 * time.Millisecond: false} {
		synctest.Test(t, func(t *testing.T) {
			p, peer := newPipe(t)
			go io.Copy(io.Discard, slowReader{peer})
			ctx, watchdog := link.WithWatchdog(t.Context(), timeout)
			defer watchdog.Stop()
			_, err := link.WriteAll(watchdog.Watch(p), body(largeFrame), timeout)
			time.Sleep(100 * time.Millisecond)
			if (err == nil) != wantOK || (ctx.Err() == nil) != wantOK {
				t.Errorf("timeout %v: WriteAll returned %v and the context has %v", timeout, err, ctx.Err())
			}
		})
	}
}
