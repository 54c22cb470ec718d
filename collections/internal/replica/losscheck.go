package replica

import (
	"errors"
	"fmt"
)

// A replica applies a write even if it cannot preserve the fields that the writer's type lacks. A member therefore checks the writes of
// outdated types before it proposes them.

// ReplacesValue reports whether an action may replace a value and then preserves its unknown fields.
func (a Action) ReplacesValue() bool {
	switch a {
	case Put, Edit, PutEphemeral, UpdateEntry, Replace, Push, Schedule, Enqueue, SetValue:
		return true
	default:
		return false
	}
}

// FieldLoss returns an error if a command would now lose a field that was added after its type. It does not change the replica. It
// checks the operations up to the first that makes the keys or indexes of the later ones depend on the state.
func (r *Replica) FieldLoss(c *Command) error {
	typ := r.schema.find(c.Type)
	for i := range c.If {
		if !r.evalCheck(&c.If[i], typ, new(Result)) {
			return nil
		}
	}
	type place struct {
		key   string
		index uint64
	}
	written := make(map[place]Value)
	for i := range c.Do {
		op := c.Do[i].plain()
		at := place{key: op.key}
		old, _ := r.rows.has(op.key)
		switch {
		case op.act == Replace && op.index() < uint64(r.Len()):
			at.index, old = op.index(), r.List().values.Get(int(op.index()))
		case r.kind == KindList, op.act == Clear:
			return nil // only a transaction has such operations before a write; see TxnFieldLoss
		case !op.act.ReplacesValue(), op.act == Enqueue && op.unique():
			continue
		}
		if v, ok := written[at]; ok {
			old = v
		}
		var err error
		if written[at], err = r.schema.checkedMerge(old, Value{op.value, typ}); err != nil {
			return err
		}
	}
	return nil
}

var errNoSuperset = errors.New("no declared type can hold both the stored value and the new one")

// checkedMerge is mergeFields with an error for each loss that it can detect.
func (s *Schema) checkedMerge(old, next Value) (Value, error) {
	if old.Type == 0 {
		return next, nil
	}
	m := s.mergeFields(old, next)
	switch {
	case m.dropsFields:
		return next, errNoSuperset
	case m.merger != nil:
		return m.Value, m.merger.Check([]byte(next.Data), []byte(m.before))
	default:
		return next, nil
	}
}

// fieldProbe detects the losses of a command that is applied to a copy of the replica.
type fieldProbe struct {
	typ      string
	outdated bool
	// removed holds the values that the command has removed beyond MaxRemoved, if its type cannot hold them.
	removed []removedValue
	err     error
}

var errTooManyRemoved = fmt.Errorf("the transaction removes more than %d elements and adds one of them again; use smaller transactions", MaxRemoved)

// TxnFieldLoss is like FieldLoss for any operations, which it applies to a copy that the caller then discards. It also fails if the
// command adds a value again without its unknown fields, because it has removed more than MaxRemoved values.
func (r *Replica) TxnFieldLoss(at LogPosition, c *Command) error {
	r.probe = &fieldProbe{typ: r.schema.Type(r.schema.find(c.Type)), outdated: r.schema.versions.IsOutdated(c.Type)}
	r.Apply(at, c)
	return r.probe.err
}
