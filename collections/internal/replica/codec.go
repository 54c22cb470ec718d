package replica

import (
	"encoding/binary"
	"sync"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// Codec returns the codec of commands. Except for [Command.Managed], [Command.Identity] and [Command.Format], it writes and reads the same bytes as codec.For.
var Codec = sync.OnceValue(func() codec.Codec[Command] { return commandCodec{codec.Must(codec.For[Command]())} })

// commandCodec has a handwritten fast path for the most common commands, which have one operation and no checks.
// Decoding matters because every member decodes every write. Other commands use the generic codec.
//
// codec.Strict leaves such a wrapper as it is. All releases decode [Text] alike, and a strict type would prevent a rollback.
type commandCodec struct{ codec.Codec[Command] }

// String returns the description. It implements fmt.Stringer for codec.Description.
func (c commandCodec) String() string { return codec.Description(c.Codec) }

// Resolve implements codec.Resolver.
func (c commandCodec) Resolve(description string) (codec.Decoder[Command], error) {
	return codec.Resolve(c.Codec, description)
}

// Append implements codec.Codec. The rest of the command is followed by one of two trailers, or by none:
//
//	Identity, length (1 byte), levelIdentity
//	formatTrailer, length (2 bytes, big-endian), levelFormat
func (c commandCodec) Append(dst []byte, v *Command) ([]byte, error) {
	dst, err := c.appendBody(dst, v)
	start := len(dst)
	switch format := max(v.Format, v.Identity.format(), v.sizeFormat()); {
	case err != nil:
		return dst, err
	case format != 0:
		dst = wirefmt.Append(dst, &formatTrailer{format, v.Identity})
		return append(binary.BigEndian.AppendUint16(dst, uint16(len(dst)-start)), levelFormat), nil
	case v.Identity != nil:
		dst = wirefmt.Append(dst, v.Identity)
		return append(dst, byte(len(dst)-start), levelIdentity), nil
	default:
		return dst, nil
	}
}

// formatTrailer holds the fields that a command with a Format has in addition to its body.
type formatTrailer struct {
	format   Format
	identity *Identity
}

// Fields implements [wirefmt.Message].
func (t *formatTrailer) Fields(c *wirefmt.Coder) {
	t.format.Fields(c)
	hasIdentity := t.identity != nil
	c.Bool(&hasIdentity)
	if !hasIdentity {
		return
	}
	if !c.Writes() {
		t.identity = new(Identity)
	}
	t.identity.Fields(c)
	if t.identity.Step != nil && t.format < Format7 {
		c.Fail("a step in format %d", t.format)
	}
	if t.identity.Mode == BySource && t.identity.Item == nil && t.identity.Step == nil {
		c.Text(&t.identity.Name, MaxSourceName)
		wirefmt.Uint(c, &t.identity.After)
	}
}

// appendBody appends a command without its Identity.
func (c commandCodec) appendBody(dst []byte, v *Command) ([]byte, error) {
	if len(v.If) > 0 || len(v.Do) != 1 {
		dst, err := c.Codec.Append(dst, v)
		if err == nil {
			dst[len(dst)-1] = v.level()
		}
		return dst, err
	}
	dst = binary.AppendUvarint(dst, v.Type)
	dst = binary.AppendUvarint(dst, v.Since)
	dst = append(dst, 0, 1) // lengths of If and Do
	op := &v.Do[0]
	dst = append(dst, byte(op.Act))
	for _, text := range []Text{op.Key, op.To, op.Value} {
		dst = binary.AppendUvarint(dst, uint64(len(text)))
		dst = append(dst, text...)
	}
	dst = binary.AppendUvarint(dst, op.At)
	dst = binary.AppendUvarint(dst, op.With)
	dst = binary.AppendUvarint(dst, uint64(op.TTL)<<1^uint64(op.TTL>>63))
	dst = binary.AppendUvarint(dst, v.History)
	dst = binary.AppendUvarint(dst, v.Turn)
	return append(dst, v.level()), nil
}

// The last byte of an encoded command is its level. The generic codec knows only the first two, as the field V3.
const (
	levelV2 byte = iota
	levelV3
	levelManaged
	levelIdentity
	levelFormat
)

func (c *Command) level() byte {
	switch {
	case c.Managed:
		return levelManaged
	case c.V3:
		return levelV3
	default:
		return levelV2
	}
}

// decodeGeneric decodes a command with the generic codec.
func (c commandCodec) decodeGeneric(src []byte, v *Command) error {
	managed := len(src) > 0 && src[len(src)-1] == levelManaged
	if managed {
		src = append(src[:len(src)-1:len(src)-1], levelV3)
	}
	*v = Command{}
	err := c.Codec.Decode(src, v)
	v.Managed = managed
	return err
}

// Decode implements codec.Codec.
func (c commandCodec) Decode(src []byte, v *Command) error {
	if len(src) >= 3 && src[len(src)-1] == levelFormat {
		return c.decodeWithFormat(src, v)
	}
	end := len(src) - 2
	if end < 0 || src[end+1] != levelIdentity || int(src[end]) > end {
		return c.decodeBody(src, v)
	}
	start, identity := end-int(src[end]), new(Identity)
	if err := wirefmt.Decode(src[start:end], identity); err != nil {
		return err
	}
	if identity.Item != nil || identity.Batch != nil || identity.Step != nil {
		return wirefmt.ErrMalformed
	}
	err := c.decodeBody(src[:start], v)
	v.Identity = identity
	return err
}

// formatTrailerBounds locates the formatTrailer in a command of at least three bytes. start is negative if it is malformed.
func formatTrailerBounds(src []byte) (start, end int) {
	end = len(src) - 3
	return end - int(binary.BigEndian.Uint16(src[end:])), end
}

// decodeWithFormat decodes a command that ends with levelFormat.
func (c commandCodec) decodeWithFormat(src []byte, v *Command) error {
	start, end := formatTrailerBounds(src)
	if start < 0 {
		return wirefmt.ErrMalformed
	}
	var trailer formatTrailer
	if err := wirefmt.Decode(src[start:end], &trailer); err != nil {
		return err
	}
	err := c.decodeBody(src[:start], v)
	v.Format, v.Identity = trailer.format, trailer.identity
	return err
}

// decodeBody decodes a command without an Identity. Its strings share one allocation.
func (c commandCodec) decodeBody(src []byte, v *Command) error {
	r := commandReader{all: src, rest: src}
	typ, since := r.uvarint(), r.uvarint()
	if r.byte() != 0 || r.byte() != 1 || r.bad {
		return c.decodeGeneric(src, v)
	}
	act := r.byte()
	var texts [3]struct{ from, to int }
	for i := range texts {
		texts[i].from, texts[i].to = r.text()
	}
	at := r.uvarint()
	with := r.uvarint()
	ttl := r.uvarint()
	history := r.uvarint()
	turn := r.uvarint()
	level := r.byte()
	if r.bad || level > levelManaged || len(r.rest) > 0 {
		return c.decodeGeneric(src, v) // the generic codec reports the error
	}
	first := texts[0].from
	all := Text(src[first:texts[2].to])
	do := append(v.Do[len(v.Do):], Op{}) // uses the capacity that Reset has kept
	op := &do[0]
	op.Act = Action(act)
	op.At = at
	op.With = with
	op.TTL = int64(ttl>>1) ^ -int64(ttl&1)
	for i, text := range []*Text{&op.Key, &op.To, &op.Value} {
		*text = all[texts[i].from-first : texts[i].to-first]
	}
	*v = Command{Type: typ, Since: since, History: history, Turn: turn, V3: level >= levelV3, Managed: level == levelManaged, Do: do}
	return nil
}

// Reset empties a command. It keeps the memory of a single operation for the next Decode.
func (c *Command) Reset() {
	var spare []Op
	if cap(c.Do) == 1 {
		clear(c.Do)
		spare = c.Do[:0]
	}
	*c = Command{Do: spare}
}

// commandReader reads the fields of a command. It sets bad if a field is missing or not in canonical form.
type commandReader struct {
	all, rest []byte
	bad       bool
}

func (r *commandReader) byte() byte {
	if len(r.rest) == 0 {
		r.bad = true
		return 0
	}
	b := r.rest[0]
	r.rest = r.rest[1:]
	return b
}

func (r *commandReader) uvarint() uint64 {
	if len(r.rest) > 0 && r.rest[0] < 0x80 { // the common case
		x := r.rest[0]
		r.rest = r.rest[1:]
		return uint64(x)
	}
	x, n := binary.Uvarint(r.rest)
	if n <= 0 || (n > 1 && r.rest[n-1] == 0) {
		r.bad = true
		return 0
	}
	r.rest = r.rest[n:]
	return x
}

// text reads a length-prefixed string and returns its offsets in r.all.
func (r *commandReader) text() (from, to int) {
	n := r.uvarint()
	if n > uint64(len(r.rest)) {
		r.bad = true
		return 0, 0
	}
	from = len(r.all) - len(r.rest)
	r.rest = r.rest[n:]
	return from, from + int(n)
}
