package codec_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/internal/base/stateform"
)

func TestHomeIsNotAClippedView(t *testing.T) {
	type state struct {
		Before, All, After []int
		Best               *int
	}
	all := append(make([]int, 0, 8), 1, 2)
	got := restored[state](t, &state{all[:2:2], all, all[:2:3], &all[1]})
	if got.Best != &got.All[1] || cap(got.All) != 8 {
		t.Errorf("got %+v with the capacity %d", got, cap(got.All))
	}
}

func TestHomeInVariableThatIsAField(t *testing.T) {
	type owner struct {
		ID    int
		State struct {
			N     int
			P     *int
			Owner *owner
		}
	}
	o := &owner{ID: 1}
	o.State.P, o.State.Owner = &o.State.N, o
	got := new(owner).State
	if err := restore(save(t, &o.State), &got); err != nil || got.P != &got.N {
		t.Errorf("got %+v, %v", got, err)
	}
}

// A list whose sentinel is a copy would never end.
func TestHomeLostByAnotherVersion(t *testing.T) {
	type list struct{ Root listNode }
	type state struct {
		List *list
		All  []int
		Best *int
	}
	v := state{List: new(list), All: []int{1, 2}}
	v.List.Root.Next, v.Best = &v.List.Root, &v.All[1]
	saved := save(t, &v)
	for name, err := range map[string]error{
		"container by value": restore(saved, new(struct {
			List list
			All  []int
			Best *int
		})),
		"field by pointer": restore(saved, new(struct {
			List *struct{ Root *listNode }
			All  []int
			Best *int
		})),
		"elements by pointer": restore(saved, new(struct {
			List *list
			All  []*int
			Best *int
		})),
	} {
		if !errors.Is(err, codec.ErrLoss) {
			t.Errorf("%s: got %v, want ErrLoss", name, err)
		}
	}
	got := restored[struct {
		List *list
		All  []*int
		Best int
	}](t, &v)
	if got.Best != 2 {
		t.Errorf("a pointer that has become a value is %d, want 2", got.Best)
	}
}

func TestHomeOutsideOfItsArray(t *testing.T) {
	var v struct {
		Last *int
		A, B []int
	}
	const start = "mosaik state 2\n\x1d{Last ?i64, A []i64, B []i64}\x00\x05\x01\x02\x02"
	const slices = "\x08\x00\x01\x02\x00\x00\x03\x02\x00"
	const equal, longer = "\x05\x04\x01\x02\x01\x02\x01\x02", "\x06\x04\x01\x02\x02\x02\x04\x01\x02"
	if err := restore([]byte(start+"0."+slices+equal), &v); err != nil || v.Last != &v.B[0] {
		t.Fatalf("got %+v, %v", v, err)
	}
	if restore([]byte(start+"1."+slices+equal), &v) == nil {
		t.Error("restored a pointer past the end of an array")
	}
	if restore([]byte(start+"0."+slices+longer), &v) == nil {
		t.Error("restored a slice that is longer than its array")
	}
}

// caselessKey encodes different values as the same bytes.
type caselessKey struct{ name string }

func (k caselessKey) MarshalBinary() ([]byte, error) { return []byte(strings.ToLower(k.name)), nil }

func (k *caselessKey) UnmarshalBinary(b []byte) error {
	k.name = string(b)
	return nil
}

func TestEqualKeysInLinkedState(t *testing.T) {
	shared := new(1)
	v := map[caselessKey]*int{{"a"}: shared, {"A"}: shared}
	for _, form := range []stateform.Form{stateform.Exact, stateform.Digest} {
		if _, err := saveIn(form, &v); !errors.Is(err, codec.ErrValue) {
			t.Errorf("form %d: got %v, want ErrValue", form, err)
		}
	}
}
