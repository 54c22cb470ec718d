package member

import (
	"slices"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
)

// A transaction preserves the unknown fields of protobuf messages when it stages a write, because the replicas cannot do that.

// txnMessages is the state of a transaction whose values contain protobuf messages.
type txnMessages struct {
	// removed holds the values with unknown fields that the transaction has removed: by key or, in a list, by their known part.
	removed map[string][]replica.Value
	// overwrittenBytes is the size of the values that the transaction depends on only because it overwrites them.
	overwrittenBytes int
}

// noteRemoved records a value that the transaction has removed from its copy.
func (t *txn) noteRemoved(c *replica.Change) {
	typ := t.copy.data.Schema().Type(c.Old.Type)
	isRemoval := c.Kind == replica.ChangeDeleted || c.Kind == replica.ChangeRemoved
	if !isRemoval || t.Types.UnknownField(typ, c.Old.Data) == "" {
		return
	}
	key, ok := c.Key, true
	if t.Kind.Rows == replica.KindList {
		key, ok = t.Types.KnownPart(typ, c.Old.Data)
	}
	if ok {
		t.messages.removed[key] = append(t.messages.removed[key], c.Old)
	}
}

// preserveMessages extends the values of a command by the unknown fields of the values that they replace.
func (t *txn) preserveMessages(cmd *replica.Command, now int64) (err error) {
	cmd.Do = slices.Clone(cmd.Do)
	for i := 0; i < len(cmd.Do) && err == nil; i++ {
		if op := &cmd.Do[i]; engine.Overwrites(op) || op.Act == replica.Insert {
			old := t.replacedBy(op, now)
			op.Value, err = t.Types.Preserve(t.copy.data.Schema().Type(old.Type), old.Data, op.Value)
		}
	}
	return err
}

// replacedBy returns the value that an operation overwrites or adds again, or the zero Value.
func (t *txn) replacedBy(op *replica.Op, now int64) (old replica.Value) {
	data, key := t.copy.data, string(op.Key)
	switch {
	case op.Act == replica.Insert:
		return t.takeRemovedElement(op.Value)
	case op.Act == replica.Replace:
		if op.Index() < uint64(data.Len()) {
			old = data.List().Get(int(op.Index()))
		}
		return old
	case t.Kind.Rows == replica.KindTable:
		t.dependOnOverwritten(key, now)
		if row, _ := data.Table().Get(key); row.Expires == 0 || row.Expires > now {
			old = row.Value
		}
	default:
		old, _ = data.Value(key)
	}
	if removed := t.messages.removed[key]; old.Type == 0 && len(removed) > 0 {
		old = removed[len(removed)-1]
	}
	return old
}

// takeRemovedElement returns the removed element of a list that a value adds again, or the zero Value.
func (t *txn) takeRemovedElement(value replica.Text) (old replica.Value) {
	if len(t.messages.removed) == 0 {
		return old
	}
	own := t.Types.Pin().Row.Value
	known, _ := t.Types.KnownPart(own, string(value))
	removed := t.messages.removed[known]
	i := 0
	if t.Types.UnknownField(own, string(value)) != "" { // it must not get the fields of an equal element too
		i = slices.IndexFunc(removed, func(v replica.Value) bool {
			return t.Types.Equals(t.copy.data.Schema().Type(v.Type), v.Data, string(value))
		})
	}
	if i >= 0 && i < len(removed) {
		old = removed[i]
		t.messages.removed[known] = slices.Delete(removed, i, i+1)
	}
	return old
}

// dependOnOverwritten is dependOn for a row that the transaction's function may not have read. If a check would not fit into the
// command or cannot describe the value, the transaction depends on the whole collection instead.
func (t *txn) dependOnOverwritten(key string, now int64) {
	if _, known := t.readSet[key]; known || t.readsAll {
		return
	}
	row, _ := t.base.Table().Get(key)
	_, err := t.Types.CheckValue(t.base.Schema().Type(row.Value.Type), row.Value.Data)
	t.messages.overwrittenBytes += len(key) + len(row.Value.Data)
	t.readsAll = err != nil || t.messages.overwrittenBytes > groups.MaxCallBytes/16
	t.dependOn(key, now)
}
