package backup

import (
	"fmt"
	"slices"

	"github.com/mosaik-go/mosaik/groups/internal/capture"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/names"
)

// notRunning returns the groups that a provider has stored and no provider has joined.
func (c *cut) notRunning() map[id.ID]capture.StoredGroup {
	stored := make(map[id.ID]capture.StoredGroup)
	for _, l := range c.listings {
		for _, g := range l.Stored {
			stored[g.ID] = g
		}
	}
	for _, l := range c.listings {
		for _, g := range l.Joined {
			delete(stored, g.ID)
		}
	}
	return stored
}

// omitStored explains why a group that is not running is omitted. The backup of the other groups stays usable, unless the node is
// still starting; see checkComplete.
func (c *cut) omitStored(g capture.StoredGroup) Omitted {
	o := Omitted{ID: g.ID, Name: names.Clean(g.Name), Reason: "it is in the store, but no program has it open"}
	switch {
	case c.excludes(g.Group):
		o.Reason = "it was excluded"
	case g.Starting:
		o.Reason, o.Failed = "it is in the store, but the node has not opened it yet", true
	case g.Restored:
		o.Reason = "it was restored into the store, but no program has opened it"
	}
	return o
}

// checkComplete returns an error if the backup omits a stored group that is not excluded. The caller has written the backup.
func (c *cut) checkComplete() error {
	stored := c.notRunning()
	for _, o := range c.manifest.Omitted {
		if g, ok := stored[o.ID]; ok && !c.excludes(g.Group) {
			return fmt.Errorf("the other groups were saved, but not %s: %s; open the group, exclude it, "+
				`or stop the node and delete the group; see "mosaik store delete --help"`, o.Label(), o.Reason)
		}
	}
	return nil
}

// checkStarted returns an error if the backup should wait for a node that may be about to open a stored group. It returns nil if a
// running group has failed, because the node may need that group first.
func (c *cut) checkStarted() error {
	if slices.ContainsFunc(c.manifest.Omitted, func(o Omitted) bool { return o.Failed && len(c.failures[o.ID]) > 0 }) {
		return nil
	}
	for _, g := range c.notRunning() {
		if o := c.omitStored(g); g.Starting && o.Failed {
			return fmt.Errorf("%s: %s", o.Label(), o.Reason)
		}
	}
	return nil
}
