package engine

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"time"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/collections/internal/coding"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/base/jsonvalue"
)

// exportHeader is the first line of an export, and exportTrailer is the last line.
type (
	exportHeader struct {
		Collection string `json:"collection"` // Kind.Name
		Name       string `json:"name"`
		Keys       string `json:"keys,omitempty"` // key type; informational only
		Values     string `json:"values,omitempty"`

		// More lists the later versions of the value type. Import accepts values of all these types.
		More []string `json:"more,omitempty"`
		// Prefixed is set if the types have opaque parts or a marked json.RawMessage, whose Base64 then has the prefix of codec.JSON.
		// The exports of v0.14 and earlier releases lack this member and the prefix.
		Prefixed bool `json:"prefixed,omitempty"`
	}
	exportTrailer struct {
		Elements *int `json:"elements"`
	}
)

// hasPrefixes reports whether the elements can have Base64 with a prefix, given the type of their priorities.
func (h *exportHeader) hasPrefixes(priority string) bool {
	return coding.HasPrefixes(h.Keys, priority, h.Values) || coding.HasPrefixes(h.More...)
}

// exportElement is one line of an export. The kind of the collection determines which fields are present.
type exportElement struct {
	Priority json.RawMessage `json:"priority,omitempty"`
	Key      json.RawMessage `json:"key,omitempty"`
	Value    json.RawMessage `json:"value,omitempty"`
	Expires  *time.Time      `json:"expires,omitempty"` // on the group's clock

	// State is the JobState of a queue entry. It is empty for ready jobs.
	State string `json:"state,omitempty"`
	// Until is when a delayed job is due or a lease expires, on the group's clock.
	Until *time.Time `json:"until,omitempty"`
	// Steps is set for a job that may have made steps. An imported job is new work, so it would repeat them.
	Steps bool `json:"steps,omitempty"`
}

// parse replaces e with the element in a line, whose memory it may share.
func (e *exportElement) parse(line []byte) error {
	if e.parsePlain(line) {
		return nil
	}
	*e = exportElement{}
	dec := json.NewDecoder(bytes.NewReader(line))
	dec.DisallowUnknownFields()
	if err := dec.Decode(e); err != nil {
		return err
	}
	if dec.InputOffset() != int64(len(line)) {
		return errors.New("unexpected data after the element; put each element on a separate line")
	}
	return nil
}

// parsePlain reports whether line is an object with no other members than a priority, a key and a value, and stores
// them in e. It is several times as fast as a json.Decoder.
func (e *exportElement) parsePlain(line []byte) bool {
	object, err := jsonvalue.Check(line)
	if err != nil || !object.IsObject() {
		return false
	}
	*e = exportElement{}
	for name, member := range object.MembersInPlace() {
		switch string(name) {
		case "priority":
			e.Priority = json.RawMessage(member)
		case "key":
			e.Key = json.RawMessage(member)
		case "value":
			e.Value = json.RawMessage(member)
		default:
			return false
		}
	}
	return true
}

// ExportedJobs describes the jobs of a queue's snapshot by key.
type ExportedJobs interface {
	Job(key string) replica.Job
	MayHaveSteps(key string) bool
}

// WriteExport writes the rows of a snapshot. jobs is used only for a queue.
func (c *Collection) WriteExport(ctx context.Context, w io.Writer, s *replica.Schema, rows iter.Seq[replica.Change], jobs ExportedJobs) error {
	out := bufio.NewWriter(w)
	enc := json.NewEncoder(out)
	enc.SetEscapeHTML(false)
	h := exportHeader{Collection: c.Kind.Name, Name: c.Name, Keys: s.Key}
	if s.Declared() {
		h.Values, h.More = s.ValueTypes()[0], s.ValueTypes()[1:]
	}
	h.Prefixed = h.hasPrefixes(s.Priority)
	if err := enc.Encode(h); err != nil {
		return err
	}
	conv, now, n := newJSONConverter(s), c.Backend.Now(), 0
	for x := range rows {
		if x.Expires != 0 && x.Expires <= now {
			continue
		}
		e, err := conv.element(c.Kind, &x)
		if err == nil {
			if c.Kind.Prioritized {
				e.setJob(jobs.Job(x.Key).AsOf(now))
				e.Steps = jobs.MayHaveSteps(x.Key)
			}
			err = enc.Encode(e)
		}
		if err == nil && n%1024 == 0 {
			err = context.Cause(ctx)
		}
		if err != nil {
			return fmt.Errorf("collections: export of %s %q: %w", c.Kind.Name, c.Name, err)
		}
		n++
	}
	if err := enc.Encode(exportTrailer{&n}); err != nil {
		return err
	}
	return out.Flush()
}

// setJob records the state of a job that is not ready.
func (e *exportElement) setJob(j replica.Job) {
	if j.State != replica.JobReady {
		e.State = exchange.JobStateName(j.State)
	}
	if j.Until != 0 {
		e.Until = new(time.Unix(0, j.Until).UTC())
	}
}

// restoreJob adjusts the Push of an imported element so that it restores the job state. now is the group's time.
func (e *exportElement) restoreJob(op *replica.Op, now time.Time) error {
	timed := e.State == "delayed" || e.State == "taken"
	switch {
	case e.Steps:
		return fmt.Errorf("the job %.100s may have made steps, which it would repeat after an import; "+
			"finish or remove it in the old queue and export again, or delete its member \"steps\" to repeat them", e.Key)
	case e.State == "" && e.Until == nil:
	case op.Act != replica.Push:
		return errors.New(`"state" and "until" are allowed only in a queue`)
	case !timed && e.State != "" && e.State != "ready" && e.State != "failed":
		return fmt.Errorf("invalid state %q; use ready, delayed, taken or failed", e.State)
	case timed != (e.Until != nil):
		return errors.New(`"until" is required for the states delayed and taken, and not allowed for others`)
	case e.State == "failed":
		op.MarkFailed()
	case timed && e.Until.After(now):
		op.Act, op.TTL = replica.Schedule, int64(e.Until.Sub(now))
	}
	return nil
}

// jsonConverter converts elements to and from JSON, using the type descriptions of a schema.
type jsonConverter struct {
	schema    *replica.Schema
	codecs    map[string]codec.Codec[json.RawMessage]
	orderings map[string]*codec.Ordering
	// bare is set for an import whose header shows that its Base64 has no prefix. In other input, such a string may be text.
	bare bool
	// otherTypes lists the value types from the header of an import. They are tried if a value does not match the
	// schema.
	otherTypes []string
	// toBare has an entry for each of those types if the values become JSON values whose Base64 has no prefix.
	toBare []prefixRemover

	// encode reuses these buffers.
	text             json.RawMessage
	encoded, ordered []byte
}

// prefixRemover holds the codecs of one type with and without the prefix of opaque values.
type prefixRemover struct {
	prefixed, bare codec.Codec[json.RawMessage]
}

func prefixRemovers(types []string) (all []prefixRemover) {
	for _, typ := range types {
		prefixed, err1 := codec.JSON(replica.SplitType(typ))
		bare, err2 := codec.BareJSON(replica.SplitType(typ))
		if err1 == nil && err2 == nil {
			all = append(all, prefixRemover{prefixed, bare})
		}
	}
	return all
}

// withoutPrefixes converts a value with the first entry of toBare that reproduces it, because another version of the type could
// add fields or round numbers. It returns any other value unchanged.
func (jc *jsonConverter) withoutPrefixes(value json.RawMessage) json.RawMessage {
	for _, r := range jc.toBare {
		var again, bare json.RawMessage
		encoded, err := r.prefixed.Append(nil, new(value))
		isExact := err == nil && r.prefixed.Decode(encoded, &again) == nil && jsonvalue.Equal(string(again), string(value))
		if isExact && r.bare.Decode(encoded, &bare) == nil {
			return bare
		}
	}
	return value
}

func newJSONConverter(s *replica.Schema) *jsonConverter {
	return &jsonConverter{schema: s, codecs: make(map[string]codec.Codec[json.RawMessage]), orderings: make(map[string]*codec.Ordering)}
}

func (jc *jsonConverter) codec(typ string) (codec.Codec[json.RawMessage], error) {
	c := jc.codecs[typ]
	if c == nil {
		var err error
		if jc.bare && coding.HasPrefixes(typ) {
			c, err = codec.BareJSON(replica.SplitType(typ))
		} else {
			c, err = coding.JSONCodecOf(typ)
		}
		if err != nil {
			return nil, err
		}
		jc.codecs[typ] = c
	}
	return c, nil
}

func (jc *jsonConverter) ordering(typ string) (_ *codec.Ordering, err error) {
	if jc.orderings[typ] == nil {
		jc.orderings[typ], err = codec.OrderingOf(replica.SplitType(typ))
	}
	return jc.orderings[typ], err
}

func (jc *jsonConverter) element(k Kind, x *replica.Change) (e exportElement, err error) {
	if k.Keyed {
		if e.Key, err = jc.decodeKey(jc.schema.Key, x.Key); err != nil {
			return e, err
		}
	}
	if k.Prioritized {
		if e.Priority, err = jc.decodeKey(jc.schema.Priority, x.Priority); err != nil {
			return e, err
		}
	}
	if k.Valued {
		c, err := jc.codec(jc.schema.Type(x.New.Type))
		if err == nil {
			err = c.Decode([]byte(x.New.Data), &e.Value)
		}
		if err != nil {
			return e, err
		}
	}
	if x.Expires != 0 {
		at := time.Unix(0, x.Expires).UTC()
		e.Expires = &at
	}
	return e, nil
}

// decodeKey converts the ordered encoding of a key or a priority to JSON.
func (jc *jsonConverter) decodeKey(typ, ordered string) (out json.RawMessage, err error) {
	c, err := jc.codec(typ)
	if err != nil {
		return nil, err
	}
	o, err := jc.ordering(typ)
	if err != nil {
		return nil, err
	}
	b, err := o.Restore(nil, []byte(ordered))
	if err == nil {
		err = c.Decode(b, &out)
	}
	return out, err
}

// op returns the operation that adds an element.
func (jc *jsonConverter) op(k Kind, e *exportElement) (op replica.Op, err error) {
	for _, part := range []struct {
		name      string
		text      json.RawMessage
		want      bool
		typ       string
		into      *replica.Text
		decodeKey bool
	}{
		{"key", e.Key, k.Keyed, jc.schema.Key, &op.Key, true},
		{"priority", e.Priority, k.Prioritized, jc.schema.Priority, &op.To, true},
		{"value", e.Value, k.Valued, jc.schema.Types[0], &op.Value, false},
	} {
		if part.want != (part.text != nil) {
			return op, fmt.Errorf("%q is missing, or not allowed in this kind of collection", part.name)
		}
		if part.want {
			*part.into, err = jc.encode(part.typ, part.text, part.decodeKey)
			if err != nil && !part.decodeKey {
				*part.into, err = jc.convert(part.text, part.typ, err)
			}
			if err != nil {
				return op, fmt.Errorf("%s: %w", part.name, err)
			}
		}
	}
	switch k.Rows {
	case replica.KindTable:
		op.Act = replica.Put
	case replica.KindList:
		op = replica.ListOp(replica.Insert, replica.Last, op.Value)
	case replica.KindQueue:
		op.Act = replica.Push
	}
	return op, nil
}

// convert encodes a value that was exported with another version of the value type. If no version matches, it returns
// cause, the error from encoding the value as typ. It fails if the value has data that typ cannot hold.
func (jc *jsonConverter) convert(text json.RawMessage, typ string, cause error) (replica.Text, error) {
	for _, other := range jc.otherTypes {
		b, err := jc.encode(other, text, false)
		if err != nil {
			continue
		}
		format, from := replica.SplitType(other)
		own, to := replica.SplitType(typ)
		c, err := codec.Convert(format, from, to)
		if err != nil || format != own {
			continue
		}
		as, err := c.Append(nil, []byte(b))
		if err != nil {
			continue
		}
		comparison, err := codec.Compare(from, to)
		if err == nil {
			err = comparison.CheckData([]byte(b))
		}
		if err == nil {
			return replica.Text(as), nil
		}
		cause = fault.FieldLoss(fmt.Errorf("%w; import with a type that has the field, or remove the field from the input", err))
	}
	return "", cause
}

func (jc *jsonConverter) encode(typ string, text json.RawMessage, key bool) (replica.Text, error) {
	c, err := jc.codec(typ)
	if err != nil {
		return "", err
	}
	jc.text = text
	jc.encoded, err = c.Append(jc.encoded[:0], &jc.text)
	switch {
	case !key:
		return replica.Text(jc.encoded), err
	case err != nil:
		return "", jsonvalue.InKey(err)
	}
	o, err := jc.ordering(typ)
	if err == nil {
		jc.ordered, err = o.Append(jc.ordered[:0], jc.encoded)
	}
	return replica.Text(jc.ordered), err
}
