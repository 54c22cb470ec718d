package host

import (
	"errors"
	"io"

	"github.com/mosaik-go/mosaik/groups/internal/snap"
	"github.com/mosaik-go/mosaik/groups/logstore"
)

var errNoScratch = errors.New("the group's store cannot hold temporary files")

// newScratch returns an empty set of temporary files in the group's store.
func (gs *groupStore) newScratch() (logstore.Scratch, error) {
	if s, ok := gs.cfg.Storage.(logstore.Scratcher); ok {
		return s.NewScratch()
	}
	return nil, errNoScratch
}

// closeScratch removes temporary files.
func (gs *groupStore) closeScratch(files io.Closer) {
	if err := files.Close(); err != nil {
		gs.logger.Warn("cannot delete the temporary files of a backup; the next start tries again", "err", err)
	}
}

// keepParts returns temporary files with stored parts of the group.
func (gs *groupStore) keepParts(refs []snap.PartRef) (logstore.Scratch, error) {
	scratch, err := gs.newScratch()
	if err != nil {
		return nil, err
	}
	for _, ref := range refs {
		// The backup reports a missing part as damaged when it gets there, or skips it.
		if err := scratch.KeepPart(gs.storedAs, ref.Hash); err != nil && !errors.Is(err, logstore.ErrNoImage) {
			gs.closeScratch(scratch)
			return nil, err
		}
	}
	return scratch, nil
}
