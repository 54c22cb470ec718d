package arch

import (
	"strings"
	"testing"
)

// releasedPages lists the former pages under docs that the alert rules, messages and help texts of v0.9 name, with the
// headings that the alert rules name.
var releasedPages = map[string][]string{
	"attestation.md": nil,
	"collections.md": {"Limit the size"},
	"disk.md":        {"A full disk", "Damage"},
	"divergence.md":  {"Read the report"},
	"durability.md":  {"The disk fails", "What it costs"},
	"functions.md":   {"Guarantees", "Load balancing"},
	"groups-operation.md": {
		"A group fails on one node", "A member cannot get the state", "A slow state machine",
		"Bootstrap", "Quorum loss", "Settings", "Two installations meet",
	},
	"groups-time.md":   {"When the time and a clock differ"},
	"howto/backup.md":  nil,
	"howto/operate.md": {"Replace a host"},
	"jobs.md":          {"Dead letters", "Monitor a queue"},
	"log.md":           {"Monitor the lag", "Retention", "Workers"},
	"monitoring.md":    {"Alerts", "Logs"},
	"network.md":       {"When nodes do not find each other"},
	"proxy.md":         nil,
	"streams.md":       {"When a consumer lags"},
	"tickets.md":       {"When a ticket is rejected"},
	"types.md":         {"New fields in commands"},
	"upgrading.md":     nil,
	"zones.md":         {"When the quorum depends on one zone"},
}

// TestMovedPagesAreListed checks that each released page and heading has a link. TestLinksResolve checks the targets.
func TestMovedPagesAreListed(t *testing.T) {
	t.Parallel()
	table := readFile(t, "docs/moved.md")
	for name, headings := range releasedPages {
		_, row, _ := strings.Cut(table, "\n| `"+name+"` |")
		row, _, _ = strings.Cut(row, "\n")
		if !link.MatchString(row) {
			t.Errorf("docs/moved.md has no link for %s", name)
		}
		for _, h := range headings {
			if !strings.Contains(row, "["+h+"](") {
				t.Errorf("docs/moved.md has no link for the section %q of %s", h, name)
			}
		}
	}
}
