package daemon

import (
	"fmt"
	"slices"

	"github.com/mosaik-go/mosaik/internal/app/metastore"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/base/names"
	"github.com/mosaik-go/mosaik/internal/bridge/collectionadmin"
	"github.com/mosaik-go/mosaik/internal/node"
)

// The id of a collection depends on its secret and its ticket validators. The node does not start if a restored backup has
// different settings, because it would serve empty collections under the restored names.

// checkRestoredDefinitions fails if the store has the definitions of run-time collections only in a backup with other settings.
func (d *daemon) checkRestoredDefinitions() error {
	group, err := collectionadmin.GroupID("map", metastore.MapName, d.cfg.Access)
	if err != nil {
		return err
	}
	stored, err := node.Of(d.net).LoadStoredGroups()
	if err != nil || slices.Contains(stored, group) {
		return err
	}
	return rejectRestored(d.unjoined(Collection{"map", metastore.MapName}))
}

// unjoined returns the stored groups that have the name of a collection and that the node has not joined.
func (d *daemon) unjoined(c Collection) []node.StoredGroup {
	c.Name = input.Text(c.Name)
	return slices.DeleteFunc(node.Of(d.net).UnjoinedGroups(), func(g node.StoredGroup) bool { return g.Name != c.label() })
}

// rejectRestored returns an error if one of the groups, which the node cannot open, is a restored backup.
func rejectRestored(groups []node.StoredGroup) error {
	for _, g := range groups {
		if g.Restored {
			return fmt.Errorf("the restored %s has another collection secret or other ticket validators than this node: "+
				"start the node with the settings of the service that was backed up, or give that service's original secret in $MOSAIK_COLLECTION_FIRST_SECRET; "+
				`to start without the restored data, remove it with "mosaik store delete"`, names.Label(g.Name, g.ID.Short()))
		}
	}
	return nil
}
