package alerts

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

const (
	rulesFile = "../../deploy/prometheus/mosaik.rules.yml"
	docs      = "../../docs/"
)

// rule is an alerting or recording rule.
type rule struct {
	Record      string `yaml:",omitempty"`
	Alert       string `yaml:",omitempty"`
	Expr        string
	For         string `yaml:",omitempty"`
	Labels      map[string]string
	Annotations map[string]string
}

type rules struct {
	Groups []struct {
		Name  string
		Rules []rule
	}
}

// readRules reads the rules. A key that Prometheus does not know fails the test.
func readRules(t *testing.T) rules {
	t.Helper()
	f, err := os.Open(rulesFile)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	dec := yaml.NewDecoder(f)
	dec.KnownFields(true)
	var r rules
	if err := dec.Decode(&r); err != nil {
		t.Fatalf("%s: %v", rulesFile, err)
	}
	return r
}

func (r rules) alerts() (out []rule) {
	for _, g := range r.Groups {
		for _, x := range g.Rules {
			if x.Alert != "" {
				out = append(out, x)
			}
		}
	}
	return out
}

// manualRef matches the end of a description: a page under docs, and one of its headings.
var manualRef = regexp.MustCompile(` Manual: (\S+\.md), (.+)$`)

// The table of alerts in the manual matches the rules, and each alert names an existing section.
func TestManualListsAlerts(t *testing.T) {
	t.Parallel()
	page := read(t, docs+"reference/monitoring.md")
	var want strings.Builder
	for _, a := range readRules(t).alerts() {
		_, means, ok := strings.Cut(a.Annotations["summary"], ": ")
		m := manualRef.FindStringSubmatch(a.Annotations["description"])
		if !ok || m == nil || a.Labels["severity"] != "critical" && a.Labels["severity"] != "warning" {
			t.Errorf("%s: want a severity, a summary with a colon, and a description that ends with a page of the manual", a.Alert)
			continue
		}
		file, heading := m[1], m[2]
		if !regexp.MustCompile(`(?m)^##+ ` + regexp.QuoteMeta(heading) + `$`).MatchString(read(t, docs+file)) {
			t.Errorf("%s: %s has no heading %q", a.Alert, file, heading)
		}
		anchor := strings.TrimPrefix("../"+file, "../reference/") + "#" + strings.ReplaceAll(strings.ToLower(heading), " ", "-")
		fmt.Fprintf(&want, "| [`%s`](%s) | %s, %s | %s |\n", a.Alert, anchor, a.Labels["severity"], cmp.Or(a.For, "0m"), means)
	}
	if !strings.Contains(page, want.String()) {
		t.Errorf("docs/reference/monitoring.md does not have these rows:\n%s", want.String())
	}
}

func read(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// The alerts fire on faults, and stay silent during restarts, in idle networks and while a member joins.
func TestRulesOverTime(t *testing.T) {
	t.Parallel()
	promtool := tier.Tool(t, "promtool")
	for _, args := range [][]string{
		{"check", "rules", "--lint=all", "--lint-fatal", rulesFile},
		{"test", "rules", "../../deploy/prometheus/mosaik.rules.test.yml"},
	} {
		if out, err := exec.CommandContext(t.Context(), promtool, args...).CombinedOutput(); err != nil {
			t.Errorf("promtool %s: %v\n%s", strings.Join(args, " "), err, out)
		}
	}
}
