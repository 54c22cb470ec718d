package daemon

import (
	"fmt"
	"slices"

	"github.com/mosaik-go/mosaik/internal/app/metastore"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/base/names"
	"github.com/mosaik-go/mosaik/internal/bridge"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/policy/diagnose"
)

// The id of a collection depends on its secret and its ticket validators. The node does not start if its store has a collection
// only with other settings, because it could never serve that data.

// checkStoredDefinitions fails if the store has the definitions of run-time collections only with other settings.
func (d *daemon) checkStoredDefinitions() error {
	access, err := bridge.Collections.Access("map", metastore.MapName, d.cfg.Access)
	if err != nil {
		return err
	}
	stored, err := node.Of(d.net).LoadStoredGroups()
	if err != nil || slices.Contains(stored, access.Group) {
		return err
	}
	return rejectNamesakes(d.unjoined(Collection{"map", metastore.MapName}))
}

// unjoined returns the stored groups that have the name of a collection and that the node has not joined.
func (d *daemon) unjoined(c Collection) []node.StoredGroup {
	c.Name = input.Text(c.Name)
	return slices.DeleteFunc(node.Of(d.net).UnjoinedGroups(), func(g node.StoredGroup) bool { return g.Name != c.label() })
}

// rejectNamesakes returns an error if there are any such groups, which the node cannot open.
func rejectNamesakes(groups []node.StoredGroup) error {
	if len(groups) == 0 {
		return nil
	}
	origin := "stored"
	if groups[0].Restored {
		origin = "restored"
	}
	target := diagnose.Target{Group: groups[0].ID.Short(), Store: groups[0].Dir}
	return fmt.Errorf("the %s %s has another collection secret or other ticket validators than this node: "+
		"start the node with the settings that the data was written with, or give the original ones in $MOSAIK_COLLECTION_FIRST_SECRET and --created-with-ticket; "+
		"to start without that data, run %s, and repeat that for each collection that %s shows for those settings",
		origin, names.Label(groups[0].Name, target.Group), target.Command("store delete DIR GROUP --yes"), target.Command("store list DIR"))
}
