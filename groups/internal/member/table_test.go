package member

import (
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

func drawOp(t *rapid.T, ids uint64) Op {
	return Op{
		Kind: rapid.SampledFrom([]OpKind{Add, Promote, Demote, Remove}).Draw(t, "kind"),
		Member: wire.Member{
			ID: rapid.Uint64Range(1, ids).Draw(t, "id"), Peer: id.PeerID{rapid.Byte().Draw(t, "peer")},
			Nonce: rapid.Uint64().Draw(t, "nonce"), Preference: rapid.Uint8Range(Normal, Observer).Draw(t, "preference"),
		},
	}
}

// After any sequence of operations, the table has a voter, no removed ID has returned, and ignored operations have
// changed nothing.
func TestTableInvariants(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		voter := wire.Member{ID: 1, Peer: id.PeerID{1}}
		table, replica := newTestTable(voter), newTestTable(voter)
		gone := make(map[uint64]bool)
		for range rapid.IntRange(0, 60).Draw(t, "operations") {
			op := drawOp(t, 8)
			before := rows(table)
			was := table.Get(op.Member.ID) != nil
			did := table.Apply(op)
			if replica.Apply(op) != did {
				t.Fatal("two tables disagree on the same operation")
			}
			if !did && !reflect.DeepEqual(before, rows(table)) {
				t.Fatalf("%+v was ignored but changed %v to %v", op, before, rows(table))
			}
			row := table.Get(op.Member.ID)
			if did {
				switch op.Kind {
				case Add:
					if was || gone[op.Member.ID] || row == nil || row.Voter || row.Member != op.Member {
						t.Fatalf("%+v resulted in %+v", op, row)
					}
				case Promote, Demote:
					if row == nil || row.Voter != (op.Kind == Promote) {
						t.Fatalf("%+v resulted in %+v", op, row)
					}
				case Remove:
					if row != nil || !table.WasRemoved(op.Member.ID) {
						t.Fatalf("%+v resulted in %+v", op, row)
					}
					gone[op.Member.ID] = true
				}
			}
			if table.Voters() < 1 {
				t.Fatalf("no voter is left after %+v", op)
			}
			if table.Len() != len(table.All()) {
				t.Fatal("Len differs from the length of All")
			}
		}
		if !reflect.DeepEqual(rows(table), rows(replica)) {
			t.Fatal("two tables differ after the same operations")
		}
	})
}

func rows(t *Table) (out []Row) {
	for _, r := range t.All() {
		out = append(out, *r)
	}
	return out
}

// The table remembers a bounded number of removed members.
func TestRemovedMembersAreBounded(t *testing.T) {
	t.Parallel()
	table := newTestTable(wire.Member{ID: 1})
	for id := uint64(2); id < maxRemoved+12; id++ {
		if !table.Apply(Op{Kind: Add, Member: wire.Member{ID: id}}) || !table.Apply(Op{Kind: Remove, Member: wire.Member{ID: id}}) {
			t.Fatal(id)
		}
	}
	if table.WasRemoved(2) || !table.WasRemoved(maxRemoved+11) || len(table.removed) != maxRemoved {
		t.Errorf("%d removed members are remembered", len(table.removed))
	}
	if table.Apply(Op{Kind: Add, Member: wire.Member{ID: maxRemoved + 11}}) {
		t.Error("a removed ID was added again")
	}
}

// All sorts by peer ID and member ID. A peer that rejoined has two rows.
func TestAllIsOrdered(t *testing.T) {
	t.Parallel()
	table := newTestTable(wire.Member{ID: 5, Peer: id.PeerID{2}})
	for _, m := range []wire.Member{{ID: 9, Peer: id.PeerID{1}}, {ID: 3, Peer: id.PeerID{2}}, {ID: 4, Peer: id.PeerID{0, 1}}} {
		table.Apply(Op{Kind: Add, Member: m})
	}
	var ids []uint64
	for _, r := range table.All() {
		ids = append(ids, r.ID)
	}
	if !slices.Equal(ids, []uint64{4, 9, 3, 5}) {
		t.Errorf("order %v", ids)
	}
	if !table.Has(id.PeerID{1}) || table.Has(id.PeerID{7}) {
		t.Error("Has returned the wrong result")
	}
}

// Operations survive a round trip, and invalid encodings are rejected.
func TestOpEncoding(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		op := drawOp(t, 1<<60)
		b := Encode(op)
		got, err := Decode(b)
		if err != nil || got != op {
			t.Fatalf("%+v, %v, want %+v", got, err, op)
		}
		for n := range b {
			if _, err := Decode(b[:n]); err == nil {
				t.Fatalf("an operation truncated to %d bytes was accepted", n)
			}
		}
		if _, err := Decode(append(b, 0)); err == nil {
			t.Fatal("a trailing byte was accepted")
		}
	})
	for name, corrupt := range map[string]func([]byte){
		"no kind":            func(b []byte) { b[0] = 0 },
		"unknown kind":       func(b []byte) { b[0] = byte(Remove) + 1 },
		"no member":          func(b []byte) { clear(b[1:9]) },
		"unknown preference": func(b []byte) { b[len(b)-1] = Observer + 1 },
	} {
		b := Encode(Op{Kind: Add, Member: wire.Member{ID: 1}})
		corrupt(b)
		if op, err := Decode(b); err == nil {
			t.Errorf("%s: %+v", name, op)
		}
	}
}

func FuzzOp(f *testing.F) {
	f.Add(Encode(Op{Kind: Add, Member: wire.Member{ID: 1, Peer: id.PeerID{2}, Nonce: 3, Preference: Reluctant}}))
	f.Fuzz(func(t *testing.T, b []byte) {
		if op, err := Decode(b); err == nil && !slices.Equal(Encode(op), b) {
			t.Fatalf("%+v was decoded from non-canonical input %x", op, b)
		}
	})
}

func newTestTable(voter wire.Member) *Table {
	return NewTable([]wire.Member{voter}, NewSessions(0))
}
