package host

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
)

// maxReportedMembers limits each list of members in a report. Every member with a fault also reports it itself.
const maxReportedMembers = 8

// omissionReasons explains why a member was not compared.
var omissionReasons = map[wire.Finding]string{
	wire.Disconnected: "is not connected to the leader",
	wire.Late:         "lags or did not respond in time",
	wire.Unsupported:  "has no snapshots",
	wire.Disabled:     "has comparisons turned off",
	wire.HashFailed:   "failed to write its state (see its log)",
	wire.Incomparable: "has another hash, but also another release or command type",
}

// describeFaults returns the report of a comparison that has found a fault.
func describeFaults(c *wire.Comparison, name func(id.PeerID) string) string {
	membersWith := func(f wire.Finding) string {
		var names []string
		for _, peer := range c.With(f) {
			names = append(names, name(peer))
		}
		return joinFirst(names)
	}
	text := "the state after " + humanize.Count(c.Commands, "command")
	if who := membersWith(wire.Unstable); who != "" {
		return text + " was encoded differently twice by " + who +
			": Snapshot is not canonical, for example because it ranges over a map, so the states cannot be compared"
	}
	if who := membersWith(wire.Disputed); who != "" {
		text += " differs among " + who + ", and no state has a majority"
	} else {
		text += " differs from the majority on " + membersWith(wire.Differs)
	}
	if c.Agreed == 0 {
		text += "; no earlier comparison is known in which all members agreed"
	} else {
		text += fmt.Sprintf("; all members last agreed at index %d", c.Agreed)
	}
	if omitted := describeOmissions(c, name); omitted != "" {
		text += "; " + omitted
	}
	return text
}

// describeOmissions names the members that were not compared, or returns an empty string.
func describeOmissions(c *wire.Comparison, name func(id.PeerID) string) string {
	var omitted []string
	for _, x := range c.Exceptions {
		if !x.Finding.IsFault() {
			omitted = append(omitted, name(x.Peer)+" "+cmp.Or(omissionReasons[x.Finding], "did not take part"))
		}
	}
	if len(omitted) == 0 {
		return ""
	}
	return fmt.Sprintf("%d of %s could not be compared: %s", len(omitted), humanize.Count(c.Members, "member"), joinFirst(omitted))
}

// joinFirst joins up to maxReportedMembers texts, and counts the others.
func joinFirst(texts []string) string {
	if more := len(texts) - maxReportedMembers; more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(texts[:maxReportedMembers], ", "), more)
	}
	return strings.Join(texts, ", ")
}
