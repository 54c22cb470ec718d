package replica

import (
	"errors"
	"fmt"
	"slices"
)

// A replica applies a write even if it cannot preserve the fields that the writer's type lacks. A member therefore checks such writes
// before it proposes them.
//
// For example, a row has a Phone, and a program whose type has an Email instead puts a value with one. If no declared type has both
// fields, a replica would drop the Phone, so the member rejects the write.

// ReplacesValue reports whether an action may replace a value and then preserves its unknown fields.
func (a Action) ReplacesValue() bool { return a.has(replacesValue) }

// FieldLoss returns an error if a command would now lose fields; see [Versions.NeedsCheck]. It does not change the replica. It
// checks the operations up to the first that makes the keys or indexes of the later ones depend on the state.
func (r *Replica) FieldLoss(c *Command) error {
	typ, format := r.schema.find(c.Type), max(r.format, c.sizeFormat())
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
		if written[at], err = r.schema.checkedMerge(old, Value{op.value, typ}, format); err != nil {
			return err
		}
	}
	return nil
}

var (
	errNoSuperset = errors.New("no declared type can hold both the stored value and the new one")
	errNoRoom     = fmt.Errorf("%w, and the collection has too many versions of its type; export it and import it into a new collection", errNoSuperset)
)

// checkedMerge is mergeFields with an error for a loss, if the type of next needs a check.
func (s *Schema) checkedMerge(old, next Value, format Format) (_ Value, err error) {
	if old.Type == 0 || next.Type == 0 || !s.versions.NeedsCheck(s.digests[next.Type-1]) {
		return next, nil
	}
	m := s.mergeFields(old, next, format)
	switch {
	case m.dropsFields && lacksRoom(s.Types):
		err = errNoRoom
	case m.dropsFields:
		err = errNoSuperset
	case m.merger != nil:
		err = m.merger.Check([]byte(next.Data), []byte(m.before))
	}
	if err != nil && m.merger != nil { // the loss may concern only fields that the writer has removed
		own := s.Type(next.Type)
		live := s.versions.LiveType(own)
		before, ok := convertExactly(s.Type(m.Type), m.before, live)
		if merger := conversionOf(own, live).merge; ok && merger != nil {
			err = merger.Check([]byte(next.Data), []byte(before))
		}
	}
	return m.Value, err
}

// fieldProbe detects the losses of a command that is applied to a copy of the replica.
type fieldProbe struct {
	typ string
	// forgotten holds the removed elements whose unknown fields the command does not remember, with the reason.
	forgotten map[element]error
	err       error
}

// element identifies a row by its key, or an element of a list by the part of its value that the writer knows.
type element struct{ key, value string }

var (
	errTooManyRemoved = fmt.Errorf("the transaction removes more than %d elements and adds one of them again; use smaller transactions", MaxRemoved)
	errCleared        = errors.New("the transaction clears the list and adds an element again; use Swap, or Remove and Insert")
)

// forget records a removed value, if the probe's type cannot hold it.
func (r *Replica) forget(v removedValue, reason error) {
	typ := r.schema.Type(v.Type)
	if conv := conversionOf(typ, r.probe.typ); conv.err == nil && !conv.fits(v.Data) {
		known, _ := ConvertValue(typ, v.Data, r.probe.typ) // the writer cannot add a value again that it cannot read
		r.probe.forgotten[r.elementOf(v.key, known)] = reason
	}
}

func (r *Replica) elementOf(key, value string) element {
	if r.kind == KindList {
		return element{value: value}
	}
	return element{key: key}
}

// TxnFieldLoss is like FieldLoss for any operations, which it applies to a copy that the caller then discards. It also fails if the
// command adds a removed value again without its unknown fields.
func (r *Replica) TxnFieldLoss(at LogPosition, c *Command) error {
	r.probe = &fieldProbe{typ: r.schema.Type(r.schema.find(c.Type)), forgotten: make(map[element]error)}
	clears := slices.ContainsFunc(c.Do, func(op Op) bool { return op.Act == Clear })
	if clears && r.kind == KindList && r.schema.versions.NeedsCheck(c.Type) {
		for _, v := range r.List().All() {
			r.forget(removedValue{Value: v}, errCleared)
		}
	}
	if c.HasLargeValue() { // the codec has not set the format yet
		r.raiseFormat(max(r.format, Format9))
	}
	r.Apply(at, c)
	return r.probe.err
}
