package groups_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
	"uuid"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/anypb"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/prototest"
	google "github.com/mosaik-go/mosaik/internal/testutil/uuid"
	"github.com/mosaik-go/mosaik/testnet"
)

// textLog is like commandLog, but formats its commands with a function.
type textLog[C any] struct {
	groups.Snapshots
	lines  []string
	format func(C) string
}

func (*textLog[C]) Signature() id.ID          { return id.Of("textLog") }
func (l *textLog[C]) Query(struct{}) []string { return slices.Clone(l.lines) }

func (l *textLog[C]) Apply(_ groups.ApplyContext, cmd C) []string {
	l.lines = append(l.lines, "{"+strings.TrimSpace("a b "+l.format(cmd))+"}")
	return nil
}

// programOf returns a program whose commands hold an amount and a note.
func programOf[C any](command func(int64, string) C, format func(C) string, own ...groups.Option) joinFunc {
	return func(t *testing.T, net *mosaik.Network, key groups.Key, opts ...groups.Option) versionedMember {
		t.Helper()
		g, err := groups.Join(net, key, func() *textLog[C] {
			l := &textLog[C]{format: format}
			l.Snapshots = groups.SnapshotsOf(&l.lines)
			return l
		}, append(opts, own...)...)
		if err != nil {
			t.Fatal(err)
		}
		return typedMember[C]{g, command}
	}
}

// The note of a bid is as many stars as its refund.
var (
	joinBidV1 = programOf(func(n int64, _ string) *prototest.BidV1 { return &prototest.BidV1{Amount: n} },
		func(b *prototest.BidV1) string { return fmt.Sprint(b.Amount) })
	joinBidV2 = programOf(func(n int64, note string) *prototest.BidV2 {
		return &prototest.BidV2{Amount: n, Refund: int64(len(note))}
	},
		func(b *prototest.BidV2) string { return fmt.Sprint(b.Amount, " ", strings.Repeat("*", int(b.Refund))) })
)

// A new field of a protobuf message is accepted once all members have it.
func TestNewProtobufField(t *testing.T) {
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		c := newDurableGroup(t, net)
		c.start(joinBidV1, joinBidV1, joinBidV1)
		c.pay(10, "")
		c.crash()
		c.start(joinBidV2, joinBidV1, joinBidV2)
		c.pay(20, "")
		wantUnsupportedByMember(t, c.gs[2], 30, "*", "test.Bid.refund", "runs an older program")
		equal(t, "Supports", c.gs[0].takes(30, "*"), false)
		c.crash()
		c.start(joinBidV2, joinBidV2, joinBidV2)
		net.WaitFor("the new type", func() bool { return c.gs[2].takes(40, "**") })
		c.pay(40, "**")

		net.Kill(1)
		net.Restart(1)
		c.join(1, joinBidV1)
		net.WaitFor("the old program to fail", func() bool { return errors.Is(c.gs[1].Status().Failed, groups.ErrSchemaMismatch) })
	})
}

// payProgram returns a program whose commands nest a message, which has the amount and a fee of one for each character of the note.
func payProgram[M proto.Message](nest func(amount int64, fee *int64) M) joinFunc {
	return programOf(func(n int64, note string) M {
		if note == "" {
			return nest(n, nil)
		}
		return nest(n, new(int64(len(note))))
	}, func(cmd M) string {
		inner := cmd.ProtoReflect().New()
		cmd.ProtoReflect().Range(func(_ protoreflect.FieldDescriptor, v protoreflect.Value) bool {
			if packed, ok := v.Message().Interface().(*anypb.Any); ok {
				return packed.UnmarshalTo(inner.Interface()) == nil
			}
			inner = v.Message()
			return true
		})
		fields, fee := inner.Descriptor().Fields(), int64(0)
		if f := fields.ByName("fee"); f != nil {
			fee = inner.Get(f).Int()
		}
		return fmt.Sprint(inner.Get(fields.ByName("amount")).Int(), " ", strings.Repeat("*", int(fee)))
	})
}

// nestIn returns an empty message like inner, with inner in the given field.
func nestIn[M proto.Message](field protoreflect.Name, inner M) M {
	outer, nested := inner.ProtoReflect().New(), proto.Message(inner)
	if field == "any" {
		nested, _ = anypb.New(inner) // the message is valid
	}
	outer.Set(outer.Descriptor().Fields().ByName(field), protoreflect.ValueOfMessage(nested.ProtoReflect()))
	return outer.Interface().(M)
}

// That also holds for a field in a message with the delimited encoding, or in an Any whose type the command has.
func TestNewFieldInNestedMessage(t *testing.T) {
	for _, field := range []protoreflect.Name{"nested", "delimited", "any"} {
		older := payProgram(func(n int64, _ *int64) *prototest.PayV1 { return nestIn(field, &prototest.PayV1{Amount: &n}) })
		newer := payProgram(func(n int64, fee *int64) *prototest.PayV2 {
			return nestIn(field, &prototest.PayV2{Amount: &n, Fee: fee})
		})
		t.Run(string(field), func(t *testing.T) {
			simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
				c := newDurableGroup(t, net)
				c.start(older, older, older)
				c.pay(10, "")
				c.crash()
				c.start(newer, older, newer)
				c.pay(20, "")
				wantUnsupportedByMember(t, c.gs[2], 30, "*", "test.Pay", "runs an older program")
				c.crash()
				c.start(newer, newer, newer)
				net.WaitFor("the new type", func() bool { return c.gs[2].takes(40, "**") })
				c.pay(40, "**")
			})
		})
	}
}

// The log of a group stays readable when its program moves from google/uuid to Go's uuid.
func TestCommandsMoveToStandardUUID(t *testing.T) {
	older := programOf(func(n int64, _ string) google.UUID { return google.UUID{byte(n)} }, func(u google.UUID) string { return fmt.Sprint(u[0]) })
	newer := programOf(func(n int64, _ string) uuid.UUID { return uuid.UUID{byte(n)} }, func(u uuid.UUID) string { return fmt.Sprint(u[0]) })
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		c := newDurableGroup(t, net)
		c.start(older, older, older)
		c.pay(10, "")
		for amount := range 2 {
			c.crash()
			c.start(newer, newer, newer)
			c.compare()
			c.pay(20+amount, "")
		}
	})
}

// transactionFields are the fields of the types named transaction, which stand for versions of one type in a library.
type transactionFields = struct {
	Amount int64
	Kind   string
}

// transactionProgram returns a program with transactions of type T. It cannot decode a negative amount, or the kind unknown.
func transactionProgram[T ~transactionFields](unknown string, opts ...codec.Option) joinFunc {
	codec.Register[T]("json", json.Marshal, func(data []byte, v any) error {
		err := json.Unmarshal(data, v)
		if tx := transactionFields(*v.(*T)); tx.Amount < 0 || tx.Kind == unknown {
			return errors.New("transaction type not supported")
		}
		return err
	})
	return programOf(func(n int64, kind string) T { return T{n, kind} },
		func(tx T) string { return fmt.Sprint(transactionFields(tx).Amount, " ", transactionFields(tx).Kind) },
		groups.WithCodec(codec.Must(codec.For[T](opts...))))
}

func transactionPrograms() (withoutCodec, older, newer joinFunc) {
	{
		type transaction transactionFields
		withoutCodec, older = transactionProgram[transaction]("blob", codec.Unregistered[transaction]()), transactionProgram[transaction]("blob")
	}
	type transaction transactionFields
	return withoutCodec, older, transactionProgram[transaction]("never")
}

// A member that cannot decode a command which others apply fails, and applies it after its upgrade.
func TestCommandThatOnlySomeMembersDecode(t *testing.T) {
	_, older, newer := transactionPrograms()
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		c := newDurableGroup(t, net)
		c.start(newer, newer, older)
		c.pay(10, "")
		wantError(t, c.gs[0].pay(-1, ""), groups.ErrNotApplied, codec.ErrValue)
		c.pay(20, "")

		mustPay(t, c.gs[0], 30, "blob")
		c.want = append(c.want, "a b 30 blob")
		net.WaitFor("the old member to fail", func() bool { return c.gs[2].Status().Failed != nil })
		if err := c.gs[2].Status().Failed; !strings.Contains(err.Error(), "transaction type not supported") {
			t.Errorf("the member has failed with %v", err)
		}
		c.crash()
		c.start(newer, newer, newer)
		c.pay(40, "")
	})
}

// The log and the backups of a group stay readable when a type gets a codec. Members with and without it do not mix.
func TestCommandTypeGetsCodec(t *testing.T) {
	withoutCodec, _, withCodec := transactionPrograms()
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		c := newDurableGroup(t, net)
		c.start(withoutCodec, withoutCodec, withoutCodec)
		c.pay(10, "cash")

		net.Kill(2)
		net.Restart(2)
		c.join(2, withCodec)
		time.Sleep(10 * time.Second)
		if s := c.gs[2].Status(); s.Online || !strings.Contains(s.String(), "schema mismatch") {
			t.Errorf("the member with the codec is not rejected:\n%s", s)
		}
		c.crash()
		c.start(withoutCodec, withoutCodec, withoutCodec) // the store still suits the former program
		c.pay(20, "cash")

		for amount := range 2 {
			c.crash()
			c.start(withCodec, withCodec, withCodec)
			c.compare()
			c.pay(30+amount, "card")
		}
	})
}

// keeper is a state machine whose state is any type.
type keeper[S any] struct {
	groups.Snapshots
	state S
	apply func(*S, int64) int64
}

func (*keeper[S]) Signature() id.ID                             { return id.Of("keeper") }
func (k *keeper[S]) Apply(_ groups.ApplyContext, n int64) int64 { return k.apply(&k.state, n) }
func (k *keeper[S]) Query(struct{}) int64                       { return k.apply(&k.state, 0) }

func joinKeeper[S any](net *mosaik.Network, key groups.Key, initial func() S, apply func(*S, int64) int64) (*counterGroup, error) {
	return groups.Join(net, key, func() *keeper[S] {
		k := &keeper[S]{state: initial(), apply: apply}
		k.Snapshots = groups.SnapshotsOf(&k.state)
		return k
	}, groups.WithRetention(groups.Retention{Keep: 5, MaxEntries: 20}))
}

// A program whose state has a further field restores the snapshots of the earlier program, and saves the same bytes.
func TestSnapshotsOfTwoVersions(t *testing.T) {
	type stateV1 struct{ Counts, Unused map[int64]int32 }
	type stateV2 struct {
		Refunds        []string
		Unused, Counts map[int64]int64
	}
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		key := groups.RandomKey()
		old, err := joinKeeper(net.Node(0), key, func() stateV1 { return stateV1{map[int64]int32{}, map[int64]int32{}} },
			func(s *stateV1, n int64) int64 { s.Counts[n%7] += int32(n); return int64(s.Counts[1]) })
		if err != nil {
			t.Fatal(err)
		}
		within(t, time.Minute, "online", old.When().Online)
		for n := range int64(100) {
			execute(t, old, n)
		}
		net.WaitFor("the compaction", func() bool { return old.Status().LogCut })
		upgraded, err := joinKeeper(net.Node(1), key, func() stateV2 { return stateV2{nil, map[int64]int64{}, map[int64]int64{}} },
			func(s *stateV2, n int64) int64 {
				s.Unused[1] = 1 // panics if the restored map is nil
				delete(s.Unused, 1)
				s.Counts[n%7] += n
				return s.Counts[1]
			})
		if err != nil {
			t.Fatal(err)
		}
		within(t, time.Minute, "online", upgraded.When().Online)
		equal(t, "the result", execute(t, upgraded, 1).Value, 751)
		var backups [2]bytes.Buffer
		for i, g := range []*counterGroup{old, upgraded} {
			if _, err := g.Backup(t.Context(), &backups[i]); err != nil {
				t.Fatal(err)
			}
			if want := "{Counts map[u64]u64}"; !strings.Contains(backups[i].String(), want) {
				t.Errorf("the state of member %d is not saved as %s", i, want)
			}
		}
	})
}

func TestSnapshotsOfMisuse(t *testing.T) {
	simulated(t, 1, func(t *testing.T, net *testnet.Sim) {
		_, err := joinKeeper(net.Node(0), groups.RandomKey(), func() chan int { return nil }, nil)
		wantError(t, err, codec.ErrType)
		_, err = groups.Join(net.Node(0), groups.RandomKey(), func() *keeper[int] { return new(keeper[int]) })
		if !strings.Contains(fmt.Sprint(err), "SnapshotsOf") {
			t.Errorf("a state machine that has not set its Snapshots joins with %v", err)
		}
	})
}
