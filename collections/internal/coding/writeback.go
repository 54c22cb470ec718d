package coding

import (
	"bytes"
	"cmp"
	"encoding/json"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// A JSON handle writes one version of the value type, but reads values with the fields of other versions. It can write such a value back
// as long as those foreign fields are unchanged, because the replicas preserve them.

// foreignFields converts between the type of a JSON handle and a type with the fields of all versions.
type foreignFields struct {
	versions *replica.Versions
	own      *Codecs

	// The remaining fields are nil if the handle's type has all fields.
	all    codec.Codec[json.RawMessage]
	live   codec.Codec[json.RawMessage] // lacks the fields that the handle's type has removed
	toOwn  *codec.Converter
	merger *codec.Merger
}

// foreignFields returns nil unless the handle has JSON for values, and its type lacks a field of the schema.
func (t *Types) foreignFields() *foreignFields {
	versions := t.versions.Load()
	if _, isJSON := t.Value.(jsonCoder); !isJSON || versions == nil {
		return nil
	}
	f := t.foreign.Load()
	if own := t.Pin(); f == nil || f.versions != versions || f.own != own {
		f = newForeignFields(versions, own)
		t.foreign.Store(f)
	}
	if f.merger == nil {
		return nil
	}
	return f
}

func newForeignFields(versions *replica.Versions, own *Codecs) *foreignFields {
	f := &foreignFields{versions: versions, own: own}
	format, description := own.Value.description()
	all := versions.AllFields()
	c, err := codec.Compare(all, description)
	if err != nil || len(c.Unread()) == 0 {
		return f
	}
	if f.all, err = codec.JSON(format, all); err != nil {
		return f
	}
	if f.live, err = codec.JSON(replica.SplitType(versions.LiveType(own.Row.Value))); err != nil {
		return f
	}
	if f.toOwn, err = codec.Convert(format, all, description); err != nil {
		return f
	}
	if merger, err := codec.Merge(format, description, all); err == nil {
		f.merger = merger
	}
	return f
}

// HasForeignFields reports whether the handle can encode a value only with [Types.EncodeOver].
func (t *Types) HasForeignFields(v any) bool {
	f := t.foreignFields()
	if f == nil {
		return false
	}
	if _, err := t.EncodeValue(v); err == nil {
		return false
	}
	_, err := t.encodeWith(f.all, v)
	return err == nil
}

// EncodeOver is like EncodeValue for a value that replaces seen, which may be nil. It omits the fields of other versions of the type if
// they are equal in both.
func (t *Types) EncodeOver(v, seen any) (string, error) {
	encoded, rejection := t.EncodeValue(v)
	if rejection == nil || seen == nil {
		return encoded, rejection
	}
	f := t.foreignFields()
	if f == nil {
		return "", rejection
	}
	want, err1 := t.encodeWith(f.all, v)
	old, err2 := t.encodeWith(f.all, seen)
	own, err3 := f.toOwn.Append(nil, want)
	got, err4 := f.merger.Append(nil, own, old)
	if cmp.Or(err1, err2, err3, err4) != nil || !bytes.Equal(got, want) {
		return "", rejection
	}
	return string(own), nil
}

// EncodeWithAllFields encodes a value that has foreign fields with the declared type that has all fields, and returns the digest of that
// type. ok is false if the schema has no such type, or if that type cannot hold the value.
func (t *Types) EncodeWithAllFields(v any, s *replica.Schema) (_ replica.Text, digest uint64, ok bool) {
	row, all := t.Pin().Row, t.versions.Load().AllFields()
	for _, row.Value = range s.Types {
		format, description := replica.SplitType(row.Value)
		if c, err := codec.Compare(all, description); err != nil || c.Loss() != nil {
			continue
		}
		if c, err := codec.JSON(format, description); err == nil {
			encoded, err := t.encodeWith(c, v)
			return replica.Text(encoded), row.Digest(), err == nil
		}
	}
	return "", 0, false
}

// Seen returns the stored value to compare with v, which has foreign fields, or nil if there is none. It has the fields that the handle's
// type has removed only if v names one of them, because a write may omit them.
func (t *Types) Seen(v any, typ, data string) any {
	f := t.foreignFields()
	if f == nil || typ == "" {
		return nil
	}
	if _, err := t.encodeWith(f.live, v); err == nil {
		typ, data = f.versions.WithoutRemoved(f.own.Row.Value, typ, data)
	}
	seen := f.own.Value.NewValue()
	if t.DecodeValue(typ, data, seen) != nil {
		return nil
	}
	return seen
}

func (t *Types) encodeWith(c codec.Codec[json.RawMessage], v any) ([]byte, error) {
	return c.Append(nil, new(json.RawMessage(t.Value.(jsonCoder).text(v))))
}
