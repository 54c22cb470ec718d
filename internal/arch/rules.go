// Package arch defines the rules for the module's import graph. Its tests report every import that violates a rule, and
// check that the documentation matches the code. Every new package needs an entry in [layers].
package arch

import (
	"fmt"
	"slices"
	"strings"
)

// Module is the import path of the module.
const Module = "github.com/mosaik-go/mosaik"

// layer assigns a height to a package, or to a tree of packages if the path ends in "/...". A package may import only
// packages of a lower height or of the same tree.
type layer struct {
	height int
	path   string // relative to the module; "." is the root package
	reason string
}

var layers = []layer{
	{-1, "internal/chans", "select statements that packages of all layers need"},
	{-1, "internal/panics", "guards for application code"},
	{0, "id", "identifiers and addresses"},
	{0, "internal/logqueue", "a non-blocking log handler"},
	{0, "internal/humanize", "formatting of numbers and durations"},
	{0, "internal/clockskew", "the allowance for the clock of a token's issuer"},
	{0, "internal/input", "normalization of user input"},
	{0, "internal/wirefmt", "encoding of wire messages"},
	{0, "internal/health", "compares the handlers of a function"},
	{1, "internal/spool", "temporary storage for large inputs"},
	{0, "internal/flow", "sizes receive windows"},
	{0, "internal/timeouts", "the waits that grow on slow links and slow disks"},
	{0, "internal/backoff", "exponential backoff"},
	{0, "internal/testutil/leak", "a goroutine leak check for tests"},
	{0, "internal/testutil/alloc", "an allocation check for tests"},
	{0, "internal/testutil/parallel", "the parallelism of tests"},
	{1, "internal/memory", "the memory limit and its budget; needs only input"},
	{0, "internal/inplace", "applying the commands of collections with fewer allocations"},
	{0, "internal/writeid", "the identity that a context gives to a write"},
	{0, "internal/fingerprint", "the identity of an HTTP request with an idempotency key"},
	{0, "internal/rollback", "notifies a collection that it starts from a backup"},
	{0, "internal/sentinel", "errors that match across packages"},
	{1, "internal/fileutil", "atomic writes and reloading of files; needs only platform and input"},
	{0, "internal/platform", "differences between operating systems"},
	{0, "internal/testutil/proctest", "child processes for tests"},
	{0, "internal/testutil/tier", "test tiers"},
	{0, "groups/internal/benchload", "a load generator for benchmarks"},
	{0, "internal/testutil/netlab", "network namespaces for tests"},
	{0, "internal/monotime", "a monotonic clock"},
	{0, "internal/overload", "admission of calls under overload"},
	{1, "internal/transport/nat/portmap", "port mapping; needs only backoff"},
	{1, "internal/jsonvalue", "the canonical form of JSON values; needs only input"},
	{10, "codec", "encoding of values"},
	{10, "status", "plain status types that services fill in"},
	{11, "internal/reason", "pairs status messages with codes; needs only status and the close codes of links"},
	{11, "internal/bootstrap", "decides whether a group is new; needs only status"},
	{11, "internal/diagnose", "maps status codes to advice; needs only status"},
	{10, "tickets", "credentials that discovery carries and services validate"},
	{10, "internal/link", "framing on a byte stream"},
	{9, "internal/names", "readable names for ids"},
	{10, "internal/metric", "registration of metrics"},
	{10, "internal/tracing", "spans and trace contexts"},
	{11, "tickets/...", "ticket types, which only programs import"},
	{1, "internal/collectionadmin", "operations of package collections that are not public; needs only id"},
	{1, "internal/scope", "the scopes of access tokens; needs only input"},
	{1, "internal/tokentext", "token files and the forms of tokens; needs only input"},
	{2, "internal/revocation", "revocation files, which validators read and the command writes"},
	{21, "internal/groupaccess", "what collections share with groups; needs only tickets and protocol versions"},
	{11, "internal/handshake", "proof of a shared secret over a link"},
	{20, "internal/transport", "the transport interface"},
	{21, "internal/peerlink", "one link per peer; needs only a transport"},
	{21, "internal/transport/transporttest", "conformance tests for the transport interface"},
	{21, "internal/transport/nat/relay", "relayed connections over any stream"},
	{22, "internal/transport/nat", "NAT traversal uses relays and port mapping, and gets its connections through an interface"},
	{23, "internal/transport/p2p", "the libp2p transport"},
	{21, "internal/transport/simnet", "the simulated transport"},
	{28, "internal/agent", "the interface that discovery implements for the node"},
	{0, "internal/rendezvous/dht/krpc", "messages of the mainline DHT"},
	{1, "internal/testutil/dhttest", "a DHT for tests; needs only krpc"},
	{1, "internal/streamkey", "the key of a stream item, for code that forwards it"},
	{29, "internal/rendezvous/dht", "a source of peer addresses for discovery"},
	{29, "discovery/internal/...", "peer entries, frames and the catalog, without I/O"},
	{29, "internal/rendezvous/local", "a source of peer addresses for discovery"},
	{29, "internal/rendezvous/mdns", "a source of peer addresses for discovery"},
	{30, "internal/testutil/isolate", "a private registry for tests"},
	{30, "discovery", "membership on top of the transport"},
	{30, "groups/logstore", "the log store interface, which the node takes as an option"},
	{31, "internal/testutil/slowdisk", "a log store with slow syncs for tests"},
	{31, "internal/restoring", "marks a store whose restore has not finished"},
	{32, "groups/logstore/...", "log store implementations, which only programs import"},
	{31, "internal/admission", "admission checks on peer entries"},
	{40, "internal/node", "the transport, discovery and the attached services"},
	{41, "internal/service", "common parts of the services that attach to a node"},
	{50, ".", "the public node, which does not know the services that use it"},
	{51, "internal/testutil/memorytest", "memory limits for test nodes"},
	{51, "internal/testutil/tickettest", "tickets for test nodes"},
	{51, "internal/testutil/spantest", "records the spans of test nodes"},
	{59, "groups/internal/clock", "group time, without I/O"},
	{62, "groups/internal/backup", "the backup file format"},
	{60, "groups/internal/wire", "messages between engines"},
	{61, "groups/internal/member", "the membership policy, without I/O"},
	{61, "groups/internal/genesis", "bootstrap and merge protocols, without I/O"},
	{61, "groups/internal/recovery", "recovery from quorum loss, without I/O"},
	{62, "groups/internal/calls", "calls and strong reads, without I/O"},
	{63, "groups/internal/core", "the consensus engine, without I/O"},
	{64, "groups/internal/sim", "the simulator, which runs the production engine"},
	{64, "groups/internal/bond", "bonds carry the engine's messages between peers"},
	{61, "groups/internal/snap", "the snapshot format and fetch plan, without I/O"},
	{62, "groups/internal/parts", "the immutable parts of a state, in the store or in memory"},
	{64, "groups/internal/transfer", "snapshot transfer, outside the engine"},
	{65, "groups/internal/host", "the driver that runs engines over bonds"},
	{0, "internal/filelock", "locks on files"},
	{63, "groups/internal/capture", "the sessions of a backup"},
	{64, "groups/backup", "backups of all groups; package groups restores them"},
	{66, "groups", "the typed API over the driver"},
	{67, "groups/machinetest", "tests state machines without a group"},
	{66, "streams/...", "independent of groups and functions"},
	{66, "functions/...", "independent of groups and streams"},
	{51, "internal/app/roundtrip", "timeouts for distant peers, for the HTTP API and the command"},
	{51, "internal/clientopt", "options and operations of collection clients that are not public"},
	{67, "collections/...", "the parts that the engine of collections is built from"},
	{68, "collections/internal/engine", "what the handles of all roles share"},
	{69, "collections/internal/client", "the backend of a handle without a replica"},
	{69, "collections/internal/locks", "locks, on any backend"},
	{69, "collections/internal/ephemeral", "ephemeral entries, on any backend"},
	{70, "collections/internal/jobqueue", "jobs, on any backend; claims through a client in a special way"},
	{71, "collections/internal/eventlog", "logs, on any backend; worker groups use the claimer of jobs"},
	{71, "collections/internal/member", "the backends with a replica; they serve clients and the claims of jobs"},
	{72, "collections", "the typed handles over the engine"},
	{73, "jobs", "a smaller API for the queues of package collections"},
	{74, "web/internal/callbroker", "calls for HTTP workers; needs functions, but not the server"},
	{74, "internal/app/monitor", "polls the status of nodes, independently of their services"},
	{74, "internal/app/jsoncollection", "collections as JSON, for the HTTP API and the command"},
	{75, "internal/app/metastore", "run-time collections and revoked tokens, for the HTTP API and the command"},
	{74, "internal/testutil/logcheck", "a workload and checks for fault tests of a log"},
	{76, "web/...", "the HTTP API for all services"},
	{80, "testnet", "test networks for all lower layers"},
	{81, "internal/testutil/vtime", "selects the clock and the network of a test"},
	{80, "internal/arch", "checks the import graph and imports nothing"},
	{80, "deploy", "alerts and dashboards; it has no code"},
	{80, "internal/app/restoretest", "a test of backups and restores across packages"},
	{80, "internal/app/fleettest", "a test of storage nodes under an orchestrator"},
	{80, "internal/app/slowlinktest", "a test of all services on slow links"},
	{80, "internal/app/overloadtest", "tests of overload across packages"},
	{80, "internal/app/demo", "a program that two main packages share"},
	{90, "examples/...", "programs"},
	{90, "cmd/...", "programs"},
}

// restriction limits which packages may import an external package. It does not apply to tests.
type restriction struct {
	path    string   // import path of the external package, including its subpackages
	except  []string // subpackages that any package may import
	allowed []string // patterns of the permitted importers, as in layer.path
	reason  string
}

var restrictions = []restriction{
	{"github.com/libp2p", nil, []string{"internal/transport/p2p"},
		"confining libp2p to one package keeps the transport replaceable"},
	{"github.com/multiformats", nil, []string{"internal/transport/p2p"},
		"addresses are strings outside the transport"},
	{"github.com/quic-go", nil, []string{"internal/transport/p2p"},
		"QUIC is a detail of the transport"},
	{"go.etcd.io/raft/v3", nil, []string{"groups/internal/core", "groups/internal/wire", "groups/internal/sim", "groups/logstore/..."},
		"raft is confined to the engine, its messages and the log stores"},
	{"github.com/cockroachdb/pebble", nil, []string{"groups/logstore/pebble"},
		"only programs that use a durable store should link pebble"},
	{"github.com/spf13", nil, []string{"cmd/..."},
		"the library must not impose a command-line framework"},
	{"go.opentelemetry.io", []string{"go.opentelemetry.io/otel/trace", "go.opentelemetry.io/otel/attribute", "go.opentelemetry.io/otel/codes", "go.opentelemetry.io/otel/baggage"}, []string{"internal/testutil/spantest", "examples/..."},
		"the library needs only the API; programs choose the exporter"},
	{"golang.org/x/net", nil, []string{"internal/rendezvous/mdns"}, "only Multicast DNS parses DNS messages"},
	{"github.com/insomniacslk/dhcp", nil, []string{"cmd/mosaik/internal/guest/init"}, "only the init process of a guest image needs DHCP"},
	{"github.com/google/nftables", nil, []string{"internal/testutil/netlab"}, "it changes the kernel's packet forwarding, which only tests may do"},
	{"testing", nil, []string{"testnet", "internal/transport/transporttest", "internal/testutil/tickettest", "internal/testutil/spantest", "internal/testutil/proctest", "internal/testutil/tier", "internal/testutil/vtime", "groups/internal/benchload"},
		"package testing registers flags and is only for tests and their support packages"},
	{"go.uber.org/goleak", nil, []string{"internal/testutil/leak"}, "for tests and their support packages"},
	{"github.com/anishathalye/porcupine", nil, []string{"groups/internal/sim"}, "for tests and the simulator"},
	{"pgregory.net/rapid", nil, nil, "for tests"},
	{"net", []string{"net/netip", "net/url"}, []string{"internal/transport/p2p", "internal/rendezvous/mdns", "internal/transport/nat/portmap", "internal/rendezvous/dht", "internal/testutil/dhttest", "discovery", "internal/node", "groups/internal/capture", "web/...", "cmd/...", "examples/..."},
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
	case target.height < own.height, target == own:
		return nil
	case target.height == own.height:
		return []string{fmt.Sprintf("%s (%s) imports %s, which is at the same height (%s)", from, own.reason, to, target.reason)}
	default:
		return []string{fmt.Sprintf("%s (%s) imports %s, which is in a higher layer (%s)", from, own.reason, to, target.reason)}
	}
}

func checkExternal(from, imported string) (violations []string) {
	for _, b := range restrictions {
		if !inTree(imported, b.path) || slices.Contains(b.except, imported) {
			continue
		}
		allowed := false
		for _, a := range b.allowed {
			allowed = allowed || matches(a, from)
		}
		if !allowed {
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

// matches reports whether path equals pattern or, if pattern ends in "/...", is in its tree.
func matches(pattern, path string) bool {
	if tree, ok := strings.CutSuffix(pattern, "/..."); ok {
		return inTree(path, tree)
	}
	return path == pattern
}

func inTree(path, tree string) bool { return path == tree || strings.HasPrefix(path, tree+"/") }
