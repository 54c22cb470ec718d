package groups

import (
	"errors"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/id"
)

// A stored schema survives a round trip, and a truncated schema or an unknown version is rejected.
func TestStoredSchemaRoundTrip(t *testing.T) {
	t.Parallel()
	type command struct{ A int }
	for _, s := range []schema{
		schemaOf(codec.Must(codec.For[command]()), id.Of("machine")),
		schemaOf(codec.Must(codec.CBOR[command]()), id.Of("machine")),
		{codec: "own/1", fingerprint: id.Of("own")},
		{},
	} {
		s.program = nil // not stored
		stored, err := s.checkStored(nil)
		if err != nil {
			t.Fatal(err)
		}
		if back, err := decodeSchema(stored); err != nil || back != s {
			t.Errorf("%v came back as %v, %v", s, back, err)
		}
		if again, err := s.checkStored(stored); err != nil || string(again) != string(stored) {
			t.Errorf("%v: %q, %v", s, again, err)
		}
		for n := 1; n < 1+2*id.Size+1+len(s.codec); n++ {
			if _, err := s.checkStored(stored[:n]); !errors.Is(err, ErrSchemaMismatch) {
				t.Errorf("%d bytes: %v", n, err)
			}
		}
		stored[0]++
		if _, err := s.checkStored(stored); !errors.Is(err, ErrSchemaMismatch) {
			t.Errorf("unknown version: %v", err)
		}
	}
	old := append(append([]byte{1}, make([]byte, id.Size)...), "\x05own/1int"...)
	if s, err := decodeSchema(old); err != nil || s != (schema{codec: "own/1", description: "int", untyped: true}) {
		t.Errorf("version 1: %+v, %v", s, err)
	}
	machine := strings.Repeat("\x07", id.Size)
	now := schema{codec: "own/1", description: "int", signature: id.ID([]byte(machine))}
	for version, s := range map[string]schema{"\x03": now, "\x02": {codec: now.codec, description: now.description, signature: now.signature, untyped: true}} {
		if got, want := string(s.encode()), version+strings.Repeat("\x00", id.Size)+machine+"\x05own/1int"; got != want {
			t.Errorf("%v is written as %q, want %q", s, got, want)
		}
	}
	a, b := schema{codec: "own/1", fingerprint: id.Of("a")}, schema{codec: "own/1", fingerprint: id.Of("b")}
	if a.canRead(b) || a.canRead(schema{codec: "own/2", fingerprint: a.fingerprint}) || a.String() != "own/1 with schema "+a.fingerprint.Short() {
		t.Errorf("%v and %v", a, b)
	}
}

// Both sides of an incompatible pair of schemas report the difference.
func TestIncompatibleSchemas(t *testing.T) {
	t.Parallel()
	type v1 struct{ From, To uint32 }
	type v2 struct {
		From, To uint32
		Note     string
	}
	type v2b struct {
		From, To uint32
		Reason   string
	}
	type text struct {
		From string
		To   uint32
	}
	one, two := schemaOf(codec.Must(codec.For[v1]()), id.ID{}), schemaOf(codec.Must(codec.For[v2]()), id.ID{})
	for _, x := range []struct {
		a, b schema
		want string
	}{
		{two, schemaOf(codec.Must(codec.For[v2b]()), id.ID{}), " is written and not read"},
		{one, schemaOf(codec.Must(codec.For[text]()), id.ID{}), "field From is written as "},
		{one, schemaOf(codec.Must(codec.CBOR[v1]()), id.ID{}), `"cbor/1"`},
		{schema{codec: "own", fingerprint: id.Of("a")}, schema{codec: "own", fingerprint: id.Of("b")}, "of schema"},
	} {
		for _, err := range []error{x.a.checkCompatible(x.b.commands()), x.b.checkCompatible(x.a.commands())} {
			if err == nil || !strings.Contains(err.Error(), x.want) {
				t.Errorf("%v and %v: %v", x.a, x.b, err)
			}
		}
		if err := x.a.checkCompatible(x.a.commands()); err != nil {
			t.Errorf("%v with itself: %v", x.a, err)
		}
	}
	if one.checkCompatible(two.commands()) != nil || two.checkCompatible(one.commands()) != nil {
		t.Error("a type with one more field is reported as incompatible")
	}
}

func FuzzSchemaOfALog(f *testing.F) {
	f.Add(schemaOf(codec.Must(codec.For[int]()), id.Of("machine")).encode())
	f.Fuzz(func(t *testing.T, stored []byte) {
		if s, err := decodeSchema(stored); err == nil {
			if back, err := decodeSchema(s.encode()); err != nil || back != s {
				t.Fatalf("%v came back as %v, %v", s, back, err)
			}
		}
	})
}
