package stored

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math"
	"sync"
	"testing"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// No release has written format 10 yet, so this test writes it. One store has the format in its log, and another in its only snapshot.
func TestFormat10Reopens(t *testing.T) {
	tier.Need(t, tier.CI, "it creates 65,536 sources")
	withCluster(t, "v0.15", func(c *cluster) {
		const limit, writers = 65_536, 512
		n := c.start()
		open := func(name string, more ...collections.Option) *collections.Log[string] {
			l := must(collections.NewLog[string](n.Network, name, append(more, collections.ExpectMembers(1), collections.KeepBytes(1<<30))...))
			check(l.Strong(n.ctx))
			return l
		}
		write := func(l *collections.Log[string], source int) error {
			return errorOf(l.Append(collections.WithSequence(n.ctx, fmt.Sprint(source), 1), "item"))
		}
		l := open("sources")
		group := n.Status().Groups[0].ID
		var all sync.WaitGroup
		for first := range writers {
			all.Go(func() {
				for source := first; source < limit; source += writers {
					if err := write(l, source); err != nil {
						c.t.Error(err)
					}
				}
			})
		}
		all.Wait()
		var backup bytes.Buffer
		must(l.Backup(n.ctx, &backup))
		from := groups.BackupFrom(func(context.Context) (io.ReadCloser, error) {
			return io.NopCloser(bytes.NewReader(backup.Bytes())), nil
		})
		open("sources in a snapshot", collections.WithGroup(groups.StartFrom(from)))

		c.stop()
		equal("the log has the mark that excludes v0.15", c.logContains(group, "collection_format_10"), true)
		n = c.start()
		for _, name := range []string{"sources", "sources in a snapshot"} {
			l := open(name)
			check(write(l, limit-1)) // a duplicate
			equal("the sources of "+name, l.Status().Sources, limit)
			equal("the items of "+name, l.Len(), limit)
			failsWith("a further source", write(l, limit), collections.ErrNotApplied)
		}
	})
}

// logContains reports whether an entry of a group's log on the stopped first node contains text.
func (c *cluster) logContains(group id.ID, text string) bool {
	store := c.openStore(0)
	defer store.Close()
	log := must(store.Open(group, func(uint64, error) {}))
	defer log.Close()
	for _, e := range must(log.Entries(must(log.FirstIndex()), must(log.LastIndex())+1, math.MaxUint64)) {
		if bytes.Contains(e.Data, []byte(text)) {
			return true
		}
	}
	return false
}
