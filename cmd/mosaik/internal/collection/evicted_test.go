package collection

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// With --evict, a put whose entry a full queue evicts immediately succeeds with a warning.
func TestPutToFullQueue(t *testing.T) {
	tier.Need(t, tier.CI, "it starts nodes in real time")
	t.Parallel()
	net := testnet.Loopback(t, 1)
	quick := collections.WithGroup(groups.WithConsensus(groups.Consensus{BootstrapDelay: 100 * time.Millisecond}))
	q, err := collections.NewPriorityQueue[int, string, string](net.Node(0), "q", collections.Bounded(1), quick)
	if err == nil {
		_, err = q.Push(t.Context(), 5, "a", "")
	}
	if err != nil {
		t.Fatal(err)
	}
	for priority, warns := range map[string]bool{"1": true, "9": false} {
		var log strings.Builder
		c := Config{Network: net.Name(), Name: "q", Wait: time.Minute, Log: &log, Options: []mosaik.Option{
			mosaik.WithPeers(net.Node(0).Addr().String()), mosaik.WithoutRegistry(), mosaik.WithLogger(slog.New(slog.DiscardHandler)),
		}}
		if err := queueKind.Put(clientopt.WithEviction(t.Context(), true), c, []string{priority, "key" + priority, "x"}, 0); err != nil || strings.Contains(log.String(), "queue is full") != warns {
			t.Errorf("priority %s: %v, %q", priority, err, &log)
		}
	}
}
