package engine

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/coding"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/base/jsonvalue"
	"github.com/mosaik-go/mosaik/internal/base/sentinel"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
)

// ImportLines implements the Import methods of the writers.
func (c *Collection) ImportLines(ctx context.Context, r io.Reader) (Outcome, error) {
	if err := c.EnsureDeclared(ctx); err != nil {
		return Outcome{}, err
	}
	ops, start := &opSpool{digest: c.Types.Digest()}, c.Backend.Now()
	defer ops.encoded.Close()
	p := exportParser{kind: c.Kind, types: c.Types, schema: c.Backend.Schema, start: time.Unix(0, start), ops: ops}
	if err := p.parse(r); err != nil {
		return Outcome{}, fmt.Errorf("collections: import into %s %q: %w: %w", c.Kind.Name, c.Name, groups.ErrNotApplied, sentinel.Nested(err, groups.ErrNotApplied))
	}
	return c.writeSpooled(clientopt.WithEviction(ctx, clientopt.Evicts(ctx, false)), ops, start)
}

// exportParser converts the lines of an export to the operations that add its elements.
type exportParser struct {
	kind   Kind
	types  *coding.Types
	schema func() replica.Schema // of the collection that receives the import
	start  time.Time             // the group's time, from which TTLs and delays count
	ops    *opSpool              // receives the operations

	conv                  *jsonConverter
	hasHeader, hasTrailer bool
	elements              int // number of elements so far
}

// parse reads a whole export.
func (p *exportParser) parse(r io.Reader) error {
	own := p.types.Pin()
	p.conv = newJSONConverter(&replica.Schema{Key: own.Row.Key, Priority: own.Row.Priority, Types: []string{p.types.OptionalType()}})
	lines, maxLine := bufio.NewReader(input.Reader(r)), maxExportLine(own.Row.Key, own.Row.Value)
	var h exportHeader
	var e exportElement
	for n := 1; ; n++ {
		line, err := input.ReadLine(lines, maxLine)
		if err == io.EOF {
			break
		} else if err != nil {
			return fmt.Errorf("line %d: %w", n, err)
		}
		switch line = bytes.TrimSpace(line); {
		case len(line) == 0:
		case line[0] == '[' || string(line) == "{":
			return fmt.Errorf("line %d: expected one element per line, not an array or a multi-line object; use jq -c", n)
		case p.hasTrailer:
			return fmt.Errorf("line %d: unexpected data after the trailer", n)
		case !p.hasHeader && p.elements == 0 && json.Unmarshal(line, &h) == nil && h.Collection != "":
			err = p.acceptHeader(&h, own.Row.Priority)
		default:
			if err = e.parse(line); err == nil {
				err = p.addElement(n, &e)
			} else {
				err = p.acceptTrailer(n, line, err)
			}
		}
		if err != nil {
			return err
		}
	}
	if p.hasHeader && !p.hasTrailer {
		return errors.New("the input is truncated: the trailer is missing")
	}
	return nil
}

// acceptHeader checks that the collection can import the export, and configures the conversion of its elements.
func (p *exportParser) acceptHeader(h *exportHeader, priorityType string) error {
	if h.Collection != p.kind.Name {
		return fmt.Errorf("the input is an export of a %s", h.Collection)
	}
	schema := p.schema()
	if err := p.types.CheckImport(&schema, h.Values); err != nil {
		return err
	}
	if h.Prefixed && coding.HasJSONValues(&schema) && !schema.StandardJSON() {
		p.conv.toBare = prefixRemovers(append([]string{h.Values}, h.More...))
	}
	p.conv.bare = !h.Prefixed && h.hasPrefixes(priorityType)
	p.hasHeader, p.conv.otherTypes = true, append(h.More, h.Values)
	return nil
}

// acceptTrailer checks line n, which is not an element because of cause. It returns cause unless the line is the
// trailer.
func (p *exportParser) acceptTrailer(n int, line []byte, cause error) error {
	var t exportTrailer
	p.hasTrailer = p.hasHeader && json.Unmarshal(line, &t) == nil && t.Elements != nil
	if !p.hasTrailer {
		return fmt.Errorf("line %d: %w", n, cause)
	}
	if *t.Elements != p.elements {
		return fmt.Errorf("the input has %d elements, but its trailer lists %d", p.elements, *t.Elements)
	}
	return nil
}

// addElement adds the operation for the element in line n, unless the element has expired.
func (p *exportParser) addElement(n int, e *exportElement) error {
	p.elements++
	e.Value = p.conv.withoutPrefixes(e.Value)
	op, err := p.conv.op(p.kind, e)
	if err == nil && p.kind.Valued {
		op.Value, err = importedValue(p.types, p.conv.schema.Types[0], string(op.Value))
	}
	if err == nil {
		err = e.restoreJob(&op, p.start)
	}
	if err != nil {
		return fmt.Errorf("line %d: %w", n, err)
	}
	switch {
	case e.Expires == nil:
	case op.Act != replica.Put:
		return fmt.Errorf(`line %d: "expires" is not allowed in a %s`, n, p.kind.Name)
	case !e.Expires.After(p.start) && time.Until(*e.Expires) > time.Minute:
		return fmt.Errorf("line %d: the element has expired on the group's clock, but not on this node's clock; "+
			"correct the clock or the group's time first", n)
	case !e.Expires.After(p.start):
		return nil
	default:
		op.TTL = int64(e.Expires.Sub(p.start))
	}
	if err := p.ops.add(op); err != nil {
		return fmt.Errorf("line %d: %w", n, err)
	}
	return nil
}

// importedValue converts a value from the handle's OptionalType to its own type.
func importedValue(t *coding.Types, typ, data string) (_ replica.Text, err error) {
	own := t.Pin().Row.Value
	if typ != own {
		data, err = t.Reencode(typ, data)
	}
	if err == nil && own != jsonvalue.Type { // JSON values are imported for all programs
		err = coding.CheckDecodes(t, data)
	}
	return replica.Text(data), err
}

// maxExportLine returns a size in bytes that no line of an export with these types exceeds. The JSON for one encoded
// byte can include all field names of a type, but the codec limits it to about 1 KiB.
func maxExportLine(keyType, valueType string) int {
	return groups.MaxCallBytes * min(32+len(keyType)+len(valueType), 1100, math.MaxInt/groups.MaxCallBytes)
}
