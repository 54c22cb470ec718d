package engine

import (
	"encoding/json"
	"errors"

	"github.com/mosaik-go/mosaik/collections/internal/coding"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/base/panics"
)

// Coder converts between the keys, priorities and values of a handle's callers and their encoded forms. It sends no
// commands. If it cannot encode an argument, it also aborts the handle's transaction. It is safe for concurrent use.
type Coder struct {
	types *coding.Types
	// priorities encodes the priorities of a queue in the same way as keys. It is nil for other kinds.
	priorities *coding.Types
	// backend provides the schema, and is told about errors.
	backend       Backend
	decoderPanics panics.Reporter
}

// EncodeKey returns the ordered encoding of a key, or an empty string if key is nil.
func (c *Coder) EncodeKey(key any) (replica.Text, error) {
	k, err := c.types.EncodeKey(key)
	return replica.Text(k), Reject(c.backend, err)
}

// EncodeValue returns the encoding of a value.
func (c *Coder) EncodeValue(value any) (replica.Text, error) {
	v, err := c.types.EncodeValue(value)
	return replica.Text(v), Reject(c.backend, err)
}

// EncodeOver returns the encoding of a value that replaces seen, which may be nil.
func (c *Coder) EncodeOver(value, seen any) (replica.Text, error) {
	v, err := c.types.EncodeOver(value, seen)
	return replica.Text(v), Reject(c.backend, err)
}

// EncodeRequest converts a request to an operation.
func (c *Coder) EncodeRequest(r *Request) (op replica.Op, err error) {
	switch r.Act {
	case replica.Insert, replica.Replace, replica.Remove, replica.Truncate:
		op = replica.ListOp(r.Act, r.Index, "")
	case replica.Swap:
		op = replica.SwapOp(r.Index, r.OtherIndex)
	default:
		op = replica.Op{Act: r.Act, TTL: r.TTL}
	}
	k, v, err := c.encodeEntry(r)
	if err == nil && r.Value != nil {
		err = coding.CheckDecodes(c.types, v)
	}
	op.Key, op.Value, err = replica.Text(k), replica.Text(v), Reject(c.backend, err)
	if err == nil && r.Priority != nil {
		op.To, err = c.encodePriority(r.Priority)
	}
	return op, err
}

// encodeEntry encodes the key and the value of a request.
func (c *Coder) encodeEntry(r *Request) (k, v string, err error) {
	if k, v, err = c.types.Encode(r.Key, r.Value); err == nil || r.Value == nil || r.Seen == nil {
		return k, v, err
	}
	if k, err = c.types.EncodeKey(r.Key); err == nil {
		v, err = c.types.EncodeOver(r.Value, r.Seen)
	}
	return k, v, err
}

// encodePriority returns the ordered encoding of a priority.
func (c *Coder) encodePriority(p any) (replica.Text, error) {
	c.settlePriorityType()
	text, err := c.priorities.EncodeKey(p)
	return replica.Text(text), Reject(c.backend, err)
}

// encodePriorityBound returns the ordered encoding of a range bound, which need not be a valid priority.
func (c *Coder) encodePriorityBound(p any) (replica.Text, error) {
	c.settlePriorityType()
	text, err := c.priorities.EncodeBound(p)
	return replica.Text(text), Reject(c.backend, err)
}

// AdoptPriorityType sets the priority type of a JSON handle from the schema.
func (c *Coder) AdoptPriorityType(s *replica.Schema) {
	if c.priorities != nil && c.priorities.KeysUnknown() && s.Declared() {
		c.priorities.AdoptSchema(&replica.Schema{Key: s.Priority, Types: s.Types[:1]})
	}
}

// settlePriorityType is AdoptPriorityType with the backend's schema.
func (c *Coder) settlePriorityType() {
	if c.priorities.KeysUnknown() {
		c.AdoptPriorityType(new(c.backend.Schema()))
	}
}

// Command returns a command with the operations. The command has no effect unless the schema contains the handle's
// types.
func (c *Coder) Command(ops ...replica.Op) replica.Command {
	return replica.NewCommand(c.types.Digest(), ops...)
}

// DecodeResult decodes the value of a result into v, unless v is nil. It leaves the zero value if the result has no
// decodable value.
func (c *Coder) DecodeResult(a *exchange.Reply, v any) {
	if v != nil {
		_ = c.types.DecodeValue(a.Type, a.Value.Data, v)
	}
}

// EvictedKey returns the JSON of the last key that pushes have evicted, or an empty string.
func (c *Coder) EvictedKey(pushed *exchange.Reply) string {
	if pushed.Problem != replica.None || pushed.Key == "" {
		return ""
	}
	return coding.KeyAsJSON(c.types.Current.Load().Row.Key)(pushed.Key)
}

// decodeError returns an ErrTypeMismatch if the handle cannot decode the element in the result of a removal.
func (c *Coder) decodeError(res *exchange.Reply) (err error) {
	if !res.OK {
		return nil
	}
	p := panics.Catch(func() {
		err = c.types.CheckValueDecodes(res.Type, res.Value.Data)
		if err == nil && c.priorities != nil {
			c.settlePriorityType()
			err = errors.Join(c.types.CheckKeyDecodes(res.Key), c.priorities.CheckKeyDecodes(res.Priority))
		}
	})
	if p != nil {
		c.ReportDecoderPanic(p)
		err = p
	}
	if err == nil {
		return nil
	}
	return fault.CannotHold(err)
}

// ReportDecoderPanic logs a panic in a decoding method of the handle's types.
func (c *Coder) ReportDecoderPanic(p *panics.Panic) {
	c.decoderPanics.Report(c.types.Skipped.Logger(), "a decoder panicked", p)
}

// KeyText returns an encoded key for a log message. It also works for a handle without types.
func (c *Coder) KeyText(encoded string) string {
	schema := c.backend.Schema()
	if own := c.types.Row(); own != nil && own.Key != "" {
		schema.Key = own.Key
	}
	text, err := newJSONConverter(&schema).decodeKey(schema.Key, encoded)
	if err != nil {
		return encoded
	}
	plain := string(text)
	_ = json.Unmarshal(text, &plain) // removes the quotes of a string
	return plain
}
