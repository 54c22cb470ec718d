package coding

import (
	"errors"
	"fmt"
	"strings"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// The replicas know only the name of a protobuf message, so a writer preserves the fields that its version of the message lacks.

func (c coderOf[T]) messageMerger() *codec.MessageMerger { return codec.MergeMessages(c.codec) }

// messageMergerOf returns nil unless a coder has Go values that contain protobuf messages.
func messageMergerOf(c coder) *codec.MessageMerger {
	if typed, ok := c.(interface{ messageMerger() *codec.MessageMerger }); ok {
		return typed.messageMerger()
	}
	return nil
}

// HasMessages reports whether the handle's values contain protobuf messages. A write that replaces such a value must be conditional on
// it, and must use [Types.Preserve]. The following methods require such a handle.
func (t *Types) HasMessages() bool {
	c := t.Current.Load()
	return c != nil && c.messages != nil
}

// UnknownField describes a protobuf field of a stored value that the handle lacks, or returns an empty string.
func (t *Types) UnknownField(typ, stored string) string {
	if typ == "" {
		return ""
	}
	_, description := replica.SplitType(typ)
	return t.Pin().messages.UnknownField(description, []byte(stored))
}

// KnownPart returns a string that is equal for two stored values if they differ only in what the handle lacks. It returns false if
// the handle cannot hold the value.
func (t *Types) KnownPart(typ, stored string) (string, bool) {
	own, err := t.asOwnType(typ, stored)
	return t.Pin().messages.Known([]byte(own)), err == nil
}

// preserveMessages is Preserve for a handle with messages.
func (t *Types) preserveMessages(typ, stored string, encoded replica.Text) (replica.Text, error) {
	field := t.UnknownField(typ, stored)
	if field == "" {
		return encoded, nil
	}
	old, err := t.asOwnType(typ, stored)
	if err != nil {
		return "", fault.FieldLoss(fmt.Errorf("%s is set in a value that this program cannot read; delete the entry first: %w", field, err))
	}
	merged, err := t.Pin().messages.Merge([]byte(encoded), []byte(old))
	if errors.Is(err, codec.ErrLoss) {
		return "", fault.FieldLoss(errors.New(strings.TrimPrefix(err.Error(), codec.ErrLoss.Error()+": ")))
	}
	return replica.Text(merged), fault.NotApplied(err)
}

// asOwnType converts a stored value to the handle's type.
func (t *Types) asOwnType(typ, stored string) (string, error) {
	own := t.Pin().Row.Value
	if typ == own {
		return stored, nil
	}
	converted, err := replica.ConvertValue(typ, stored, own)
	if err == nil && converted == stored { // the handle's type may have a field whose zero value only the handle can encode
		return t.Reencode(typ, stored)
	}
	return converted, err
}
