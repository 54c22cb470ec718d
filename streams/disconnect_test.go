package streams_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
)

// Under Disconnect, if the only consumer is too slow, it is disconnected and Send blocks until it returns. The status
// and the log report the reason. Send does not block if the producer is online without consumers, or if it drops items
// instead.
func TestSendAfterOnlyConsumerIsDisconnected(t *testing.T) {
	for _, c := range []struct {
		name  string
		opts  []streams.Option
		waits bool
	}{
		{"disconnect", []streams.Option{streams.OnLag(streams.Disconnect)}, true},
		{"online without consumers", []streams.Option{streams.OnLag(streams.Disconnect), streams.OnlineWhen(streams.AtLeast(0))}, false},
		{"drop oldest", []streams.Option{streams.OnLag(streams.DropOldest)}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				var log bytes.Buffer // the slog handler serializes writes
				net := testnet.Simulated(t, 0)
				net.Add(mosaik.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
				net.Add()
				net.DiscoverAll(t.Context())
				p := produce[int](t, net.Node(0), append(c.opts, streams.Named("slow"), streams.BufferSize(4))...)
				consume[int](t, net.Node(1), streams.Named("slow"))
				within(t, 3*time.Second, "a consumer", subscribed(p.When()))
				waits := false
				for i := range 100 {
					ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
					err := p.Send(ctx, i)
					cancel()
					waits = errors.Is(err, context.DeadlineExceeded)
					if waits {
						break
					}
					if err != nil {
						t.Fatal(err)
					}
					synctest.Wait()
				}
				s := p.Status()
				if waits != c.waits || s.Online == c.waits {
					t.Fatalf("Send waits: %v, want %v; %v", waits, c.waits, s)
				}
				if !c.waits {
					if s.Reason != "" {
						t.Errorf("reason while online: %q", s.Reason)
					}
					return
				}
				for _, part := range []string{"no consumer is connected", net.Node(1).ID().Short(), "too slow"} {
					if !strings.Contains(s.Reason, part) || !strings.Contains(s.String(), part) {
						t.Errorf("%q is not in the reason %q of\n%v", part, s.Reason, s)
					}
				}
				net.Node(0).Close() // stop writing to the log
				if n := strings.Count(log.String(), "level=WARN"); n != 1 || !strings.Contains(log.String(), "disconnected a slow consumer") {
					t.Errorf("logged:\n%s", &log)
				}
			})
		})
	}
}
