package arch

import (
	"regexp"
	"strings"
	"testing"
)

// The page of metrics has all of them, by their names.
func TestMetricsAreDocumented(t *testing.T) {
	t.Parallel()
	const page = "docs/monitoring.md"
	for _, c := range []struct {
		prefix  string
		sources []string
		least   int
	}{
		{"mosaik_node_", []string{"internal/node/metrics.go"}, 2},
		{"mosaik_network_", []string{"internal/transport/p2p/metrics.go"}, 5},
		{"mosaik_discovery_", []string{"discovery/metrics.go"}, 5},
		{"mosaik_streams_", []string{"streams/internal/engine/metrics.go"}, 5},
		{"mosaik_functions_", []string{"functions/internal/engine/metrics.go"}, 5},
		{"mosaik_collections_", []string{"collections/metrics.go"}, 5},
		{"mosaik_groups_", []string{"groups/internal/host/metrics.go"}, 5},
		{"mosaik_logstore_", []string{"groups/logstore/pebble/metrics.go"}, 5},
	} {
		made, told := make(map[string]bool), make(map[string]bool)
		for _, source := range c.sources {
			for _, m := range nameAndHelp.FindAllStringSubmatch(readPage(t, source), -1) {
				made[strings.TrimPrefix(m[1], c.prefix)] = true
			}
		}
		if len(made) < c.least {
			t.Errorf("only %d metrics were found in %v", len(made), c.sources)
		}
		for line := range strings.Lines(readPage(t, page)) {
			if !strings.HasPrefix(line, "| `"+c.prefix) {
				continue
			}
			for _, m := range metricName.FindAllStringSubmatch(strings.Split(line, "|")[1], -1) {
				name := strings.TrimPrefix(strings.TrimPrefix(m[1], c.prefix), "_")
				if told[name] = true; !made[name] {
					t.Errorf("%s has %s%s, which does not exist", page, c.prefix, name)
				}
			}
		}
		for name := range made {
			if !told[name] {
				t.Errorf("%s does not have %s%s", page, c.prefix, name)
			}
		}
	}
}

var (
	nameAndHelp = regexp.MustCompile(`"([a-z_]+)",\s+(?:Help: )?"[A-Z1][^"]*\."`)
	metricName  = regexp.MustCompile("`((?:mosaik)?_[a-z_]+)")
)
