package replica

import (
	"errors"
	"fmt"
	"slices"
	"testing"
)

// commandOf returns a command whose operations all have the value x.
func commandOf[V any](t *testing.T, x V, ops ...Op) *Command {
	typ, c := digestOf[V]()
	text, err := c.Append(nil, &x)
	if err != nil {
		t.Fatal(err)
	}
	cmd := NewCommand(typ.Digest(), slices.Clone(ops)...)
	for i := range cmd.Do {
		if act := cmd.Do[i].Act; act.ReplacesValue() || act == Insert {
			cmd.Do[i].Value = Text(text)
		}
	}
	return &cmd
}

// txnLoss calls TxnFieldLoss on a replica that the caller then discards.
func (v versionedReplica) txnLoss(c *Command) error {
	return v.TxnFieldLoss(LogPosition{Version: v.Applied().Version + 1}, c)
}

// The stored value has the field C, the new value has the field D, and no declared type has both.
func TestFieldLossWithoutSuperset(t *testing.T) {
	put, push, replace := Op{Act: Put, Key: "k"}, Op{Act: Push, Key: "k"}, ListOp(Replace, 0, "")
	for name, c := range map[string]struct {
		kind      Kind
		checks    []Check
		ops       []Op
		want, txn error // of FieldLoss and TxnFieldLoss
	}{
		"a stored row":          {KindTable, nil, []Op{put}, errNoSuperset, errNoSuperset},
		"a new row":             {KindTable, nil, []Op{{Act: Put, Key: "new"}}, nil, nil},
		"a later operation":     {KindTable, nil, []Op{{Act: Put, Key: "new"}, put}, errNoSuperset, errNoSuperset},
		"a true condition":      {KindTable, []Check{{Key: "new"}}, []Op{put}, errNoSuperset, errNoSuperset},
		"a false condition":     {KindTable, []Check{{Key: "k"}}, []Op{put}, nil, nil},
		"a deletion":            {KindTable, nil, []Op{{Act: Delete, Key: "k"}}, nil, nil},
		"a deleted row":         {KindTable, nil, []Op{{Act: Delete, Key: "k"}, put}, errNoSuperset, errNoSuperset},
		"a cleared table":       {KindTable, nil, []Op{{Act: Clear}, put}, nil, nil},
		"a stored element":      {KindList, nil, []Op{replace}, errNoSuperset, errNoSuperset},
		"an index past the end": {KindList, nil, []Op{ListOp(Replace, 1, "")}, nil, nil},
		"an inserted element":   {KindList, nil, []Op{ListOp(Insert, 0, ""), replace}, nil, nil},
		"a moved element":       {KindList, nil, []Op{ListOp(Insert, 0, ""), ListOp(Replace, 1, "")}, nil, errNoSuperset},
		"a stored job":          {KindQueue, nil, []Op{EnqueueOp(push, false, 0)}, errNoSuperset, errNoSuperset},
		"a unique job":          {KindQueue, nil, []Op{EnqueueOp(push, true, 0)}, nil, nil},
		"an imported job":       {KindQueue, nil, []Op{{Act: Push, Key: "k", At: 1}}, errNoSuperset, errNoSuperset},
	} {
		v := versionedReplica{t, New(c.kind)}
		declareVersion[typeABD](v)
		declareVersion[typeABC](v)
		writeValue(v, typeABC{1, 2, 3}, map[Kind]Op{KindTable: put, KindList: {Act: Insert}, KindQueue: push}[c.kind])
		cmd := commandOf(t, typeABD{4, 5, 6}, c.ops...)
		cmd.If = c.checks
		untyped := *cmd
		untyped.Type = 0
		if err := v.FieldLoss(&untyped); err != nil {
			t.Errorf("%s: without a type, got %v", name, err)
		}
		if got, txn := v.FieldLoss(cmd), v.txnLoss(cmd); got != c.want || txn != c.txn {
			t.Errorf("%s: got %v and %v, want %v and %v", name, got, txn, c.want, c.txn)
		}
	}
}

func TestFieldLossInFullSchema(t *testing.T) {
	v := versionedReplica{t, New(KindTable)}
	declareVersion[typeABD](v)
	declareVersion[typeABC](v)
	writeValue(v, typeABC{1, 2, 3}, Op{Act: Put})
	for len(v.schema.Types) < maxTypes { // declarations would compare all pairs of types
		v.schema.Types, v.schema.digests = append(v.schema.Types, v.schema.Types[1]), append(v.schema.digests, 0)
	}
	if err := v.FieldLoss(commandOf(t, typeABD{4, 5, 6}, Op{Act: Put})); !errors.Is(err, errNoRoom) {
		t.Errorf("got %v", err)
	}
	writeValue(v, typeABC{1, 2, 0}, Op{Act: Put})
	if err := v.FieldLoss(commandOf(t, typeABD{4, 5, 6}, Op{Act: Put})); err != nil {
		t.Errorf("the stored value has nothing to lose, but got %v", err)
	}
}

// The latest type has removed the stored field, so its write may drop that field.
func TestFieldLossOfRemovedField(t *testing.T) {
	v := versionedReplica{t, New(KindTable)}
	declareVersion[typeABC](v)
	declareVersion[typeABD](v)
	writeValue(v, typeABC{1, 2, 3}, Op{Act: Put})
	if err := v.FieldLoss(commandOf(t, typeABD{4, 5, 6}, Op{Act: Put})); err != nil {
		t.Error(err)
	}
}

// A write is rejected if the elements of a slice cannot be matched with the stored ones, unless the writer's type has removed the
// fields that these would lose.
func TestFieldLossInSlices(t *testing.T) {
	type (
		short struct{ Lines []typeAB }
		long  struct{ Lines []typeABC }
		noted struct {
			Lines []typeAB
			Note  int8
		}
	)
	put := Op{Act: Put}
	shrunk, grown := short{[]typeAB{{1, 1}}}, short{[]typeAB{{1, 1}, {2, 9}, {3, 1}}}
	for name, c := range map[string]struct {
		declarations []func(versionedReplica)
		rejected     bool
	}{
		"an added field":               {[]func(versionedReplica){declareVersion[short], declareVersion[long]}, true},
		"a removed field":              {[]func(versionedReplica){declareVersion[long], declareVersion[short]}, false},
		"a removed and an added field": {[]func(versionedReplica){declareVersion[long], declareVersion[short], declareVersion[noted]}, false},
	} {
		v := versionedReplica{t, New(KindTable)}
		for _, declare := range c.declarations {
			declare(v)
		}
		writeValue(v, long{[]typeABC{{1, 1, 5}, {2, 1, 20}}}, put)
		cmd := commandOf(t, grown, put)
		if err := v.FieldLoss(cmd); (err != nil) != c.rejected {
			t.Errorf("%s: got %v", name, err)
		}
		cmd.Do = append(commandOf(t, shrunk, put).Do, cmd.Do...)
		if err := v.FieldLoss(cmd); err != nil {
			t.Errorf("%s: each of two writes can be matched with its predecessor, but got %v", name, err)
		}
	}
}

// A transaction must not add an element again whose unknown fields it no longer remembers.
func TestTxnFieldLossOfForgottenValues(t *testing.T) {
	const n = MaxRemoved + 1
	key := func(i int) Text { return Text(fmt.Sprintf("%02d", i)) }
	clearAll, deleteAll, truncate := Op{Act: Clear}, Op{Act: DeleteRange}, ListOp(Truncate, 0, "")
	insert, putLast := ListOp(Insert, 0, ""), Op{Act: Put, Key: key(n - 1)}
	for name, c := range map[string]struct {
		kind    Kind
		unknown int8 // the stored field that the writer's type lacks
		removed bool // the writer's type has removed that field
		value   typeAB
		ops     []Op
		want    error
	}{
		"a cleared element":    {kind: KindList, unknown: 1, ops: []Op{clearAll, insert}, want: errCleared},
		"another element":      {kind: KindList, unknown: 1, value: typeAB{B: 1}, ops: []Op{clearAll, insert}},
		"no unknown fields":    {kind: KindList, ops: []Op{clearAll, insert}},
		"a removed field":      {kind: KindList, unknown: 1, removed: true, ops: []Op{clearAll, insert}},
		"a copy of an element": {kind: KindList, unknown: 1, ops: []Op{insert}},
		"a forgotten element":  {kind: KindList, unknown: 1, ops: []Op{truncate, insert}, want: errTooManyRemoved},
		"a forgotten row":      {kind: KindTable, unknown: 1, ops: []Op{deleteAll, putLast}, want: errTooManyRemoved},
		"a remembered row":     {kind: KindTable, unknown: 1, ops: []Op{deleteAll, {Act: Put, Key: key(0)}}},
		"only a deletion":      {kind: KindTable, unknown: 1, ops: []Op{deleteAll}},
	} {
		v := versionedReplica{t, New(c.kind)}
		if c.removed {
			declareVersion[typeABC](v)
		}
		declareVersion[typeAB](v)
		declareVersion[typeABC](v)
		for i := range n {
			writeValue(v, typeABC{A: int8(i), C: c.unknown}, map[Kind]Op{KindTable: {Act: Put, Key: key(i)}, KindList: ListOp(Insert, Last, "")}[c.kind])
		}
		cmd := commandOf(t, c.value, c.ops...)
		if len(c.ops) == 1 && c.kind == KindTable { // a deletion needs no type
			cmd.Type, cmd.V3 = 0, true
		}
		if err := v.txnLoss(cmd); err != c.want {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}

// The check of a large value must follow the rules of the collection's format, which may be higher than the value needs.
func TestTxnFieldLossKeepsFormat(t *testing.T) {
	for before, want := range map[Format]Format{Format8: Format9, Format10: Format10} {
		r, typ := newDeclared(KindTable, 0)
		r.raiseFormat(before)
		cmd := NewCommand(typ, Op{Act: Put, Key: "k", Value: Text(make([]byte, maxOpBeforeFormat9+1))})
		if err := (versionedReplica{t, r}).txnLoss(&cmd); err != nil || r.Format() != want {
			t.Errorf("a copy in format %d was checked in format %d: %v", before, r.Format(), err)
		}
	}
}
