// Package arch defines the rules for the module's import graph. Its tests report every import that violates a rule, and
// check that the documentation matches the code.
package arch

import (
	"fmt"
	"slices"
	"strings"
)

// Module is the import path of the module.
const Module = "github.com/mosaik-go/mosaik"

// layers lists the layers from the top down. A pattern is a package, relative to the module, or a tree of packages if it
// ends in "/...". A package may import only packages of a lower layer or of its own pattern.
var layers = [][]string{
	{"cmd/...", "examples/...", "deploy", "internal/arch", "internal/testutil/..."},
	{"web/...", "testnet"},
	{"internal/app/..."},
	{"jobs"},

	{"collections"},
	{"collections/internal/traced"},
	{"collections/internal/member", "collections/internal/eventlog"},
	{"collections/internal/jobqueue"},
	{"collections/internal/client", "collections/internal/locks", "collections/internal/ephemeral"},
	{"collections/internal/engine"},
	{"collections/internal/..."},

	{"groups/...", "streams/...", "functions/..."},
	{"internal/bridge/..."},
	{".", "groups/logstore/..."},
	{"internal/node/..."},
	{"discovery/..."},
	{"internal/net/..."},
	{"internal/policy/...", "tickets/..."},
	{"codec", "status", "tickets", "groups/logstore"},
	{"internal/base/..."},
	{"id"},
}

// pure lists packages without I/O, clocks and goroutines. They may import only each other and pureImports from this module, and
// none of impureImports.
var (
	pure = []string{
		"discovery/internal/...", "groups/internal/calls", "groups/internal/clock", "groups/internal/core",
		"groups/internal/genesis", "groups/internal/member", "groups/internal/recovery", "groups/internal/sim",
		"groups/internal/snap", "groups/internal/wire", "internal/base/humanize", "internal/base/wirefmt", "internal/policy/bootstrap",
		"internal/bridge/grouphistory", "internal/policy/timeouts",
	}
	// These packages are not pure as a whole, but provide types and pure functions.
	pureImports = []string{
		"id", "status", "tickets", "groups/logstore", "internal/net/reason", "internal/base/backoff", "internal/base/names",
		"internal/base/panics", "internal/base/tracing", "internal/policy/diagnose",
	}
	impureImports = []string{"context", "crypto/rand", "golang.org/x/sys/...", "io/fs", "log/...", "net/...", "os/...", "syscall"}
)

// layer is an entry of layers.
type layer struct {
	depth   int // zero is the top
	pattern string
}

// restriction limits which packages may import an external package. It does not apply to tests.
type restriction struct {
	path    string   // import path of the external package, including its subpackages
	except  []string // subpackages that any package may import
	allowed []string // patterns of the permitted importers, as in layers
	reason  string
}

var restrictions = []restriction{
	{"github.com/libp2p", nil, []string{"internal/net/transport/p2p"},
		"confining libp2p to one package keeps the transport replaceable"},
	{"github.com/multiformats", nil, []string{"internal/net/transport/p2p"},
		"addresses are strings outside the transport"},
	{"github.com/quic-go", nil, []string{"internal/net/transport/p2p"},
		"QUIC is a detail of the transport"},
	{"go.etcd.io/raft/v3", nil, []string{"groups/internal/core", "groups/internal/wire", "groups/internal/sim", "groups/logstore/..."},
		"raft is confined to the engine, its messages and the log stores"},
	{"github.com/cockroachdb/pebble", nil, []string{"groups/logstore/pebble"},
		"only programs that use a durable store should link pebble"},
	{"github.com/spf13", nil, []string{"cmd/..."},
		"the library must not impose a command-line framework"},
	{"go.opentelemetry.io", []string{"go.opentelemetry.io/otel/trace", "go.opentelemetry.io/otel/attribute", "go.opentelemetry.io/otel/codes", "go.opentelemetry.io/otel/baggage"}, []string{"internal/testutil/spantest", "examples/..."},
		"the library needs only the API; programs choose the exporter"},
	{"golang.org/x/net", nil, []string{"internal/net/rendezvous/mdns"}, "only Multicast DNS parses DNS messages"},
	{"github.com/insomniacslk/dhcp", nil, []string{"cmd/mosaik/internal/guest/init"}, "only the init process of a guest image needs DHCP"},
	{"github.com/google/nftables", nil, []string{"internal/testutil/netlab"}, "it changes the kernel's packet forwarding, which only tests may do"},
	{"testing", nil, []string{"testnet", "internal/net/transport/transporttest", "internal/testutil/tickettest", "internal/testutil/spantest", "internal/testutil/filecalls", "internal/testutil/ostest", "internal/testutil/proctest", "internal/testutil/tier", "internal/testutil/vtime", "groups/internal/benchload"},
		"package testing registers flags and is only for tests and their support packages"},
	{"go.uber.org/goleak", nil, []string{"internal/testutil/leak"}, "for tests and their support packages"},
	{"github.com/anishathalye/porcupine", nil, []string{"groups/internal/sim"}, "for tests and the simulator"},
	{"pgregory.net/rapid", nil, nil, "for tests"},
	{"net", []string{"net/netip", "net/url"}, []string{"internal/net/transport/p2p", "internal/net/rendezvous/mdns", "internal/net/transport/nat/portmap", "internal/net/rendezvous/dht", "internal/testutil/dhttest", "internal/testutil/ostest", "discovery", "internal/node", "groups/internal/capture", "web/...", "cmd/...", "examples/..."},
		"sockets belong to the transport; the exceptions read interface addresses or implement external protocols; a backup uses a Unix socket or a pipe on one host"},
	{"os/exec", nil, []string{"cmd/...", "examples/...", "internal/app/demo", "internal/testutil/netlab", "internal/testutil/proctest", "internal/testutil/tier"}, "the library must not start processes"},
}

// Package describes a package to check.
type Package struct {
	Path    string   // import path
	Doc     string   // first sentence of the package comment
	Imports []string // excludes the imports of tests
}

// Check returns one message for each rule that p violates.
func Check(p Package) []string {
	rel, ok := inModule(p.Path)
	if !ok {
		return []string{fmt.Sprintf("%s is not in module %s", p.Path, Module)}
	}
	own, ok := layerOf(rel)
	if !ok {
		return []string{fmt.Sprintf("%s is in no layer: add it to the table in internal/arch/rules.go", rel)}
	}
	var violations []string
	for _, imported := range p.Imports {
		if to, ok := inModule(imported); ok {
			violations = append(violations, checkLayers(rel, own, to)...)
		} else {
			violations = append(violations, checkExternal(rel, imported)...)
		}
	}
	if p.Doc == "" {
		violations = append(violations, fmt.Sprintf("%s has no package comment", rel))
	}
	return violations
}

func checkLayers(from string, own layer, to string) []string {
	target, ok := layerOf(to)
	switch {
	case !ok:
		return []string{fmt.Sprintf("%s imports %s, which is in no layer: add it to the table in internal/arch/rules.go", from, to)}
	case target.depth < own.depth:
		return []string{fmt.Sprintf("%s imports %s, which is in a higher layer", from, to)}
	case target.depth == own.depth && target != own:
		return []string{fmt.Sprintf("%s imports %s, which is at the same height", from, to)}
	case matchesAny(pure, from) && !matchesAny(pure, to) && !matchesAny(pureImports, to):
		return []string{fmt.Sprintf("%s imports %s, which is not pure", from, to)}
	default:
		return nil
	}
}

func checkExternal(from, imported string) (violations []string) {
	if matchesAny(pure, from) && matchesAny(impureImports, imported) {
		violations = append(violations, fmt.Sprintf("%s imports %s, which is not pure", from, imported))
	}
	for _, b := range restrictions {
		if !inTree(imported, b.path) || slices.Contains(b.except, imported) {
			continue
		}
		if !matchesAny(b.allowed, from) {
			violations = append(violations, fmt.Sprintf("%s imports %s, which only %s may import: %s", from, imported, orTests(b.allowed), b.reason))
		}
	}
	return violations
}

func orTests(allowed []string) string {
	if len(allowed) == 0 {
		return "tests"
	}
	return strings.Join(allowed, ", ")
}

// inModule returns an import path relative to the module, and reports whether the path is in the module.
func inModule(path string) (string, bool) {
	if path == Module {
		return ".", true
	}
	return strings.CutPrefix(path, Module+"/")
}

// layerOf returns the layer of a package. An exact entry takes precedence over a tree, and a deeper tree over its
// parent.
func layerOf(rel string) (layer, bool) {
	var best layer
	for depth, patterns := range layers {
		for _, p := range patterns {
			if p == rel {
				return layer{depth, p}, true
			}
			if matches(p, rel) && len(p) > len(best.pattern) {
				best = layer{depth, p}
			}
		}
	}
	return best, best.pattern != ""
}

func matchesAny(patterns []string, path string) bool {
	return slices.ContainsFunc(patterns, func(p string) bool { return matches(p, path) })
}

// matches reports whether path equals pattern or, if pattern ends in "/...", is in its tree.
func matches(pattern, path string) bool {
	if tree, ok := strings.CutSuffix(pattern, "/..."); ok {
		return inTree(path, tree)
	}
	return path == pattern
}

func inTree(path, tree string) bool { return path == tree || strings.HasPrefix(path, tree+"/") }
