package monitor

import (
	"cmp"
	"slices"

	"github.com/mosaik-go/mosaik/internal/policy/diagnose"
	"github.com/mosaik-go/mosaik/status"
)

// logFindings returns a finding for each log that is almost full, or has a consumer that is about to lose items or to fill the
// log, has lost items, or is a worker group with a note. Each describes the consumer that is most affected.
func (v *view) logFindings() (out []finding) {
	for i := range v.Groups {
		g := &v.Groups[i]
		if g.Collection.Log == nil || !g.Online {
			continue
		}
		if warning := g.Collection.Log.Warning(); warning != "" {
			f := v.groupFinding(g, "log-near-limit", diagnose.Warn)
			f.Text, f.plural = f.subject+" is full or almost full", "logs are full or almost full"
			f.node, f.resolveDelay = g.Leader, shortGrace
			v.setCause(&f, status.CodeLogNearLimit, warning)
			out = append(out, f)
		}
		consumers := g.Collection.Log.Consumers
		if len(consumers) == 0 {
			continue
		}
		if at := slices.IndexFunc(consumers, func(c status.LogConsumer) bool {
			return c.Lost == 0 && c.RetentionUsed >= status.RetentionWarning
		}); at >= 0 {
			f := v.groupFinding(g, "log-consumer-behind", diagnose.Warn)
			f.Text, f.plural = f.subject+" has a consumer that is about to lose items", "logs have consumers that are about to lose items"
			if consumers[at].Protected {
				f.Text, f.plural = f.subject+" is full or almost full of unread items", "logs are full or almost full of unread items"
			}
			f.node, f.resolveDelay = g.Leader, shortGrace
			v.setCollectionCause(&f, status.CodeLogConsumerBehind, consumers[at].Warning(), g.Collection, &consumers[at])
			out = append(out, f)
		}
		if at := slices.IndexFunc(consumers, func(c status.LogConsumer) bool { return c.Note != "" }); at >= 0 {
			f := v.groupFinding(g, "log-workers-limited", diagnose.Warn)
			f.Text, f.plural = f.subject+" has a worker group that needs attention", "logs have worker groups that need attention"
			f.node, f.resolveDelay = g.Leader, shortGrace
			v.setCollectionCause(&f, status.CodeLogWorkersLimited, consumers[at].Note, g.Collection, &consumers[at])
			out = append(out, f)
		}
		if worst := slices.MaxFunc(consumers, func(a, b status.LogConsumer) int { return cmp.Compare(a.Lost, b.Lost) }); worst.Lost > 0 {
			f := v.groupFinding(g, "log-items-lost", diagnose.Error)
			f.Text, f.plural = f.subject+" has a consumer that has lost items", "logs have consumers that have lost items"
			f.node = g.Leader
			v.setCollectionCause(&f, status.CodeLogItemsLost, worst.Warning(), g.Collection, &worst)
			out = append(out, f)
		}
	}
	return out
}
