package groups

import (
	"fmt"
	"strings"

	"github.com/mosaik-go/mosaik/internal/base/humanize"
)

// String returns a one-line description of the event.
func (e Event) String() string {
	var b strings.Builder
	b.WriteString(e.Kind.String())
	switch e.Kind {
	case LeaderChanged:
		if e.Peer.IsZero() {
			b.WriteString(": there is no leader")
		}
	case Lagged:
		fmt.Fprintf(&b, ": %s missed", humanize.Count(e.Missed, "event"))
	case Merged:
		fmt.Fprintf(&b, ": history %s with %s is part of %s", e.From, humanize.Count(e.Commands, "command"), e.Into)
	case Diverged:
		fmt.Fprintf(&b, ": %s of history %s not taken over into %s", humanize.Count(e.Commands, "command"), e.From, e.Into)
	case Forked:
		fmt.Fprintf(&b, ": from history %s, which lost %s, to %s", e.From, humanize.Count(len(e.Lost), "voter"), e.Into)
		if e.Lossy {
			b.WriteString("; acknowledged commands may be missing")
		}
	case QuorumLost:
		for i, p := range e.Lost {
			b.WriteString([]string{": without ", ", "}[min(i, 1)] + e.names.Describe(p))
		}
	}
	if !e.Peer.IsZero() {
		b.WriteString(": " + e.names.Describe(e.Peer))
	}
	if e.Reason != "" {
		b.WriteString(": " + e.Reason)
	}
	return b.String()
}
