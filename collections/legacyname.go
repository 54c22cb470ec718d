package collections

import (
	"log/slog"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/input"
)

// warnLegacyName logs a warning if a v0.2 node has a separate collection with the same name. v0.2 does not normalize
// names and secrets, so it can derive a different group id from them.
func warnLegacyName(net *mosaik.Network, group id.ID, name string, logger *slog.Logger) {
	for p := range net.Discovery().Catalog().Peers() {
		for _, g := range p.Groups() {
			if g != group && input.Text(p.NameOf(g)) == name {
				logger.Warn("a node of an earlier version has a separate collection with this name, and its elements are not visible here: "+
					"that version does not normalize white space, quotes or accents in names and secrets", "peer", p.ID())
				return
			}
		}
	}
}
