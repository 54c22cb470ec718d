package groups

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// The commands of a call are encoded as one payload. If the codec describes types, the payload starts with a header
// that names the type of the commands; see wire.Types. A single command follows as is. Several commands are each
// prefixed with their length as a uvarint.
//
// The log alone determines whether a command is applied: the command must be representable in the active type, which is
// the command type that the log had when the command was committed. Members that run different versions of the program
// therefore reach the same decision.

// encodeCommands appends the encoded commands of a payload to dst.
func encodeCommands[C any](c codec.Codec[C], dst []byte, cmds []C) ([]byte, error) {
	if len(cmds) == 1 {
		return c.Append(dst, &cmds[0])
	}
	var scratch []byte
	for i := range cmds {
		var err error
		if scratch, err = c.Append(scratch[:0], &cmds[i]); err != nil {
			return dst, fmt.Errorf("command %d of %d: %w", i+1, len(cmds), err)
		}
		dst = binary.AppendUvarint(dst, uint64(len(scratch)))
		dst = append(dst, scratch...)
	}
	return dst, nil
}

// portableHeader returns the header of a payload that c has encoded, with the whole description, for use in another history.
func portableHeader[C any](c codec.Codec[C]) []byte {
	if description := describe(c); description != "" {
		return wire.Types("").Head(description)
	}
	return nil
}

var errPayload = errors.New("malformed command payload")

// eachCommand calls do for each encoded command. commands is a payload without its header.
func eachCommand(commands []byte, count int, do func(raw []byte) error) error {
	if count == 1 {
		return do(commands)
	}
	for n := range count {
		size, k := binary.Uvarint(commands)
		if k <= 0 || size > uint64(len(commands)-k) {
			return errPayload
		}
		raw := commands[k : k+int(size)]
		commands = commands[k+int(size):]
		if err := do(raw); err != nil {
			return fmt.Errorf("command %d of %d: %w", n+1, count, err)
		}
	}
	if len(commands) > 0 {
		return errPayload
	}
	return nil
}

// lossCheckOf returns the comparison of a writer's type with the active type, or nil if that type can represent every command.
func lossCheckOf(c *codec.Comparison, err error) (*codec.Comparison, error) {
	if err != nil || !c.NeedsCheck() {
		return nil, err
	}
	return c, nil
}

// payloadWriter encodes this member's payloads for one list of command types in the log.
//
// If the program's type is wider than the active type, commands are converted to the active type. All members can read
// that type, whereas other versions of the program may have given the same new field a different type.
type payloadWriter struct {
	types     wire.Types
	header    []byte
	lossCheck *codec.Comparison // nil if the active type can represent every command
	converter *codec.Converter  // converts commands to the active type; nil if lossCheck is nil
	err       error             // non-nil if the active type can represent no command
}

// newPayloadWriter returns a writer for the type of own. compare compares that type with the active type.
func newPayloadWriter(types wire.Types, own schema, compare func(active string) (*codec.Comparison, error)) *payloadWriter {
	w := &payloadWriter{types: types}
	if own.description == "" {
		return w
	}
	active := types.Last()
	// A member of v0.15 would skip a command whose type arguments have other names than in the active type.
	w.header = types.Head(codec.Respell(own.description, active))
	if active != "" {
		w.lossCheck, w.err = lossCheckOf(compare(active))
		if w.lossCheck != nil {
			w.converter, w.err = codec.Convert(own.codec, own.description, active)
		}
	}
	return w
}

// convert converts a payload from the program's type to the active type. It returns an error if the active type cannot
// represent a command.
func (w *payloadWriter) convert(payload []byte, count int) ([]byte, error) {
	if w.lossCheck == nil || w.err != nil {
		return payload, w.err
	}
	out := w.types.Head(w.types.Last())
	var converted []byte
	err := eachCommand(payload[len(w.header):], count, func(raw []byte) (err error) {
		if err = w.lossCheck.Check(raw); err != nil {
			return err
		}
		if converted, err = w.converter.Append(converted[:0], raw); err != nil {
			return err
		}
		if count > 1 {
			out = binary.AppendUvarint(out, uint64(len(converted)))
		}
		out = append(out, converted...)
		return nil
	})
	if err != nil {
		return payload, err
	}
	return out, nil
}

// payloadRewriter returns the engine's Rewrite function for a codec. The function is not safe for concurrent use.
func payloadRewriter(codecName string) func(payload []byte, count int, from, to wire.Types) []byte {
	var w *payloadWriter
	var writer string // the type that w converts from
	return func(payload []byte, count int, from, to wire.Types) []byte {
		header, commands := wire.CutHead(payload)
		if header == nil {
			return nil
		}
		written, ok := from.TypeOf(header)
		if !ok {
			return nil
		}
		if w == nil || w.types != to || writer != written {
			compare := func(active string) (*codec.Comparison, error) { return codec.Compare(written, active) }
			w, writer = newPayloadWriter(to, schema{codec: codecName, description: written}, compare), written
		}
		out, err := w.convert(slices.Concat(w.header, commands), count)
		if err != nil {
			return nil
		}
		return out
	}
}

// payloadReader decodes payloads. It is owned by the applier.
type payloadReader[C any] struct {
	codec   codec.Codec[C]
	untyped commandReader[C] // reads payloads without a type header
	types   wire.Types       // types that readers was built for
	readers map[string]*commandReader[C]
	last    *commandReader[C]
}

// commandReader decodes the commands of one type.
type commandReader[C any] struct {
	header    string // payload header that names the type
	decoder   codec.Decoder[C]
	lossCheck *codec.Comparison // nil if the active type can represent every command
	err       error             // non-nil if every command is skipped
}

// maxCachedReaders limits the cache of readers, because payloads can name arbitrary types.
const maxCachedReaders = 64

// readerFor returns the reader for an item, and the item's payload without its header.
func (r *payloadReader[C]) readerFor(it *core.Item) (*commandReader[C], []byte) {
	if it.Types == "" {
		r.untyped.decoder = r.codec
		return &r.untyped, it.Payload
	}
	if r.readers == nil || it.Types != r.types {
		r.types, r.readers, r.last = it.Types, make(map[string]*commandReader[C]), nil
	}
	header, commands := wire.CutHead(it.Payload)
	if r.last != nil && r.last.header == string(header) {
		return r.last, commands
	}
	w := r.readers[string(header)]
	if w == nil {
		if len(r.readers) == maxCachedReaders {
			clear(r.readers)
		}
		w = r.newReader(header)
		r.readers[w.header] = w
	}
	r.last = w
	return w, commands
}

func (r *payloadReader[C]) newReader(header []byte) *commandReader[C] {
	w := &commandReader[C]{header: string(header)}
	if header == nil {
		w.err = errPayload
		return w
	}
	written, ok := r.types.TypeOf(header)
	if !ok {
		w.err = errors.New("the type of the command is no longer in the log")
		return w
	}
	active := codec.Former(r.codec, r.types.Last())
	former := codec.Former(active, written)
	// A merge can carry over a command whose type was active before a type in it got a codec. Descriptions cannot compare these two
	// types, but the later one became active only because it covers the earlier one.
	if predatesCodec := former.Fingerprint() != active.Fingerprint(); !predatesCodec {
		w.lossCheck, w.err = lossCheckOf(codec.Compare(written, r.types.Last()))
	}
	if w.err != nil {
		return w
	}
	var err error
	if w.decoder, err = codec.Resolve(former, written); err != nil {
		// skipping them would make replicas diverge
		panic(fmt.Errorf("this program cannot read commands that the group applies: %w", err))
	}
	return w
}

// read decodes one command. If it returns an error, every member skips the command. It panics, which fails this member, if others may
// be able to decode the command.
func (r *commandReader[C]) read(raw []byte, cmd *C) error {
	if r.err != nil {
		return r.err
	}
	if r.lossCheck != nil {
		if err := r.lossCheck.Check(raw); err != nil {
			return err
		}
	}
	err := r.decoder.Decode(raw, cmd)
	if errors.Is(err, codec.ErrLoss) {
		panic(fmt.Errorf("this program cannot read a command that the group applies: %w", err))
	}
	return err
}

// appendCommands decodes the commands of an item and appends them to *dst.
func (r *payloadReader[C]) appendCommands(dst *[]C, it *core.Item) error {
	w, commands := r.readerFor(it)
	return eachCommand(commands, it.Count, func(raw []byte) error {
		*dst = append(*dst, *new(C))
		return w.read(raw, &(*dst)[len(*dst)-1])
	})
}
