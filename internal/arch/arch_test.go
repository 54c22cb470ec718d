package arch

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

func TestMain(m *testing.M) {
	tier.RelaxGC()
	goleak.VerifyTestMain(m)
}

// TestImportGraph checks every package of the module against the import rules.
func TestImportGraph(t *testing.T) {
	t.Parallel()
	packages := listPackages(t)
	if len(packages) < 5 {
		t.Fatalf("go list found only %d packages", len(packages))
	}
	for _, p := range packages {
		for _, violations := range Check(p) {
			t.Error(violations)
		}
	}
}

// If a package has internal tests, Go compiles all packages again that import it and that its external tests need.
func TestRecompilation(t *testing.T) {
	tier.Need(t, tier.CI, "it loads all dependencies of all tests")
	t.Parallel()
	allowed := map[string][]string{
		// Examples must be in the directory of the package that they document.
		"collections": {"jobs"},
		"discovery":   {".", "internal/node"},
		"groups":      {"groups/machinetest"},
		"tickets/jwt": {".", "streams"},
		// These tests need the private state of real handles and hosts.
		"collections/internal/member": {"collections", "collections/internal/traced"},
		"internal/net/transport/nat":  {"internal/net/transport/p2p"},
	}
	const format = "{{if .ForTest}}{{.ForTest}} {{.ImportPath}}{{end}}"
	out, err := exec.CommandContext(t.Context(), "go", "list", "-test", "-deps", "-f", format, Module+"/...").Output()
	if err != nil || len(out) == 0 {
		t.Fatalf("go list found no tests: %v", err)
	}
	for line := range strings.Lines(string(out)) {
		paths := strings.Fields(line)
		tested, _ := inModule(paths[0])
		compiled, _ := inModule(strings.TrimSuffix(paths[1], "_test"))
		if compiled != tested && !slices.Contains(allowed[tested], compiled) {
			t.Errorf("the tests of %s compile %s again; move the tests that import higher layers", tested, compiled)
		}
	}
}

// TestCheckReportsViolations checks that each rule detects a violation.
func TestCheckReportsViolations(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name string
		p    Package
		want string // substring of the message; empty if there is no violation
	}{
		{"allowed", Package{"groups", "Package groups.", []string{"fmt", Module, Module + "/id", Module + "/groups/internal/host"}}, ""},
		{"upwards", Package{"discovery", "x", []string{Module + "/groups"}}, "is in a higher layer"},
		{"sideways", Package{"streams", "x", []string{Module + "/groups"}}, "is at the same height"},
		{"impure", Package{"groups/internal/core", "x", []string{Module + "/internal/net/transport"}}, "is not pure"},
		{"files in a pure package", Package{"discovery/internal/catalog", "x", []string{"os"}}, "is not pure"},
		{"cgroups in a pure package", Package{"groups/internal/core", "x", []string{Module + "/internal/policy/memory"}}, "is not pure"},
		{"inside a tree", Package{"cmd/mosaik", "x", []string{Module + "/cmd/mosaik/internal/demo"}}, ""},
		{"new package", Package{"helpers", "x", nil}, "is in no layer"},
		{"import of a new package", Package{"groups", "x", []string{Module + "/helpers"}}, "is in no layer"},
		{"libp2p outside", Package{"discovery", "x", []string{"github.com/libp2p/go-libp2p/core/host"}}, "only internal/net/transport/p2p may import"},
		{"libp2p inside", Package{"internal/net/transport/p2p", "x", []string{"github.com/libp2p/go-libp2p"}}, ""},
		{"raft outside", Package{"groups", "x", []string{"go.etcd.io/raft/v3/raftpb"}}, "raft is confined to"},
		{"raft inside", Package{"groups/internal/core", "x", []string{"go.etcd.io/raft/v3"}}, ""},
		{"raft in a log store", Package{"groups/logstore/pebble", "x", []string{"go.etcd.io/raft/v3/raftpb"}}, ""},
		{"testing outside tests", Package{"groups", "x", []string{"testing"}}, "only for tests"},
		{"testing in testnet", Package{"testnet", "x", []string{"testing"}}, ""},
		{"similar name", Package{"groups", "x", []string{"network"}}, ""},
		{"no comment", Package{"groups", "", nil}, "no package comment"},
		{"no comment inside", Package{"groups/internal/core", "", nil}, "no package comment"},
		{"foreign", Package{"/elsewhere", "x", nil}, "not in module"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			if rest, ok := strings.CutPrefix(c.p.Path, "/"); ok {
				c.p.Path = rest
			} else {
				c.p.Path = Module + "/" + c.p.Path
			}
			got := strings.Join(Check(c.p), "; ")
			if c.want == "" && got != "" || !strings.Contains(got, c.want) {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}
