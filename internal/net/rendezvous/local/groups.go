package local

import (
	"bytes"
	"iter"
	"slices"

	"github.com/mosaik-go/mosaik/id"
)

// maxGroups limits the groups in a file. It keeps the file far below maxFileSize, which every release enforces, and
// bounds the number of writes of a node that joins thousands of groups.
const maxGroups = 256

// groupPrefixSize is the number of bytes that a file holds of each group id. A collision only makes a node appear to be in a
// further group.
const groupPrefixSize = 8

// groupSet holds the concatenated prefixes of group ids. It is nil if the groups are unknown, and empty if there are none.
type groupSet []byte

// SetGroups sets the groups that Publish writes, and reports whether the file must be published again. The file of a node
// with more than maxGroups groups does not list them.
func (r *Registry) SetGroups(groups iter.Seq[id.ID]) (changed bool) {
	var ids []id.ID
	for group := range groups {
		if len(ids) == maxGroups {
			changed, r.groups = r.groups != nil, nil
			return changed
		}
		ids = append(ids, group)
	}
	slices.SortFunc(ids, id.ID.Compare)
	set := make(groupSet, 0, len(ids)*groupPrefixSize)
	for _, group := range ids {
		set = append(set, group[:groupPrefixSize]...)
	}
	changed, r.groups = r.groups == nil || !bytes.Equal(set, r.groups), set
	return changed
}

// InGroup reports whether the node is in a group. known is false if the file does not list the node's groups, because
// the node has too many.
func (e Entry) InGroup(group id.ID) (in, known bool) {
	for prefix := range slices.Chunk(e.groups, groupPrefixSize) {
		if bytes.Equal(prefix, group[:groupPrefixSize]) {
			return true, true
		}
	}
	return false, e.groups != nil
}
