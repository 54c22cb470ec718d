package transport

import (
	"fmt"

	"github.com/mosaik-go/mosaik/internal/link"
)

// Versions are the versions of the protocols that a node speaks, from the oldest to the latest. Each side of a connection
// tells the other its own in the hello. Nodes without a common version refuse each other, and both say which versions met.
//
// When to raise them, in [Spoken]:
//
//   - Max: with the first change after a release that adds a protocol, or changes the name, the frames or the meaning of one.
//   - Min: with a change after which nodes of the oldest version cannot work with this one any more.
//
// A protocol that keeps its name is understood by nodes of all versions from Min on.
type Versions struct{ Min, Max uint8 }

// Spoken is what this release speaks.
var Spoken = Versions{Min: 1, Max: 5}

// VersionTraced is the first version whose functions/1 and streams/1 have frames that name spans.
const VersionTraced = 4

// VersionBaggage is the first version whose functions/1 and streams/1 have frames with baggage.
const VersionBaggage = 5

// VersionQuota is the first version whose collections can store a quota.
const VersionQuota = 5

// Protocols has all protocols that nodes speak, each with the version that brought it. A test compares them with the
// source. The hello, which tells the versions, stays as it is.
var Protocols = map[string]uint8{
	"hello/1":            1,
	"discovery/gossip/4": 1,
	"discovery/sync/4":   1,
	"groups/1":           1,
	"groups-state/1":     1,
	"streams/1":          1,
	"streams-schema/1":   1,
	"streams-denied/1":   3,
	"functions/1":        1,
	"functions-types/1":  1,
	"status/1":           1,
	"backup/1":           2,
	"relay/1":            3,
	"circuit/1":          3,
	"reach/1":            3,
	"punch/1":            3,
	"merge/1":            5,
}

// String returns "version 2" or "versions 1 to 2".
func (v Versions) String() string {
	if v.Min == v.Max {
		return fmt.Sprint("version ", v.Max)
	}
	return fmt.Sprintf("versions %d to %d", v.Min, v.Max)
}

// Meet returns the latest version that both sides speak, or the reason to refuse the peer.
func (v Versions) Meet(theirs Versions) (common uint8, err *link.CloseError) {
	common = min(v.Max, theirs.Max)
	if common < v.Min || common < theirs.Min || theirs.Min > theirs.Max {
		return 0, &link.CloseError{Code: link.CodeIncompatibleVersion, Detail: v.beside(theirs)}
	}
	return common, nil
}

// Unknown returns the reason why the peer has refused a stream of a protocol. It has a detail if that is a matter of
// versions, and not of a service that does not run there.
func (v Versions) Unknown(protocol string, theirs Versions) *link.CloseError {
	why := &link.CloseError{Code: link.CodeUnknownProtocol, Remote: true}
	if Protocols[protocol] > theirs.Max {
		why.Detail = v.beside(theirs)
	}
	return why
}

func (v Versions) beside(theirs Versions) string {
	return fmt.Sprintf("the peer speaks %v of mosaik's protocols, this node %v: update the older program", theirs, v)
}
