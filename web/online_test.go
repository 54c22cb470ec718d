package web

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// The online event follows the changes that a subscriber has missed during the outage.
func TestOnlineFollowsMissedChanges(t *testing.T) {
	withCluster(t, []*kind{mapKind}, func(c *cluster) {
		const missed = 20
		c.want(0, 200, "", "PUT maps/c?key=k", `"x"`)
		servers := []int{0, outsider}
		var readers []*eventReader
		for _, node := range servers {
			for _, path := range []string{"maps/c", "maps/c/prefix/k"} {
				r := subscribe(c.t, c.handlers[node], "of="+path, "")
				r.expect(`"kind":"reset"`, `"key":"k"`, `"kind":"ready"`)
				readers = append(readers, r)
			}
		}
		c.Partition(servers)
		for _, r := range readers {
			r.expect(`"kind":"offline"`)
		}
		for i := range missed {
			c.want(1, 200, "", fmt.Sprintf("PUT maps/c?timeout=1m&key=k%d", i), `"`+strings.Repeat("x", 2000)+`"`)
		}
		c.want(1, 200, "", "PUT maps/c?key=other", `"x"`)
		c.want(1, 200, "", "DELETE maps/c?key=other", "")
		c.want(1, 200, "", "DELETE maps/c?key=absent", "") // a write without a change
		c.Heal()
		for i, r := range readers {
			puts := 0
			for event := r.next(); !strings.Contains(event, `"kind":"online"`); event = r.next() {
				puts += strings.Count(event, `"key":"k`)
			}
			if puts != missed {
				c.t.Errorf("subscriber %d got %d changes before the online event, want %d", i, puts, missed)
			}
		}
	})
}

// Comments enclose the missed changes of a subscriber that has asked for heartbeats.
func TestCaughtUpComments(t *testing.T) {
	withCluster(t, []*kind{mapKind}, func(c *cluster) {
		c.want(0, 200, "", "PUT maps/c?key=first", "1")
		first := subscribe(c.t, c.handlers[0], "of=maps/c", "")
		first.readUntil(`"kind":"ready"`)
		first.stop()
		c.want(0, 200, "", "PUT maps/c?key=missed", "2")
		const change = `data: {"of":"maps/c","kind":"put","key":"missed","new":2}`
		for query, want := range map[string][]string{
			"of=maps/c":              {change},
			"of=maps/c&heartbeat=1s": {": catching up", change, ": caught up"},
		} {
			r := subscribe(c.t, c.handlers[outsider], query, first.id)
			var got []string
			for r.lines.Scan() && r.lines.Text() != ": still here" {
				if line := r.lines.Text(); strings.HasPrefix(line, ":") || strings.HasPrefix(line, "data:") {
					got = append(got, line)
				}
			}
			if !slices.Equal(got, want) {
				c.t.Errorf("%s: got %q, want %q", query, got, want)
			}
			r.stop()
		}
	})
}
