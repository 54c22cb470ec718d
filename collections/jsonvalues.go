package collections

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/jsonvalue"
)

// This file implements collections whose values are any JSON. To a replica, that is one more value type. A handle with
// another Go type does not declare its type in such a collection, but converts each value to and from JSON.

// canonicalJSON is the codec of JSON values. It stores their canonical form.
type canonicalJSON struct{ codec.Codec[json.RawMessage] }

func newCanonicalJSON() canonicalJSON {
	return canonicalJSON{codec.Must(codec.JSON(jsonvalue.Codec, jsonvalue.Description))}
}

// String returns the description. It implements fmt.Stringer for codec.Description.
func (canonicalJSON) String() string { return jsonvalue.Description }

func (canonicalJSON) Append(dst []byte, v *json.RawMessage) ([]byte, error) {
	if *v == nil {
		return append(dst, "null"...), nil // as in encoding/json
	}
	return appendCanonical(dst, *v)
}

func appendCanonical(dst, text []byte) ([]byte, error) {
	out, err := jsonvalue.Canonical(dst, text)
	if err != nil {
		err = fmt.Errorf("%w: %w", codec.ErrValue, err)
	}
	return out, err
}

// jsonCodecOf returns the codec that converts between JSON and the type typ, which is a type string.
func jsonCodecOf(typ string) (codec.Codec[json.RawMessage], error) {
	if typ == jsonvalue.Type {
		return newCanonicalJSON(), nil
	}
	return codec.JSON(replica.SplitType(typ))
}

// anyCoder is the coder for the value type any, which declares JSON values. It decodes numbers as json.Number.
type anyCoder struct{}

func (anyCoder) description() (name, text string) { return jsonvalue.Codec, jsonvalue.Description }

func (anyCoder) append(dst []byte, v any) ([]byte, error) {
	text, err := json.Marshal(v)
	if err != nil {
		return dst, fmt.Errorf("%w: %w", codec.ErrValue, err)
	}
	return appendCanonical(dst, text)
}

func (anyCoder) decode(src []byte, v any) error {
	d := json.NewDecoder(bytes.NewReader(src))
	d.UseNumber()
	return cannotHold(d.Decode(v))
}

func (anyCoder) resolve(string) (func([]byte, any) error, error) {
	return nil, codec.ErrIncompatible
}

func (anyCoder) newValue() any { return new(any) }

// convertingCoder stores the values of a Go type as JSON. It embeds the coder of the Go type.
type convertingCoder struct {
	coder
	json codec.Codec[json.RawMessage] // converts between JSON and the encoding of the Go type
}

func (convertingCoder) description() (name, text string) {
	return jsonvalue.Codec, jsonvalue.Description
}

func (c convertingCoder) append(dst []byte, v any) ([]byte, error) {
	encoded, err := c.coder.append(nil, v)
	if err != nil {
		return dst, err
	}
	var text json.RawMessage
	if err := c.json.Decode(encoded, &text); err != nil {
		return dst, fmt.Errorf("%w: %w", codec.ErrValue, err)
	}
	return appendCanonical(dst, text)
}

func (c convertingCoder) decode(src []byte, v any) error {
	encoded, err := c.json.Append(nil, (*json.RawMessage)(&src))
	if err == nil {
		err = c.coder.decode(encoded, v)
	}
	return cannotHold(err)
}

// cannotHold returns the error for a JSON value that a Go type cannot hold, or nil if cause is nil.
func cannotHold(cause error) error {
	if cause == nil {
		return nil
	}
	return fmt.Errorf("%w: %w: %v", ErrTypeMismatch, codec.ErrLoss, cause)
}

// hasJSONValues reports whether a schema declares JSON values. No other type is compatible with them.
func hasJSONValues(s *replica.Schema) bool { return s.Declared() && s.Types[0] == jsonvalue.Type }

// adoptsInstead reports whether the latest rejected declaration is from a program that then adopted JSON values.
func adoptsInstead(s *replica.Schema) bool {
	return hasJSONValues(s) && s.Rejected.Key == s.Key && s.Rejected.Priority == s.Priority
}

// adoptJSONValues makes a handle with Go types convert its values to JSON, unless its types are pinned.
func (t *types) adoptJSONValues() {
	if t.current.Load().row.Value == jsonvalue.Type {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.pinned.Load() {
		return
	}
	var value coder = coderOf[json.RawMessage]{newCanonicalJSON()}
	if _, raw := t.value.(coderOf[json.RawMessage]); !raw {
		j, err := codec.LenientJSON(t.value.description())
		if err != nil {
			return // checkSchema reports the mismatch
		}
		value = convertingCoder{t.value, j}
	}
	_ = t.setCodecs(t.key, value, t.current.Load().row.Priority) // it has accepted this key before
}

// converts reports whether the collection has JSON values and the handle's value type cannot hold all of them.
func (t *types) converts() bool {
	c := t.current.Load()
	if c == nil {
		return false
	}
	_, ok := c.value.(convertingCoder)
	return ok
}

// currentDigest returns the digest for a command that may have been built before the handle adopted JSON values. Such a
// command has no values, because encoding a value pins the types.
func (t *types) currentDigest(digest uint64) uint64 {
	if digest != 0 && digest == t.ownDigest {
		return t.digest()
	}
	return digest
}

// preserve returns the value to write instead of encoded, if the write is conditional on the stored value. For JSON
// values, it keeps the members that the handle's type lacks. For other types, the replicas do that.
func (t *types) preserve(typ, stored, encoded string) string {
	if typ == "" || !t.converts() {
		return encoded
	}
	seen, err := t.reencode(typ, stored)
	if err != nil || seen == stored {
		return encoded
	}
	return jsonvalue.Merge(stored, seen, encoded)
}

// goType returns the type string of the Go type that the handle converts JSON values to. It returns an empty string if
// the handle does not convert values.
func (t *types) goType() replica.Text {
	if !t.converts() {
		return ""
	}
	return replica.Text(replica.TypeString(t.value.description()))
}

// settleTypes finds out whether the collection has JSON values, which a handle with Go types must know before it
// encodes its first value. It does not wait for the group if the key or the value cannot be encoded. Both may be nil.
func (c *collection) settleTypes(ctx context.Context, key, value any) error {
	t := c.types
	if t.json || t.pinned.Load() || c.declared.Load() || c.txnOf(ctx) != nil {
		return nil
	}
	_, err := t.encodeKey(key)
	if err == nil && value != nil {
		_, err = t.value.append(nil, value)
	}
	if err != nil {
		return notApplied(err)
	}
	if err = c.ensureDeclared(ctx); err != nil {
		c.instance.metrics.recordWrite(new(result), err)
	}
	return err
}

// prepareRequest converts a request to an operation, after settling the types if the request has a value.
func (c *collection) prepareRequest(ctx context.Context, r *request) (replica.Op, error) {
	if r.value != nil {
		if err := c.settleTypes(ctx, r.key, r.value); err != nil {
			return replica.Op{}, err
		}
	}
	return c.encodeRequest(r)
}

func (c *member) replicasParseJSON(ctx context.Context) bool {
	return c.instance.hasFormat(replica.FormatDeduplicated) || ctx.Value(writeIDKey{}) != nil
}

func (cl *client) replicasParseJSON(ctx context.Context) bool {
	if !cl.passive {
		cl.activateDeduplication(ctx)
	}
	return cl.deduplicates.Load() || ctx.Value(writeIDKey{}) != nil
}

func (t *txn) replicasParseJSON(context.Context) bool {
	return t.instance.hasFormat(replica.FormatDeduplicated)
}

// applyRemoval executes an operation that removes an element and returns it, unless the handle's type cannot hold the
// element.
func (c *collection) applyRemoval(ctx context.Context, op replica.Op) (*result, Version, error) {
	if err := c.settleTypes(ctx, nil, nil); err != nil {
		return new(result), 0, err
	}
	op.Value = c.types.goType()
	if op.Value == "" || c.backend.replicasParseJSON(ctx) {
		return c.applyIdentified(ctx, c.command(op))
	}
	return c.backend.removeJSON(ctx, op)
}

// removeJSON implements backend. It checks the element in a transaction.
func (c *member) removeJSON(ctx context.Context, op replica.Op) (res *result, version Version, err error) {
	if c.txnOf(ctx) != nil { // apply rejects the context of a transaction
		return c.applyIdentified(ctx, c.command(op))
	}
	version, err = c.runTxn(ctx, func(ctx context.Context, t *txn) error {
		res, _, _ = t.applyRemoval(ctx, op) // an error aborts the transaction
		return nil
	})
	if err != nil {
		return new(result), 0, err
	}
	return res, version, nil
}

func (t *txn) removeJSON(ctx context.Context, op replica.Op) (*result, Version, error) {
	res, version, err := t.apply(ctx, t.command(op))
	if err == nil && res.OK && !replica.HoldsJSON(string(op.Value), res.Value.Data) {
		return new(result), 0, t.reject(errUndecodable)
	}
	return res, version, err
}

func (cl *client) removeJSON(context.Context, replica.Op) (*result, Version, error) {
	return new(result), 0, fmt.Errorf("collections: %s %q: %w: a client with Go types can remove JSON values only if the collection deduplicates writes",
		cl.kind.name, cl.name, groups.ErrUnsupportedByMember)
}
