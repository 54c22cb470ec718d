package arch

import (
	"regexp"
	"strings"
	"testing"
)

// TestMetricsAreDocumented checks that the monitoring page lists exactly the metrics that the code defines.
func TestMetricsAreDocumented(t *testing.T) {
	t.Parallel()
	const page = "docs/reference/monitoring.md"
	for _, c := range []struct {
		prefix   string
		sources  []string
		minCount int
	}{
		{"mosaik_node_", []string{"internal/node/metrics.go"}, 2},
		{"mosaik_network_", []string{"internal/net/transport/p2p/metrics.go"}, 5},
		{"mosaik_discovery_", []string{"discovery/metrics.go"}, 5},
		{"mosaik_streams_", []string{"streams/internal/engine/metrics.go"}, 5},
		{"mosaik_functions_", []string{"functions/internal/engine/metrics.go"}, 5},
		{"mosaik_collections_", []string{"collections/internal/client/overload.go", "collections/internal/member/metrics.go", "collections/internal/member/logstatus.go", "collections/internal/engine/stepchange.go"}, 5},
		{"mosaik_http_", []string{"web/metrics.go"}, 5},
		{"mosaik_groups_", []string{"groups/internal/host/metrics.go"}, 5},
		{"mosaik_logstore_", []string{"groups/logstore/pebble/metrics.go"}, 5},
	} {
		defined, documented := make(map[string]bool), make(map[string]bool)
		for _, source := range c.sources {
			for _, m := range nameAndHelp.FindAllStringSubmatch(readFile(t, source), -1) {
				defined[strings.TrimPrefix(m[1], c.prefix)] = true
			}
		}
		if len(defined) < c.minCount {
			t.Errorf("only %d metrics were found in %v", len(defined), c.sources)
		}
		for line := range strings.Lines(readFile(t, page)) {
			if !strings.HasPrefix(line, "| `"+c.prefix) {
				continue
			}
			for _, m := range metricName.FindAllStringSubmatch(strings.Split(line, "|")[1], -1) {
				name := strings.TrimPrefix(strings.TrimPrefix(m[1], c.prefix), "_")
				documented[name] = true
				if !defined[name] {
					t.Errorf("%s lists %s%s, which does not exist", page, c.prefix, name)
				}
			}
		}
		for name := range defined {
			if !documented[name] {
				t.Errorf("%s does not list %s%s", page, c.prefix, name)
			}
		}
	}
}

var (
	nameAndHelp = regexp.MustCompile(`"([a-z_]+)",\s+(?:Help: )?"[A-Z1][^"]*\."`)
	metricName  = regexp.MustCompile("`((?:mosaik)?_[a-z_]+)")
)
