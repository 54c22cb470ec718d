package arch

import (
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// defects lists known failure modes, all of which were found in an earlier implementation of the same design. A test
// that guards against a defect lists the number in its comment, as in "defects: 12, 14".
var defects = [...]string{
	1:  "the quorum is computed from the connected nodes, so both sides of a partition commit",
	2:  "the highest term wins after a partition, regardless of its log",
	3:  "a leader can truncate committed entries",
	4:  "a follower compares one entry with the leader's and assumes that the earlier entries match",
	5:  "only the first of several appended entries is compared with the log",
	6:  "a follower commits entries that were never compared",
	7:  "a voter that abstains reduces the quorum size, and may vote twice",
	8:  "entries of earlier terms are committed by counting replicas",
	9:  "the term, the vote and the log are not persisted",
	10: "a deposed leader serves strong reads",
	11: "a call returns when its index is committed, even if that index holds another command",
	12: "a call can block forever",
	13: "a forwarded command is applied twice if its response is lost",
	14: "a leader that steps down drops its pending calls",
	15: "a leader without a quorum does not step down",
	16: "messages from a deposed leader get no response",
	17: "the number of voters is fixed; only one of two members votes; lagging members count as voters",
	18: "a lost message is not retransmitted",
	19: "a huge term makes members loop or overflows the term",
	20: "a jitter of zero causes a crash; mosaik has no such setting, and rejects invalid settings",
	21: "members may differ in settings that safety depends on",
	22: "members cannot be listed, leave, or transfer leadership",
	23: "closing one handle closes the group for all handles",
	24: "a second join gets a separate state machine that never changes, or panics",
	25: "a node keeps announcing services that it has left",
	26: "a member can present another member's peer entry and outlive its ticket; mosaik's bonds carry no entries",
	27: "two members that dial each other close both links",
	28: "a peer that is rejected as unknown retries forever without backoff",
	29: "a sender does not read, so two busy senders deadlock",
	30: "queues grow without bound",
	31: "a lock is held while waiting for a peer; in mosaik, sends under a lock never block",
	32: "handles hang after the state machine panics",
	33: "the status is stale or inverted",
	34: "the name of a collection is the secret of its group",
	35: "the log is never compacted",
	36: "a member that catches up sends one request, and hangs on an empty response",
	37: "network input can trigger assertions",
	38: "snapshot transfer stalls, because slow sources are not retried and no source rejects a request",
	39: "the log index of a snapshot depends on how commands were batched",
	40: "applying a command reads the clock; mosaik's engine has no clock",
	41: "the chunks of one snapshot come from members that may order the state differently",
	42: "serving a snapshot takes quadratic time",
	43: "any member can push a snapshot, or make the leader prepare snapshots on behalf of another member",
	44: "the state machine counts commands, and miscounts; in mosaik the engine counts them",
	45: "one invalid list command crashes every replica",
	46: "a read-only list is a full member",
	47: "readers do not contribute to durability; in mosaik a node opens a writer to contribute",
	48: "operations do not return the previous value",
	49: "one unresponsive peer blocks all of discovery",
	50: "requests have no timeout",
	51: "a frame header that claims 4 GiB causes that allocation",
	52: "every sync sends the whole catalog, to any peer",
	53: "peer entries with future timestamps are accepted and never expire",
	54: "other nodes can replace a node's own entry",
	55: "a third node resurrects a peer that has left",
	56: "signatures of departures do not cover the network",
	57: "a peer that was seen once is never synced again",
	58: "the neighbor count becomes negative; in mosaik it is the length of a list",
	59: "queued announcements are not coalesced",
	60: "misbehaving peers are not penalized",
	61: "all nodes probe all others",
	62: "limits on distance and age are enforced inconsistently",
	63: "the protocol version is sent and ignored",
	64: "any node can overwrite the public rendezvous",
	65: "peer entries have no size limit",
	66: "starting a node blocks on other hosts",
	67: "there is no graceful shutdown",
	68: "two networks in one process register the same metrics",
	69: "different inputs get the same id",
	70: "ids are derived from type names",
	71: "durations are rounded in ids",
	72: "a graceful shutdown is reported in two different ways",
	73: "the command exits without notifying its peers",
	74: "waiting for a condition busy-loops, and relies on that",
	75: "a blocked send is never woken; a queue of capacity one is always full",
	76: "a slow consumer uses unbounded memory",
	77: "items are lost silently",
	78: "producers cannot be closed",
	79: "one name with two types causes a panic; encoding errors are reported as a lack of consumers",
	80: "a producer evaluates the peer entry that a consumer had when it subscribed",
	81: "a consumer uses the stale expiry of a ticket; late events close new receivers",
	82: "an idle stream closes after a single connection failure",
	83: "rejected consumers retry on every change of the catalog",
	84: "a peer with an unknown round-trip time is never dialed",
	85: "filters have no effect; predicates evaluate stale peer entries",
	86: "no item reaches consumers on the producer's own node",
	87: "counters count twice, and gauges never decrease",
	88: "attestations can be forged, because no certificate chain to the vendor is verified",
	89: "a node's own attestation does not expire and is not renewed",
	90: "an attestation covers only half of the report",
	91: "JWT leeway, lifetimes, audiences and algorithms are mishandled",
	92: "a ticket with a fixed subject can be copied by any reader",
	93: "tickets cannot be revoked; validators cannot do I/O",
	94: "the image builder trusts what it downloads",
}

// TestDefectsAreTested checks that at least one test refers to each defect.
func TestDefectsAreTested(t *testing.T) {
	t.Parallel()
	numbers := regexp.MustCompile(`(?m)^(?://|#) .*\bdefects:? (\d+(?:, \d+)*)`)
	tested := make(map[int]bool)
	find := func(path, text string) {
		if !strings.Contains(text, "defect") { // much faster than the pattern
			return
		}
		for _, m := range numbers.FindAllStringSubmatch(text, -1) {
			for number := range strings.SplitSeq(m[1], ", ") {
				n, err := strconv.Atoi(number)
				tested[n] = true
				if err != nil || n < 1 || n >= len(defects) {
					t.Errorf("%s names defect %s, which is not in the list", path, number)
				}
			}
		}
	}
	walk(t, "_test.go", find)
	walk(t, ".txt", find)
	walk(t, ".txtar", find)
	for n := 1; n < len(defects); n++ {
		if !tested[n] {
			t.Errorf("no test names defect %d: %s", n, defects[n])
		}
	}
}

// TestEngineHasNoClock checks that the engine and the other pure packages neither read a clock nor start goroutines. The
// caller passes in the time, so decisions based on the log are deterministic.
//
// defects: 40
func TestEngineHasNoClock(t *testing.T) {
	t.Parallel()
	impure := regexp.MustCompile(`\btime\.(Now|Since|Until|Sleep|After|AfterFunc|NewTimer|NewTicker|Tick)\(|\bbackoff\.(Sleep|UntilMultiple|Coalesce)|` +
		`(?m)^\s*go [\w.]+\(|(?m)^\s*go func|\.Go\(`)
	checked := 0
	for _, p := range listPackages(t) {
		dir, _ := inModule(p.Path)
		if !matchesAny(pure, dir) {
			continue
		}
		files, err := filepath.Glob(filepath.Join(root, dir, "*.go"))
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range files {
			if strings.HasSuffix(f, "_test.go") {
				continue
			}
			src, err := os.ReadFile(f)
			if err != nil {
				t.Fatal(err)
			}
			checked++
			if m := impure.Find(src); m != nil {
				t.Errorf("%s contains %q", f, strings.TrimSpace(string(m)))
			}
		}
	}
	if checked < 20 {
		t.Errorf("only %d files were found", checked)
	}
}
