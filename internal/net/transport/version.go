package transport

import (
	"fmt"

	"github.com/mosaik-go/mosaik/internal/net/link"
)

// Versions is the range of protocol versions that a node supports. Both sides of a connection send their range in the
// hello. Nodes without a common version reject each other, and both report the two ranges.
//
// Each release has its own Max. Members with the same Max compare the hashes of their states. Min is at most the Max of the
// previous release, and rises only when a deletion needs it. CONTRIBUTING.md describes how a feature waits for a roll-out.
type Versions struct{ Min, Max uint8 }

// SupportedVersions is the range of this release.
var SupportedVersions = Versions{Min: 18, Max: 19}

// oldestRelease is the first release that supports SupportedVersions.Min.
const oldestRelease = "v0.13"

// UpgradeAdvice tells how to upgrade a network whose releases have no version in common.
const UpgradeAdvice = "back up data in memory with the older command, stop all nodes, and start them with the later release, which opens their stores"

// VersionTraced is the first version in which functions/1 and streams/1 carry a trace context.
const VersionTraced = 4

// VersionBaggage is the first version in which functions/1 and streams/1 carry baggage.
const VersionBaggage = 5

// VersionQuota is the first version whose collections can store a quota.
const VersionQuota = 5

// VersionManagedQueues is the first version whose queues can be managed.
const VersionManagedQueues = 6

// VersionDeduplication is the first version whose collections can deduplicate writes.
const VersionDeduplication = 7

// VersionClients is the first version whose collections serve clients.
const VersionClients = 7

// VersionFormat5 is the first version whose collections can have format 5.
const VersionFormat5 = 8

// VersionFormat6 is the first version whose collections can have format 6.
const VersionFormat6 = 9

// VersionStagedRestore is the first version whose storage nodes serve a restored collection only after its commit.
const VersionStagedRestore = 10

// VersionFormat7 is the first version whose collections can have format 7.
const VersionFormat7 = 11

// VersionFormat8 is the first version whose collections can have format 8.
const VersionFormat8 = 13

// VersionWindows is the first version whose receivers can enlarge the windows of streams and of the calls of clients.
const VersionWindows = 14

// VersionQuietIdle is the first version that accepts compact pings and pongs, and lists of neighbors on gossip links.
const VersionQuietIdle = 14

// VersionForget is the first version whose consumers are notified of the keys that a producer has forgotten.
const VersionForget = 15

// VersionEarlyCatalog is the first version that accepts updates before the rows of a catalog sync.
const VersionEarlyCatalog = 15

// VersionFetchByClaim is the first version whose logs return the items of a claim that is still in flight.
const VersionFetchByClaim = 15

// VersionDeferredAcks is the first version whose relayed connections allow for deferred acknowledgments in their pacing.
const VersionDeferredAcks = 16

// VersionIdleCircuits is the first version whose nodes close or renew an idle relayed connection before a service opens a stream,
// so that the peer can close it.
const VersionIdleCircuits = 16

// VersionTickOutcomes is the first version whose queues list when each schedule last created a job, and why it skips ticks.
const VersionTickOutcomes = 18

// VersionHandoff is the first version whose queues hand a push to the member at which a worker waits.
const VersionHandoff = 18

// VersionFragments is the first version whose links accept split frames; see [link.WriterConfig.Split].
const VersionFragments = 12

// VersionCheck returns an error if a peer that supports the given versions must be rejected. The peer displays the text
// of the error. A VersionCheck must accept [SupportedVersions], must not block, and must be safe for concurrent use. Its
// result may change over time.
type VersionCheck func(peer Versions) error

// Protocols maps each protocol to the version that introduced it. A test compares it with the source code. The hello
// must never change, because it carries the versions.
var Protocols = map[string]uint8{
	"hello/1":            1,
	"discovery/gossip/4": 1,
	"discovery/sync/4":   1,
	"discovery/groups/1": 7,
	"groups/1":           1,
	"groups-state/1":     1,
	"streams/1":          1,
	"streams-schema/1":   1,
	"streams-denied/1":   3,
	"streams-waiting/1":  12,
	"functions/1":        1,
	"functions-types/1":  1,
	"status/1":           1,
	"backup/1":           2,
	"relay/1":            3,
	"circuit/1":          3,
	"reach/1":            3,
	"punch/1":            3,
	"moved/1":            16,
	"renew/1":            16,
	"collections/1":      7,
	"merge/1":            5,
	"functions-report/1": 7,
	"backup/2":           9,
	"groups-hold/1":      9,
	"verify/1":           10,
	"time/1":             8,
	"recover/1":          16,
}

// String returns "version 2" or "versions 1 to 2".
func (v Versions) String() string {
	if v.Min == v.Max {
		return fmt.Sprint("version ", v.Max)
	}
	return fmt.Sprintf("versions %d to %d", v.Min, v.Max)
}

// Negotiate returns the latest version that both sides support, or the error with which to reject the peer.
func (v Versions) Negotiate(theirs Versions) (common uint8, err *link.CloseError) {
	common = min(v.Max, theirs.Max)
	if common < v.Min || common < theirs.Min || theirs.Min > theirs.Max {
		return 0, &link.CloseError{Code: link.CodeIncompatibleVersion, Detail: v.mismatchDetail(theirs)}
	}
	return common, nil
}

// UnknownProtocolError returns the error for a stream that the peer rejected as an unknown protocol. The error has a
// detail if the peer's version is too old for the protocol, and none if the service is just not running there.
func (v Versions) UnknownProtocolError(protocol string, theirs Versions) *link.CloseError {
	err := &link.CloseError{Code: link.CodeUnknownProtocol, Remote: true}
	if Protocols[protocol] > theirs.Max {
		err.Detail = v.mismatchDetail(theirs)
	}
	return err
}

func (v Versions) mismatchDetail(theirs Versions) string {
	release := "a later release that does not support this one"
	if theirs.Max < v.Min {
		release = "a release before " + oldestRelease
	}
	return fmt.Sprintf("the peer runs %s (protocol %v; this node has %v): %s", release, theirs, v, UpgradeAdvice)
}
