package arch

import (
	"path/filepath"
	"strings"
	"testing"
)

// releasedPages lists the former pages under docs that the alert rules, messages, help texts and comments of v0.9 name,
// with the headings that the alert rules name. Each of them forwards to the current place of its topic.
var releasedPages = map[string][]string{
	"attestation.md": nil,
	"clients.md":     nil,
	"collections.md": {"Limit the size"},
	"dashboard.md":   nil,
	"disk.md":        {"A full disk", "Damage"},
	"divergence.md":  {"Read the report"},
	"durability.md":  {"The disk fails", "What it costs"},
	"ephemeral.md":   nil,
	"fault-tests.md": nil,
	"functions.md":   {"Guarantees", "Load balancing"},
	"groups-operation.md": {
		"A group fails on one node", "A member cannot get the state", "A slow state machine",
		"Bootstrap", "Quorum loss", "Settings", "Two installations meet",
	},
	"groups-time.md":               {"When the time and a clock differ"},
	"groups.md":                    nil,
	"howto/backup.md":              nil,
	"howto/browser.md":             nil,
	"howto/celery.md":              nil,
	"howto/deploy.md":              nil,
	"howto/operate.md":             {"Replace a host"},
	"howto/python.md":              nil,
	"howto/servers-and-workers.md": nil,
	"http-access.md":               nil,
	"http-api.md":                  nil,
	"http-jobs.md":                 nil,
	"idempotency.md":               nil,
	"jobs.md":                      {"Dead letters", "Monitor a queue"},
	"locks.md":                     nil,
	"log.md":                       {"Monitor the lag", "Retention", "Workers"},
	"monitoring.md":                {"Alerts", "Logs"},
	"network.md":                   {"When nodes do not find each other"},
	"old-releases.md":              nil,
	"performance.md":               nil,
	"proxy.md":                     nil,
	"readiness.md":                 nil,
	"reference.md":                 nil,
	"schedules.md":                 nil,
	"secret-rotation.md":           nil,
	"steps.md":                     nil,
	"streams.md":                   {"When a consumer lags"},
	"testing.md":                   nil,
	"tickets.md":                   {"When a ticket is rejected"},
	"tracing.md":                   nil,
	"types.md":                     {"New fields in commands"},
	"upgrading.md":                 nil,
	"zones.md":                     {"When the quorum depends on one zone"},
}

// TestReleasedPagesForward checks that each released page and heading has a link. TestLinksResolve checks the targets.
func TestReleasedPagesForward(t *testing.T) {
	t.Parallel()
	for name, headings := range releasedPages {
		page := readFile(t, "docs/"+name)
		if introduction, _, _ := strings.Cut(page, "\n## "); !link.MatchString(introduction) {
			t.Errorf("docs/%s does not link to its successor", name)
		}
		for _, h := range headings {
			if !strings.Contains(page, "\n## "+h+"\n\nSee [") {
				t.Errorf("docs/%s does not forward the section %q", name, h)
			}
		}
	}
}

// TestLinksAvoidForwardingPages checks that the documentation links directly to the current pages.
func TestLinksAvoidForwardingPages(t *testing.T) {
	t.Parallel()
	walk(t, ".md", func(path, page string) {
		for _, target := range links(path, page) {
			file, _, _ := strings.Cut(filepath.ToSlash(target), "#")
			if _, forwards := releasedPages[strings.TrimPrefix(file, root+"/docs/")]; forwards {
				t.Errorf("%s links to the forwarding page %s", path, file)
			}
		}
	})
}
