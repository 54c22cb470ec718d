package codec_test

import (
	"bytes"
	"errors"
	"os"
	"reflect"
	"testing"
	"uuid"

	"pgregory.net/rapid"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	google "github.com/mosaik-go/mosaik/internal/testutil/uuid"
)

type identified[U comparable] struct {
	ID     U
	Parent *U
	ByID   map[U][]U
}

func identifiedOf[U ~[16]byte](ids [][16]byte) (v identified[U]) {
	v.ID, v.ByID = U(ids[0]), make(map[U][]U)
	for i, id := range ids {
		v.ByID[U(id)] = []U{U(ids[i/2])}
		if i == 1 {
			v.Parent = new(U(id))
		}
	}
	return v
}

var uuidLists = rapid.SliceOfN(rapid.Make[[16]byte](), 1, 4)

// checkSameEncoding requires that programs with the two codecs cannot tell each other apart.
func checkSameEncoding[A, B any](t *rapid.T, a codec.Codec[A], b codec.Codec[B], x A, y B) {
	want, err1 := a.Append(nil, &x)
	got, err2 := b.Append(nil, &y)
	var read B
	err := errors.Join(err1, err2, b.Decode(want, &read))
	isSameType := a.Name() == b.Name() && a.Fingerprint() == b.Fingerprint()
	if err != nil || !isSameType || !bytes.Equal(got, want) || !reflect.DeepEqual(read, y) {
		t.Fatalf("%s: got %x, want %x as %s: %v", codec.Description(b), got, want, codec.Description(a), err)
	}
}

func TestFormerUUIDs(t *testing.T) {
	older, newer := codec.Must(codec.For[identified[google.UUID]]()), codec.Must(codec.For[identified[uuid.UUID]]())
	oldKey, newKey := codec.Must(codec.Key[google.UUID]()), codec.Must(codec.Key[uuid.UUID]())
	rapid.Check(t, func(t *rapid.T) {
		ids := uuidLists.Draw(t, "ids")
		before, after := identifiedOf[google.UUID](ids), identifiedOf[uuid.UUID](ids)
		checkSameEncoding(t, older, codec.Former(newer, codec.Description(older)), before, after)
		checkSameEncoding(t, oldKey, codec.Former(newKey, codec.Description(oldKey)), before.ID, after.ID)
		// What a program has stored with Go's type keeps its encoding too.
		checkSameEncoding(t, codec.Must(codec.For[identified[[16]byte]]()), newer, identifiedOf[[16]byte](ids), after)

		var restored identified[uuid.UUID]
		var saved bytes.Buffer
		from, err1 := codec.StateOf(&before)
		to, err2 := codec.StateOf(&restored)
		frozen, err3 := from.Freeze()
		_, err4 := frozen.WriteTo(&saved)
		if err := errors.Join(err1, err2, err3, err4, to.Restore(&saved)); err != nil || !reflect.DeepEqual(restored, after) {
			t.Fatalf("restored %v and %v, want %v", restored, err, after)
		}
	})
	_, err := codec.Resolve(newer, codec.Description(older))
	checkErrorText(t, err, codec.ErrIncompatible, "codec.RegisterUUID")
}

// The call affects the whole process, so the test runs in another one.
func TestRegisterUUID(t *testing.T) {
	if os.Getenv("REGISTER_UUID") == "" {
		cmd := proctest.Self("REGISTER_UUID=1")
		cmd.Args = append(cmd.Args, "-test.run=^"+t.Name()+"$")
		proctest.MustRun(t, cmd)
		return
	}
	codec.RegisterUUID()
	older, newer := codec.Must(codec.For[identified[google.UUID]]()), codec.Must(codec.For[identified[uuid.UUID]]())
	arrays := codec.Must(codec.For[identified[[16]byte]]())
	rapid.Check(t, func(t *rapid.T) {
		ids := uuidLists.Draw(t, "ids")
		before, after := identifiedOf[google.UUID](ids), identifiedOf[uuid.UUID](ids)
		checkSameEncoding(t, older, newer, before, after)
		checkSameEncoding(t, codec.Strict(older), codec.Strict(newer), before, after)
		checkSameEncoding(t, codec.Must(codec.For[google.UUID]()), codec.Must(codec.For[uuid.UUID]()), before.ID, after.ID)
		checkSameEncoding(t, arrays, codec.Former(newer, codec.Description(arrays)), identifiedOf[[16]byte](ids), after)
	})
}
