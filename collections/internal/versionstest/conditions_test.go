package versionstest

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/mosaik-go/mosaik/collections"
)

// amount decodes its zero value as a value with another encoding, like an unset decimal.
type amount struct{ digits string }

func (a amount) MarshalBinary() ([]byte, error) { return []byte(a.digits), nil }

func (a *amount) UnmarshalBinary(b []byte) error {
	a.digits = string(b)
	if len(b) == 0 {
		a.digits = "0"
	}
	return nil
}

// letters is encoded in the random order of a map.
type letters struct{ set map[rune]bool }

func (s letters) MarshalBinary() (b []byte, _ error) {
	for r := range s.set {
		b = append(b, byte(r))
	}
	return b, nil
}

func (s *letters) UnmarshalBinary(b []byte) error {
	s.set = make(map[rune]bool)
	for _, r := range string(b) {
		s.set[r] = true
	}
	return nil
}

func lettersOf(text string) (s letters) {
	check(s.UnmarshalBinary([]byte(text)))
	return s
}

// checkConditions stores a value, and makes each conditional write with the value that it reads back, and with another value.
func checkConditions[V any](t *testing.T, stored, other V) {
	simulate(t, fmt.Sprintf("%T", stored), func(t *testing.T, l *lab) {
		m, client := release[V](l, 0), must(collections.NewMapClient[string, V](l.Node(1), "m"))
		writes := map[string]func(ctx context.Context, old V) bool{
			"CompareAndSwap":   func(ctx context.Context, old V) bool { return must(m.CompareAndSwap(ctx, "k", old, other)).OK },
			"CompareAndDelete": func(ctx context.Context, old V) bool { return must(m.CompareAndDelete(ctx, "k", old)).OK },
			"client":           func(ctx context.Context, old V) bool { return must(client.CompareAndSwap(ctx, "k", old, other)).OK },
			"Apply": func(ctx context.Context, old V) bool {
				return must(m.Apply(ctx, collections.MapWrite[string, V]{If: []collections.Condition[string, V]{{Key: "k", Value: old}}, Delete: []string{"k"}})).OK
			},
		}
		for name, write := range writes {
			for _, ctx := range []context.Context{l.ctx, collections.WithIdempotencyKey(l.ctx, name)} {
				must(m.Put(l.ctx, "k", stored))
				read, _ := m.Get("k")
				if write(l.ctx, other) || !write(ctx, read) {
					t.Errorf("%s accepts another value, or rejects the value that was read", name)
				}
			}
		}
		list := must(collections.NewVec[V](l.Node(0), "v"))
		must(list.PushBack(l.ctx, stored))
		read, _ := list.Front()
		if !list.Contains(read) || list.Contains(other) || !must(must(collections.NewVecClient[V](l.Node(1), "v")).CompareAndRemove(l.ctx, 0, read)).OK {
			t.Error("the list does not find the element that was read")
		}
	})
}

func TestConditionOnWhatWasRead(t *testing.T) {
	type account struct {
		Nonce   int
		Balance amount
	}
	checkConditions(t, account{Nonce: 1}, account{Nonce: 2})
	checkConditions(t, lettersOf("abcdefghijklmnopqrstuvwxyz"), lettersOf(strings.ToUpper("abcdefghijklmnopqrstuvwxyz")))

	// A later release has written field 9 before the member of the oneof. This release writes unknown fields last.
	unknown := []byte{9 << 3, 7}
	later := new(structpb.Value)
	later.ProtoReflect().SetUnknown(append(unknown, must(proto.Marshal(structpb.NewBoolValue(true)))...))
	checkConditions(t, later, structpb.NewBoolValue(false))
}
