// Package arch holds the rules of the import graph: which package may build on which. Its test reads the graph and
// names every import that breaks a rule. A new package needs a line in [layers] first, which is the moment to ask where
// it belongs.
package arch

import (
	"fmt"
	"slices"
	"strings"
)

// Module is the path that all packages of this module start with.
const Module = "github.com/mosaik-go/mosaik"

// layer is a package, or a tree of packages when the path ends in /..., and the height at which it stands. Imports must
// go to a lower height, or stay inside one tree.
type layer struct {
	height int
	path   string // below the module; . is the module's root
	why    string
}

var layers = []layer{
	{0, "id", "identifiers are what everything is built on"},
	{0, "internal/logqueue", "a queue in front of a log, whatever is logged"},
	{0, "internal/humanize", "numbers and times in texts"},
	{0, "internal/input", "text as people write it, whatever it is for"},
	{0, "internal/wirefmt", "messages as bytes, whatever they say"},
	{0, "internal/backoff", "pauses between attempts, whatever is attempted"},
	{0, "internal/testutil/leak", "a check for tests that knows nothing of mosaik"},
	{0, "internal/testutil/alloc", "a check for tests that knows nothing of mosaik"},
	{0, "internal/testutil/parallel", "a setting of tests that knows nothing of mosaik"},
	{0, "internal/memory", "the heap and the memory limit of the process, whatever fills them"},
	{0, "internal/sentinel", "errors that match across packages"},
	{1, "internal/fileutil", "atomic writes and reloading of files; needs only platform and input"},
	{0, "internal/platform", "differences between operating systems, which know nothing of mosaik"},
	{0, "internal/testutil/proctest", "child processes of tests, whatever they run"},
	{0, "internal/testutil/tier", "how much a test run does, whatever it tests"},
	{0, "groups/internal/benchload", "load for benchmarks, whatever it calls"},
	{0, "internal/testutil/netlab", "networks for tests, which know nothing of mosaik"},
	{0, "internal/monotime", "a clock, whatever is timed by it"},
	{1, "internal/transport/nat/portmap", "asks routers, which know nothing of mosaik; it needs only backoff"},
	{10, "codec", "wire formats know bytes and types, not what they are for"},
	{10, "status", "what a node says of itself is text and numbers; services fill it in"},
	{11, "internal/reason", "pairs status messages with codes; needs only status and the close codes of links"},
	{11, "internal/diagnose", "maps status codes to advice; needs only status"},
	{10, "tickets", "tickets are values; discovery carries them, groups and streams check them"},
	{10, "internal/link", "frames on a stream need only the stream"},
	{9, "internal/names", "readable names for ids, wherever they are shown"},
	{10, "internal/metric", "series have names and labels, whatever they count"},
	{10, "internal/tracing", "spans have names and parents, whatever they are about"},
	{11, "tickets/...", "kinds of tickets are chosen by programs and unknown to the rest"},
	{1, "internal/revocation", "lists of revoked ids are text; validators read them, and the command writes them"},
	{11, "internal/handshake", "a proof of a secret is an exchange on a link"},
	{20, "internal/transport", "the face between mosaik and the network, in its own words"},
	{21, "internal/peerlink", "links of frames to peers need a transport, and nothing of what they carry"},
	{21, "internal/transport/transporttest", "the suite that every transport must pass knows only the face"},
	{21, "internal/transport/nat/relay", "a connection through a third peer needs streams, whatever they run over"},
	{22, "internal/transport/nat", "NAT traversal uses relays and port mapping, and gets its connections through an interface"},
	{23, "internal/transport/p2p", "libp2p stays behind the face"},
	{21, "internal/transport/simnet", "the simulated network is a transport like the other"},
	{28, "internal/agent", "an interface of discovery, which the node uses and discovery implements"},
	{0, "internal/rendezvous/dht/krpc", "messages of a public protocol, which know nothing of mosaik"},
	{1, "internal/testutil/dhttest", "a DHT for tests, which speaks that protocol alone"},
	{29, "internal/rendezvous/dht", "finds peers through the DHT: a source for discovery, below it"},
	{29, "discovery/internal/...", "entries, frames and the catalog: pure, without connections of their own"},
	{29, "internal/rendezvous/local", "finds peers through files: knows addresses, no connections"},
	{29, "internal/rendezvous/mdns", "finds peers on the machine's links; discovery connects to them"},
	{30, "internal/testutil/isolate", "sets up the registry for tests"},
	{30, "discovery", "discovery needs connections and nothing above them"},
	{30, "groups/logstore", "the log store is handed to the node, so it stands below it"},
	{31, "groups/logstore/...", "kinds of log stores are chosen by programs and unknown to the rest"},
	{31, "internal/admission", "judges entries of the catalog for whatever a node offers"},
	{40, "internal/node", "a node is a transport, discovery and the services attached to it"},
	{41, "internal/service", "common parts of the services that attach to a node"},
	{50, ".", "the public node; services take it as an argument, it knows none of them"},
	{51, "internal/testutil/tickettest", "gives tickets to the nodes of tests"},
	{58, "internal/monitor", "watches a network by what its nodes say, whatever runs on them"},
	{51, "internal/testutil/spantest", "records the spans of the nodes of tests"},
	{59, "groups/internal/clock", "a pure rule for times"},
	{60, "groups/internal/backup", "a file format, which knows neither machines nor engines"},
	{60, "groups/internal/wire", "messages between engines"},
	{61, "groups/internal/member", "pure membership policy"},
	{61, "groups/internal/genesis", "pure founding and merging rules"},
	{61, "groups/internal/recovery", "pure rules for the loss of a majority"},
	{62, "groups/internal/calls", "pure rules for calls and strong reads"},
	{63, "groups/internal/core", "the engine is pure: it decides and drives nothing"},
	{64, "groups/internal/sim", "the simulator runs the engine that production runs"},
	{64, "groups/internal/bond", "bonds carry the engine's messages between peers"},
	{61, "groups/internal/snap", "pure format of snapshots, and the plan of a fetch"},
	{64, "groups/internal/transfer", "snapshots travel beside the engine"},
	{65, "groups/internal/host", "the host drives engines over bonds"},
	{66, "groups", "the typed face over the host"},
	{66, "streams/...", "streams and groups stand side by side and do not know each other"},
	{66, "functions/...", "functions, streams and groups stand side by side and do not know each other"},
	{70, "collections/...", "collections are state machines in groups"},
	{72, "internal/jsoncollection", "collections as JSON, for the HTTP API and the command"},
	{75, "web/...", "a face over all that a network has"},
	{80, "testnet", "networks for tests of what stands below"},
	{80, "internal/arch", "reads the graph and imports nothing"},
	{80, "deploy", "alerts and dashboards; it has no code"},
	{80, "internal/demo", "a program that two main packages share"},
	{90, "examples/...", "programs"},
	{90, "cmd/...", "programs"},
}

// border keeps packages from outside the module behind those that may import them. It does not bind tests.
type border struct {
	outside string   // a path, and everything below it
	but     []string // packages below it that are free for all
	allowed []string // as in layer
	why     string
}

var borders = []border{
	{"github.com/libp2p", nil, []string{"internal/transport/p2p"},
		"the transport can be exchanged if libp2p's types appear in one package"},
	{"github.com/multiformats", nil, []string{"internal/transport/p2p"},
		"addresses are text outside the transport"},
	{"github.com/quic-go", nil, []string{"internal/transport/p2p"},
		"QUIC is the transport's business"},
	{"go.etcd.io/raft/v3", nil, []string{"groups/internal/core", "groups/internal/wire", "groups/internal/sim", "groups/logstore/..."},
		"raft stays inside the engine, its messages and what stores its log"},
	{"github.com/cockroachdb/pebble", nil, []string{"groups/logstore/pebble"},
		"only programs that want a durable store should link one"},
	{"github.com/spf13", nil, []string{"cmd/..."},
		"the libraries are for programs with any command line"},
	{"go.opentelemetry.io", []string{"go.opentelemetry.io/otel/trace", "go.opentelemetry.io/otel/attribute", "go.opentelemetry.io/otel/codes", "go.opentelemetry.io/otel/baggage"}, []string{"internal/testutil/spantest", "examples/..."},
		"the library needs the interface alone; programs choose what exports their spans"},
	{"golang.org/x/net", nil, []string{"internal/rendezvous/mdns"}, "messages of DNS are for Multicast DNS"},
	{"github.com/insomniacslk/dhcp", nil, []string{"cmd/mosaik/internal/guest/init"}, "only the init process of a guest image needs DHCP"},
	{"github.com/google/nftables", nil, []string{"internal/testutil/netlab"}, "for tests: it changes how the kernel passes packets on"},
	{"testing", nil, []string{"testnet", "internal/transport/transporttest", "internal/testutil/tickettest", "internal/testutil/spantest", "internal/testutil/proctest", "internal/testutil/tier", "groups/internal/benchload"},
		"testing registers flags and belongs to tests; these packages are for tests"},
	{"go.uber.org/goleak", nil, []string{"internal/testutil/leak"}, "for tests, and what only tests use"},
	{"github.com/anishathalye/porcupine", nil, []string{"groups/internal/sim"}, "for tests and the simulator"},
	{"pgregory.net/rapid", nil, nil, "for tests"},
	{"net", []string{"net/netip", "net/url"}, []string{"internal/transport/p2p", "internal/rendezvous/mdns", "internal/transport/nat/portmap", "internal/rendezvous/dht", "internal/testutil/dhttest", "discovery", "web/...", "cmd/...", "examples/..."},
		"sockets belong to the transport; package discovery reads interfaces and addresses, the DHT is none of mosaik's, and package web answers requests of HTTP"},
	{"os/exec", nil, []string{"cmd/...", "examples/...", "internal/demo", "internal/testutil/netlab", "internal/testutil/proctest", "internal/testutil/tier"}, "a library starts no processes"},
}

// Package is what the rules look at.
type Package struct {
	Path    string   // import path
	Doc     string   // first sentence of the package comment
	Imports []string // of the package without its tests
}

// Check describes what is wrong with a package.
func Check(p Package) []string {
	rel, ok := inModule(p.Path)
	if !ok {
		return []string{fmt.Sprintf("%s is not in module %s", p.Path, Module)}
	}
	own, ok := layerOf(rel)
	if !ok {
		return []string{fmt.Sprintf("%s is in no layer: add it to the table in internal/arch/rules.go", rel)}
	}
	var wrong []string
	for _, imported := range p.Imports {
		if to, ok := inModule(imported); ok {
			wrong = append(wrong, checkInside(rel, own, to)...)
		} else {
			wrong = append(wrong, checkOutside(rel, imported)...)
		}
	}
	if p.Doc == "" {
		wrong = append(wrong, fmt.Sprintf("%s has no package comment", rel))
	}
	return wrong
}

func checkInside(from string, own layer, to string) []string {
	target, ok := layerOf(to)
	switch {
	case !ok:
		return []string{fmt.Sprintf("%s imports %s, which is in no layer: add it to the table in internal/arch/rules.go", from, to)}
	case target.height < own.height, target == own:
		return nil
	case target.height == own.height:
		return []string{fmt.Sprintf("%s (%s) imports %s, which stands beside it (%s)", from, own.why, to, target.why)}
	default:
		return []string{fmt.Sprintf("%s (%s) imports %s, which stands above it (%s)", from, own.why, to, target.why)}
	}
}

func checkOutside(from, imported string) (wrong []string) {
	for _, b := range borders {
		if !below(imported, b.outside) || slices.Contains(b.but, imported) {
			continue
		}
		allowed := false
		for _, a := range b.allowed {
			allowed = allowed || matches(a, from)
		}
		if !allowed {
			wrong = append(wrong, fmt.Sprintf("%s imports %s, which only %s may: %s", from, imported, orTests(b.allowed), b.why))
		}
	}
	return wrong
}

func orTests(allowed []string) string {
	if len(allowed) == 0 {
		return "tests"
	}
	return strings.Join(allowed, ", ")
}

// inModule returns the path below the module.
func inModule(path string) (string, bool) {
	if path == Module {
		return ".", true
	}
	return strings.CutPrefix(path, Module+"/")
}

// layerOf returns the layer of a package; a line for the package itself counts before one for a tree.
func layerOf(rel string) (layer, bool) {
	var best layer
	found := false
	for _, l := range layers {
		if l.path == rel {
			return l, true
		}
		if matches(l.path, rel) && len(l.path) > len(best.path) {
			best, found = l, true
		}
	}
	return best, found
}

// matches reports whether a path is the pattern, or below it if the pattern ends in /....
func matches(pattern, path string) bool {
	if tree, ok := strings.CutSuffix(pattern, "/..."); ok {
		return below(path, tree)
	}
	return path == pattern
}

func below(path, tree string) bool { return path == tree || strings.HasPrefix(path, tree+"/") }
