package records

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	"github.com/mosaik-go/mosaik/internal/base/jsonvalue"
	"github.com/mosaik-go/mosaik/internal/base/spool"
)

// Types holds the type strings of a collection, as in collections.Status. A type is empty if the kind of collection has
// no such part.
type Types struct{ Key, Priority, Value string }

// schema is the part of a JSON Schema that selects how a cell is converted.
type schema struct {
	Type       cellType
	Format     string
	AnyOf      []*schema // a pointer or a float; the first is the ordinary form
	Properties map[string]*schema
}

// cellType returns the type of the cells for s. An empty cell is a zero time or a nil pointer, not an empty string.
func (s *schema) cellType(cell string) cellType {
	switch {
	case len(s.AnyOf) > 0 && cell != "":
		return s.AnyOf[0].cellType(cell)
	case s.Format != "" && cell == "":
		return ""
	default:
		return s.Type
	}
}

// part is the key, the priority or the value of the elements.
type part struct {
	field  string // the field that holds it; empty if there is none
	codec  codec.Codec[json.RawMessage]
	schema *schema
	// isString is set if the type is a plain string.
	isString bool

	text    json.RawMessage // the latest results of encode
	encoded []byte
}

// newPart returns the part with a type, or nil if typ is empty.
func (t *Table) newPart(typ, field string) (p *part, err error) {
	if typ == "" {
		return nil, nil
	}
	p = &part{schema: new(schema)}
	if p.field, err = t.field(field); err != nil {
		return nil, err
	}
	name, description, _ := strings.Cut(typ, " ")
	if p.codec, err = codec.JSON(name, description); err != nil {
		return nil, err
	}
	p.isString = codec.Description(p.codec) == "string"
	text, err := codec.JSONSchema(name, description)
	if err == nil {
		err = json.Unmarshal(text, p.schema)
	}
	return p, err
}

// encode returns the JSON and the encoding of a value. It fails if the part's type cannot hold the value. The
// next call overwrites the results.
func (p *part) encode(v any) (text json.RawMessage, encoded []byte, err error) {
	p.text = jsonvalue.Append(p.text[:0], v)
	p.encoded, err = p.codec.Append(p.encoded[:0], &p.text)
	if e, ok := errors.AsType[*codec.FieldError](err); ok {
		err = e
	}
	return p.text, p.encoded, err
}

// converter converts the records of a table to elements.
type converter struct {
	*Table
	key, priority, value *part

	// members maps each field that is part of a value to its name in the value.
	members map[string]string
	// wholeRecord is set if a value has all fields of its record, under their own names.
	wholeRecord bool
	// inferred holds the type of each CSV column that the collection's types leave open.
	inferred map[string]cellType
	// parsedAs holds the type of each field whose cells have been converted.
	parsedAs map[string]cellType
}

// element is a line of an export.
type element struct {
	Priority json.RawMessage `json:"priority,omitempty"`
	Key      json.RawMessage `json:"key,omitempty"`
	Value    json.RawMessage `json:"value,omitempty"`
}

// appendLine appends e as a line. Its parts are canonical, so it need not check them as encoding/json would.
func (e *element) appendLine(dst []byte) []byte {
	separator := byte('{')
	for i, text := range [...]json.RawMessage{e.Priority, e.Key, e.Value} {
		if text != nil {
			dst = append(append(append(dst, separator), [...]string{`"priority":`, `"key":`, `"value":`}[i]...), text...)
			separator = ','
		}
	}
	return append(dst, "}\n"...)
}

// Convert writes the records to the empty buffer out, as the lines of an export for a collection with the given types. An
// error names the line and the field. Two records may have the same key only if they yield the same element.
func (t *Table) Convert(out *spool.Buffer, types Types) error {
	if len(t.fields) == 0 && t.count == 0 {
		return nil
	}
	c, err := t.newConverter(types)
	if err != nil {
		return err
	}
	var keys keyIndex
	defer keys.entries.Close()
	var line []byte
	err = t.scan(func(r record) error {
		e, key, err := c.element(r)
		if err != nil {
			return err
		}
		if c.key != nil {
			keys.add(key, e, r.line)
		}
		line = e.appendLine(line[:0])
		out.Append(line)
		return nil
	})
	t.Summary = c.summarize()
	return cmp.Or(c.removeDuplicates(out, &keys), err) // a conflict precedes the record that has failed
}

func (t *Table) newConverter(types Types) (c *converter, err error) {
	c = &converter{Table: t, members: make(map[string]string), inferred: make(map[string]cellType), parsedAs: make(map[string]cellType)}
	for _, name := range t.options.Number {
		field, err := t.field(name)
		if err != nil {
			return nil, err
		}
		if column := t.columns[field]; column != nil {
			column.declaredNumber = true
		}
	}
	if c.key, err = t.newPart(types.Key, t.options.Key); err != nil {
		return nil, err
	}
	if c.priority, err = t.newPart(types.Priority, t.options.Priority); err != nil {
		return nil, err
	}
	if c.value, err = t.newPart(types.Value, t.options.Value); err != nil || c.value == nil {
		return c, err
	}
	return c, c.planValue(types.Value)
}

// planValue decides which fields make up a value, and the types of their cells.
func (c *converter) planValue(typ string) error {
	fields := slices.Clone(c.fields)
	for _, name := range c.options.Ignore {
		field, err := c.field(name)
		if err != nil {
			return err
		}
		fields = slices.DeleteFunc(fields, func(f string) bool { return f == field })
	}
	payload := slices.DeleteFunc(slices.Clone(fields), func(f string) bool { return c.key.is(f) || c.priority.is(f) })
	s := c.value.schema
	if len(s.AnyOf) > 0 {
		s = s.AnyOf[0]
	}
	switch {
	case c.value.field != "":
	case s.Properties != nil:
		c.value.schema = s
		return c.planStruct(fields)
	case typ == jsonvalue.Type, s.Type == "object":
	case len(payload) == 1:
		c.value.field = payload[0]
	case jsoncollection.TypeDescription(typ) != "string":
		return fmt.Errorf("the values are %s, so name their %s with --value; the input has %s", jsoncollection.TypeDescription(typ), c.noun(), jsoncollection.ListNames(payload))
	}
	if c.value.field != "" {
		fields = []string{c.value.field}
		if typ != jsonvalue.Type {
			return nil
		}
	}
	for _, f := range fields {
		c.members[f] = f
	}
	c.wholeRecord = c.value.field == "" && len(fields) == len(c.fields)
	return c.inferTypes(fields)
}

func (p *part) is(field string) bool { return p != nil && p.field != "" && p.field == field }

// planStruct matches the fields of the records with the fields of a Go struct.
func (c *converter) planStruct(fields []string) error {
	names := slices.Sorted(maps.Keys(c.value.schema.Properties))
	for _, f := range fields {
		switch found := matchingNames(names, f); {
		case len(found) == 1:
			c.members[f] = found[0]
		case !c.key.is(f) && !c.priority.is(f):
			if line, ok := c.firstLine[f]; ok {
				return c.fieldError(record{line: line}, f, fmt.Errorf("the values have no such field, only %s; rename it or use --ignore %q", jsoncollection.ListNames(names), f))
			}
		}
	}
	return nil
}

func (c *converter) inferTypes(fields []string) (err error) {
	if !c.csv {
		return nil
	}
	for _, name := range c.options.Text {
		field, err := c.field(name)
		if err != nil {
			return err
		}
		c.inferred[field] = textCell
	}
	for _, f := range fields {
		switch {
		case c.inferred[f] != "":
		case c.key.is(f) && c.key.schema.Type == textCell:
			c.inferred[f] = textCell
		default:
			if c.inferred[f], err = c.inferType(f); err != nil {
				return err
			}
		}
	}
	return c.checkDistinct()
}

// element converts a record. It also returns the encoding of the key.
func (c *converter) element(r record) (e element, key []byte, err error) {
	var k, p, v []byte
	if c.key != nil {
		if e.Key, k, err = c.identifier(r, c.key); err != nil {
			return e, nil, c.fieldError(r, c.key.field, err)
		}
	}
	if c.priority != nil && c.priority.field == "" {
		if e.Priority, p, err = c.priority.encode(json.Number("0")); err != nil {
			return e, nil, errors.New("the priorities of the queue are not numbers, so name their field with --priority")
		}
	} else if c.priority != nil {
		if e.Priority, p, err = c.identifier(r, c.priority); err != nil {
			return e, nil, c.fieldError(r, c.priority.field, err)
		}
	}
	if c.value != nil {
		if e.Value, v, err = c.valueOf(r); err != nil {
			return e, nil, err
		}
	}
	if size := len(k) + len(p) + len(v); size > groups.MaxCallBytes {
		return e, nil, fmt.Errorf("line %d: the element has %d bytes; the limit is %d", r.line, size, groups.MaxCallBytes)
	}
	return e, k, nil
}

// identifier converts a key or a priority. A number and its text are interchangeable.
func (c *converter) identifier(r record, p *part) (text json.RawMessage, encoded []byte, err error) {
	v, _ := r.get(p.field)
	if n, ok := v.(json.Number); ok && p.schema.Type == textCell {
		v = n.String()
	}
	cell, isText := v.(string)
	switch {
	case v == nil || isText && strings.TrimSpace(cell) == "":
		return nil, nil, errors.New("it is missing or empty")
	case c.csv && shortened.MatchString(cell):
		return nil, nil, fmt.Errorf("%s looks like a long number that a spreadsheet has rounded; format the column as text", cell)
	case isText:
		if v, err = c.parseCell(p.field, cell, p.schema.cellType(cell)); err != nil {
			return nil, nil, err
		}
	}
	text, encoded, err = p.encode(v)
	return text, encoded, jsonvalue.InKey(err)
}

// valueOf converts the value of a record.
func (c *converter) valueOf(r record) (text json.RawMessage, encoded []byte, err error) {
	var v any
	switch field := c.value.field; {
	case field != "":
		content, ok := r.get(field)
		if !ok {
			return nil, nil, c.fieldError(r, field, errors.New("it is missing"))
		}
		v, err = c.member(r, field, content, c.value.schema)
	case c.wholeRecord && !c.csv:
		v = r.object
	default:
		v, err = c.object(r)
	}
	if err != nil {
		return nil, nil, err
	}
	if _, isText := v.(string); !isText && c.value.isString {
		v = string(jsonvalue.Append(nil, v))
	}
	if text, encoded, err = c.value.encode(v); err == nil {
		return text, encoded, nil
	}
	if field := cmp.Or(c.value.field, c.fieldOf(err)); field != "" {
		return nil, nil, c.fieldError(r, field, err)
	}
	return nil, nil, fmt.Errorf("line %d: %w", r.line, err)
}

// fieldOf returns the field of the records that caused an encoding error, or an empty string.
func (c *converter) fieldOf(err error) string {
	if e, ok := errors.AsType[*codec.FieldError](err); ok {
		name := e.Field[:strings.IndexAny(e.Field+".", ".[")]
		for _, field := range c.fields {
			if c.members[field] == name {
				return field
			}
		}
	}
	return ""
}

// object returns the fields of a record as an object. A struct gets the zero value for null and for an empty cell.
func (c *converter) object(r record) (map[string]any, error) {
	object := make(map[string]any, len(r.values))
	for field, content := range r.all {
		name, ok := c.members[field]
		if !ok {
			continue
		}
		s := c.value.schema.Properties[name]
		v, err := c.member(r, field, content, s)
		if err != nil {
			return nil, err
		}
		if _, twice := object[name]; twice {
			return nil, c.fieldError(r, field, fmt.Errorf("another %s also sets %s", c.noun(), name))
		}
		if v != nil || s == nil {
			object[name] = v
		}
	}
	return object, nil
}

// member returns the value for the content of a field. It converts a CSV cell to its inferred type or else to s.
func (c *converter) member(r record, field string, content any, s *schema) (any, error) {
	if !c.csv {
		return content, nil
	}
	cell := content.(string)
	typ, ok := c.inferred[field]
	if !ok {
		typ = s.cellType(cell)
	}
	v, err := c.parseCell(field, cell, typ)
	if err != nil {
		return nil, c.fieldError(r, field, err)
	}
	return v, nil
}
