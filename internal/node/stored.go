package node

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
)

// StoredGroup is a group in one of a node's durable stores.
type StoredGroup struct {
	ID       id.ID
	Name     string // such as "log orders"; empty if the store does not record it
	Restored bool   // the store holds a backup that no program has opened
	Dir      string // the directory of the store; empty if it is unknown
}

// StartGroups attaches the group service, and makes it list the groups in Config.Storage. Package groups sets this variable.
var StartGroups func(*Node) error

// LoadStoredGroups returns the ids of the groups in Config.Storage. If there are any, it starts the group service, which then
// reports them although the node has not joined a group.
func (n *Node) LoadStoredGroups() ([]id.ID, error) {
	lister, ok := n.Storage.(logstore.Lister)
	if !ok {
		return nil, nil
	}
	all, err := lister.Groups()
	if err == nil && len(all) > 0 && StartGroups != nil {
		err = StartGroups(n)
	}
	if err != nil {
		return nil, fmt.Errorf("list the groups of the store: %w", err)
	}
	return all, nil
}

// UnusedCollections returns a function that reports whether a node's copy of a group belongs to a run-time collection that is deleted
// or not yet created. The function reads the definitions once, at its first call. It returns false unless both nodes are storage nodes,
// because a program may keep its own data under the same name.
func (n *Node) UnusedCollections() func(group id.ID, holder id.PeerID) bool {
	list := n.ListUnused.Load()
	if list == nil {
		return func(id.ID, id.PeerID) bool { return false }
	}
	once := sync.OnceValues(*list)
	return func(group id.ID, holder id.PeerID) bool {
		groups, storageNodes := once()
		return groups[group] && slices.Contains(storageNodes, holder)
	}
}

// UnjoinedGroups returns the stored groups that the node has not joined since it started. The result is empty until the node
// has joined a group or called [Node.LoadStoredGroups].
func (n *Node) UnjoinedGroups() (groups []StoredGroup) {
	_ = withService(n, func(_ context.Context, s interface{ UnjoinedGroups() []StoredGroup }) error {
		groups = s.UnjoinedGroups()
		return nil
	})
	return groups
}

// StoreTag is the tag of a node with a durable store. Its groups may outlast its peer entry, so new members keep waiting for it.
const StoreTag = "mosaik-store"

// allTags returns the tags with which the node starts.
func (c *Config) allTags() []string {
	if c.Storage == nil || !c.Storage.Durable() {
		return c.Tags
	}
	return append(slices.Clip(c.Tags), StoreTag)
}
