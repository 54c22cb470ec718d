package monitor

import (
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/status"
)

// A consumer that falls behind causes a warning before it loses items, and a problem afterwards.
func TestLogConsumerFallsBehind(t *testing.T) {
	t.Parallel()
	fx := newFixture("db1")
	report := func(c status.LogConsumer) {
		c.Kind, c.Name = "cursor", "audit"
		log := &status.LogSummary{Consumers: []status.LogConsumer{c, {Kind: "workers", Name: "billing", RetentionUsed: 0.1}}}
		fx.node("db1").Groups[0].Collection = status.Collection{Kind: "log", Name: "orders", Log: log}
		for range 4 {
			fx.after(5 * time.Second)
		}
	}
	report(status.LogConsumer{RetentionUsed: 0.7})
	expect(t, "problems", fx.problems())
	report(status.LogConsumer{RetentionUsed: 0.8})
	expect(t, "problems", fx.problems(),
		`warn: orders has a consumer that is about to lose items; cursor "audit" is about to lose items: its backlog takes 80 % of the log's retention`)
	report(status.LogConsumer{RetentionUsed: 1, Lost: 12})
	expect(t, "problems", fx.problems(),
		`error: orders has a consumer that has lost items; retention has removed items that cursor "audit" had not processed (12 lost)`)
	report(status.LogConsumer{Note: "all keys wait"})
	expect(t, "problems", fx.problems(), "warn: orders has a worker group that needs attention; all keys wait")
	report(status.LogConsumer{})
	expect(t, "problems", fx.problems())

	fx.node("db1").Groups[0].Collection.Log = &status.LogSummary{Bytes: 800 << 20, MaxBytes: 1 << 30}
	for range 4 {
		fx.after(5 * time.Second)
	}
	expect(t, "problems", fx.problems(), "warn: orders is full or almost full; the log has no size limit that removes items, "+
		"and has 78 % of the 1024 MiB at which it rejects appends; set KeepBytes or trim it")
}
