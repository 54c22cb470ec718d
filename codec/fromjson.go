package codec

import (
	"bytes"
	"cmp"
	"encoding"
	"encoding/base64"
	"fmt"
	"iter"
	"maps"
	"math/big"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/jsonvalue"
)

// maxMissingBytes limits the encoding of the fields that are missing from one JSON value. Without it, a list of empty
// objects could have an encoding of any size.
const maxMissingBytes = 8 << 20

var errMissingBytes = fmt.Errorf("the zero values of the missing fields take more than %d MiB", maxMissingBytes>>20)

// fromJSON encodes a JSON value as postcard, according to a shape.
type fromJSON struct {
	out []byte
	// path is the location of the current value, for error messages.
	path []byte
	// missing is the number of bytes in out that belong to missing fields.
	missing int
	// key is true while a map key is encoded.
	key bool
	// lenient selects the rules of LenientJSON. Replicas use them to decide whether a command succeeds, so the set of values
	// that they accept must not change.
	lenient bool
	// bare is set if the Base64 of opaque values has no prefix.
	bare bool
}

// value appends the encoding of v.
func (fj *fromJSON) value(s *shape, v jsonvalue.Raw, depth int) (err error) {
	if v.IsNull() && fj.lenient {
		return fj.appendZero(s)
	}
	switch s.kind {
	case kBool:
		if !v.IsBool() {
			return fj.mismatchError(s, v)
		}
		fj.out = append(fj.out, 0)
		if string(v) == "true" {
			fj.out[len(fj.out)-1] = 1
		}
		return nil
	case kU8, kU16, kU32, kU64, kUint, kI8, kI16, kI32, kI64, kInt:
		n, ok := parseInteger(s.kind, string(jsonvalue.ExpandInteger(v)))
		if !ok {
			return fj.mismatchError(s, v)
		}
		fj.out = appendNumber(fj.out, s.kind, n)
		return nil
	case kF32, kF32Key, kF64, kF64Key:
		return fj.appendFloat(s, v)
	case kString:
		if !v.IsString() {
			return fj.mismatchError(s, v)
		}
		fj.appendString(v.Text())
		return nil
	case kBinary, kProto:
		start := len(fj.out)
		if err = fj.appendOpaque(s, v); err == nil {
			fj.out = insertLength(fj.out, start)
		}
		return err
	case kTime:
		t, err := time.Parse(time.RFC3339Nano, v.Text())
		if err != nil && !fj.lenient {
			t, err = parseExpandedTime(v.Text())
		}
		if err != nil {
			return fj.mismatchError(s, v)
		}
		fj.out = appendTime(fj.out, t)
		return nil
	case kBigInt:
		x, ok := parseBigInt(jsonvalue.ExpandInteger(v))
		if !ok {
			return fj.mismatchError(s, v)
		}
		fj.out = appendBigInt(fj.out, x)
		return nil
	case kBigRat:
		text := v.Text()
		x, ok := new(big.Rat), len(text) <= maxRatBits && !strings.ContainsAny(text, "eEpP")
		if ok {
			_, ok = x.SetString(text)
		}
		if !ok {
			return fj.mismatchError(s, v)
		}
		fj.out, err = appendBigRat(fj.out, x)
		return err
	case kRaw, kArray:
		if s.kind == kRaw && v.IsString() && !fj.lenient {
			if raw, ok := exportedUUID(s, v.Text()); ok {
				fj.out = append(fj.out, raw...)
				return nil
			}
			form := fmt.Sprintf("%s, a list of %d numbers", s.goSyntax(), s.len)
			return &FieldError{string(fj.path), &jsonvalue.OpaqueError{Type: "a byte array such as uuid.UUID", Form: form, Got: summarize(v)}}
		}
		if !v.IsArray() || v.Len() != s.len {
			return fj.mismatchError(s, v)
		}
		return fj.appendElems(s.elem, v, depth)
	case kStruct:
		return fj.appendStruct(s, v, depth)
	}
	if depth == 0 {
		return errDepth
	}
	depth--
	switch s.kind {
	case kOption:
		if v.IsNull() {
			fj.out = append(fj.out, 0)
			return nil
		}
		if s.elem.kind == kOption {
			if !v.IsArray() || v.Len() != 1 {
				return fj.mismatchError(s, v)
			}
			for _, inner := range v.Elements() {
				v = inner
			}
		}
		fj.out = append(fj.out, 1)
		return fj.value(s.elem, v, depth)
	case kSlice, kBytes:
		if s.rawJSON && !fj.bare && !v.IsNull() {
			return fj.appendRawJSON(v)
		}
		if v.IsString() && s.kind == kBytes && s.elem.kind == kU8 {
			data := v.Text()
			if !fj.bare { // the value may have been read from a version of the type that marks it as a json.RawMessage
				data = strings.TrimPrefix(data, jsonvalue.OpaquePrefix)
			}
			raw, err := base64.StdEncoding.DecodeString(data)
			if err != nil {
				return fj.errorf("must be Base64: %w", err)
			}
			fj.out = append(appendUvarint(fj.out, uint64(len(raw))), raw...)
			return nil
		}
		if !v.IsArray() && !v.IsNull() {
			return fj.mismatchError(s, v)
		}
		fj.out = appendUvarint(fj.out, uint64(v.Len()))
		return fj.appendElems(s.elem, v, depth)
	case kMap:
		return fj.appendMap(s, v, depth)
	case kUnion:
		return fj.appendUnion(s, v, depth)
	default:
		return fmt.Errorf("kind %d has no JSON form", s.kind)
	}
}

// enter sets the path to a field of the value whose path has the length parent.
func (fj *fromJSON) enter(parent int, name string) {
	fj.path = fj.path[:parent]
	if parent > 0 {
		fj.path = append(fj.path, '.')
	}
	fj.path = append(fj.path, name...)
}

// errorf returns a FieldError whose message starts with the current field.
func (fj *fromJSON) errorf(format string, args ...any) error {
	path := string(fj.path)
	return &FieldError{path, fmt.Errorf("%s "+format, append([]any{subject(path)}, args...)...)}
}

func (fj *fromJSON) appendString(text string) {
	fj.out = append(appendUvarint(fj.out, uint64(len(text))), text...)
}

func (fj *fromJSON) appendElems(elem *shape, list jsonvalue.Raw, depth int) error {
	parent := len(fj.path)
	for i, v := range list.Elements() {
		fj.path = append(strconv.AppendInt(append(fj.path[:parent], '['), int64(i), 10), ']')
		if err := fj.value(elem, v, depth); err != nil {
			return err
		}
	}
	return nil
}

// collectMembers adds the members of v to object, of which at most want are valid. Unless the rules are lenient, it rejects
// a repeated name, and stops after the first member too many. The caller creates object, so that it can stay on the stack.
func (fj *fromJSON) collectMembers(object map[string]jsonvalue.Raw, v jsonvalue.Raw, want int) error {
	for name, member := range v.Members() {
		if object[name] != nil && !fj.lenient {
			return fj.errorf("has two members named %.40q", name)
		}
		object[name] = member
		if len(object) > want && !fj.lenient {
			break
		}
	}
	return nil
}

// allMembers returns the members of an object and their number. If the rules are lenient, the last member with a name
// replaces the earlier ones.
func (fj *fromJSON) allMembers(v jsonvalue.Raw) (iter.Seq2[string, jsonvalue.Raw], int) {
	if !fj.lenient {
		return v.Members(), v.Len()
	}
	object := maps.Collect(v.Members())
	return maps.All(object), len(object)
}

func (fj *fromJSON) appendStruct(s *shape, v jsonvalue.Raw, depth int) error {
	if !v.IsObject() {
		return fj.mismatchError(s, v)
	}
	object := make(map[string]jsonvalue.Raw)
	err := fj.collectMembers(object, v, 2*len(s.fields)) // each field may have a marker
	if err != nil {
		return err
	}
	found, parent := 0, len(fj.path)
	for _, f := range s.fields {
		fj.enter(parent, f.name)
		name := f.name
		if fj.lenient {
			name, _ = jsonvalue.FindMember(object, f.name, s.hasField)
		}
		if part := object[name]; part != nil {
			found++
			err = fj.value(f.shape, part, depth)
		} else if err = fj.appendMissing(f.shape); err != nil && !fj.lenient { // the member may be misspelled
			err = cmp.Or(fj.checkMembers(s, object, string(fj.path[:parent])), err)
		}
		if err != nil {
			return err
		}
	}
	if found == len(object) || fj.lenient && (found > 0 || parent > 0 || len(s.fields) == 0) {
		return nil
	}
	return fj.checkMembers(s, object, string(fj.path[:parent]))
}

// checkMembers returns an error if the object at path has a member that is not a field of s.
func (fj *fromJSON) checkMembers(s *shape, object map[string]jsonvalue.Raw, path string) error {
	for name, member := range object {
		if s.hasField(name) || !fj.lenient && s.isMarkerMember(name, member) {
			continue
		}
		advice := "valid fields are " + s.fieldNames()
		if slices.ContainsFunc(s.fields, func(f field) bool { return strings.EqualFold(f.name, name) }) {
			advice = "names are case-sensitive, and " + advice
		}
		return &FieldError{joinPath(path, name), fmt.Errorf("unknown field %.40q in %s; %s", name, subject(path), advice)}
	}
	return nil
}

func (fj *fromJSON) appendUnion(s *shape, v jsonvalue.Raw, depth int) error {
	object := make(map[string]jsonvalue.Raw)
	if err := fj.collectMembers(object, v, 1); err != nil {
		return err
	}
	for tag, payload := range object {
		n, err := strconv.ParseUint(tag, 10, 32)
		c := s.caseOf(uint32(n))
		if len(object) != 1 || err != nil || c == nil {
			break
		}
		fj.out = appendUvarint(fj.out, n)
		fj.enter(len(fj.path), "("+tag+")")
		return fj.value(c.payload, payload, depth)
	}
	var tags []string
	for _, c := range s.cases {
		tags = append(tags, strconv.Quote(strconv.FormatUint(uint64(c.tag), 10)))
	}
	return fj.errorf("must be an object with one of the keys %s, not %s", joinNames(tags), summarize(v))
}

func (fj *fromJSON) appendMap(s *shape, v jsonvalue.Raw, depth int) (err error) {
	var entries []mapEntry
	parent := len(fj.path)
	switch {
	case v.IsNull():
		fj.out = append(fj.out, 0)
	case v.IsObject() && s.key.isObjectKey():
		entries, err = fj.appendMembers(s, v, depth)
	case v.IsArray() && !s.key.isObjectKey():
		entries, err = fj.appendPairs(s, v, depth)
	default:
		err = fj.mismatchError(s, v)
	}
	if err != nil || len(entries) == 0 {
		return err
	}
	m := mapScratch{entries: entries}
	if _, err := m.sort(fj.out); err != nil {
		path := string(fj.path[:parent])
		return &FieldError{path, fmt.Errorf("%s: %w", subject(path), err)}
	}
	return nil
}

// appendMembers appends a map whose JSON is an object, and returns its unsorted entries.
func (fj *fromJSON) appendMembers(s *shape, v jsonvalue.Raw, depth int) ([]mapEntry, error) {
	members, n := fj.allMembers(v)
	entries, parent := make([]mapEntry, 0, n), len(fj.path)
	fj.out = appendUvarint(fj.out, uint64(n))
	for name, value := range members {
		start := len(fj.out)
		if !s.key.isInteger() {
			fj.appendString(name)
		} else if key, ok := parseInteger(s.key.kind, name); ok {
			fj.out = appendNumber(fj.out, s.key.kind, key)
		} else {
			fj.path = append(fj.path[:parent], "[key]"...)
			return nil, fj.errorf("must be %s, not %.40s", s.key.goSyntax(), name)
		}
		middle := len(fj.out)
		fj.path = append(append(append(fj.path[:parent], '['), name...), ']')
		if err := fj.value(s.elem, value, depth); err != nil {
			return nil, err
		}
		entries = append(entries, mapEntry{start, middle, len(fj.out)})
	}
	return entries, nil
}

// appendPairs appends a map whose JSON is a list of pairs, and returns its unsorted entries.
func (fj *fromJSON) appendPairs(s *shape, v jsonvalue.Raw, depth int) (entries []mapEntry, err error) {
	parent := len(fj.path)
	fj.out = appendUvarint(fj.out, uint64(v.Len()))
	for _, p := range v.Elements() {
		fj.path = fj.path[:parent]
		pair, err := fj.splitPair(p)
		if err != nil {
			return nil, err
		}
		start, outer := len(fj.out), fj.key
		fj.key, fj.path = true, append(fj.path, "[key]"...)
		err = fj.value(s.key, pair[0], depth)
		fj.key = outer
		if err != nil {
			return nil, err
		}
		middle := len(fj.out)
		fj.path = append(append(append(fj.path[:parent], '['), bytes.Trim(pair[0], `"`)...), ']')
		if err := fj.value(s.elem, pair[1], depth); err != nil {
			return nil, err
		}
		entries = append(entries, mapEntry{start, middle, len(fj.out)})
	}
	return entries, nil
}

// splitPair returns the key and the value in an element of a list of pairs.
func (fj *fromJSON) splitPair(p jsonvalue.Raw) (pair [2]jsonvalue.Raw, err error) {
	if !p.IsArray() || p.Len() != 2 {
		return pair, fj.errorf("must be a list of pairs, but contains %s", summarize(p))
	}
	for i, part := range p.Elements() {
		pair[i] = part
	}
	return pair, nil
}

func (fj *fromJSON) appendFloat(s *shape, v jsonvalue.Raw) (err error) {
	f, ok := jsonFloats[v.Text()]
	if v.IsNumber() {
		f, err = strconv.ParseFloat(string(v), s.min*8)
		ok = err == nil
	}
	if !ok {
		return fj.mismatchError(s, v)
	}
	if fj.key {
		fj.out, err = appendFloatKey(fj.out, f, s.min)
		return err
	}
	fj.out = appendFloat(fj.out, f, s.min)
	return nil
}

// appendMissing appends the zero value of a field that is missing from the JSON input.
func (fj *fromJSON) appendMissing(s *shape) error {
	if fj.lenient {
		return fj.appendZero(s)
	}
	if s.min > maxMissingBytes-fj.missing {
		return errMissingBytes
	}
	start := len(fj.out)
	err := fj.appendZero(s)
	fj.missing += len(fj.out) - start
	return err
}

// appendZero appends the zero value of s.
func (fj *fromJSON) appendZero(s *shape) error {
	parent := len(fj.path)
	switch s.kind {
	case kStruct:
		for _, f := range s.fields {
			fj.enter(parent, f.name)
			if err := fj.appendZero(f.shape); err != nil {
				return err
			}
		}
		fj.path = fj.path[:parent]
	case kArray:
		for range s.len {
			if err := fj.appendZero(s.elem); err != nil || s.elem.min == 0 {
				return err
			}
		}
	case kUnion:
		return fj.errorf("is missing")
	case kBinary:
		v := newStandardValue(s)
		if v == nil {
			return fj.errorf("is missing; send it, or make it a pointer in Go, because only a Go program knows the zero value of %s", s.name)
		}
		start := len(fj.out)
		var err error
		fj.out, err = appendWithMethod(fj.out, v)
		fj.out = insertLength(fj.out, start)
		return err
	case kTime:
		fj.out = appendTime(fj.out, time.Time{})
	case kBigRat:
		fj.out, _ = appendBigRat(fj.out, new(big.Rat))
	default:
		fj.out = append(fj.out, make([]byte, s.min)...)
	}
	return nil
}

// appendOpaque appends the bytes that the binary methods of the type would write for v.
func (fj *fromJSON) appendOpaque(s *shape, v jsonvalue.Raw) error {
	text := v.Text()
	data, isBase64 := text, true
	if !fj.bare {
		data, isBase64 = strings.CutPrefix(text, jsonvalue.OpaquePrefix)
	}
	switch {
	case !isBase64 && s.isOpaque():
		return &FieldError{string(fj.path), &jsonvalue.OpaqueError{Type: s.name, Got: summarize(v)}}
	case !v.IsString():
		return fj.mismatchError(s, v)
	}
	raw, err := base64.StdEncoding.DecodeString(data)
	if newStandardValue(s) == nil {
		if err != nil {
			return fj.errorf("must be Base64: %w", err)
		}
		fj.out = append(fj.out, raw...)
		return nil
	}
	binary, errText := binaryFromText(s, text)
	switch {
	case errText == nil:
		fj.out = append(fj.out, binary...)
	// The value has no text form, like an invalid address with a port.
	case isBase64 && err == nil && newStandardValue(s).UnmarshalBinary(raw) == nil:
		fj.out = append(fj.out, raw...)
	default:
		return fj.errorf("must be %s: %w", s.name, errText)
	}
	return nil
}

// binaryFromText converts the text form of a standard library value to its binary form.
func binaryFromText(s *shape, text string) ([]byte, error) {
	x := newStandardValue(s)
	read := x.UnmarshalBinary // The binary form of a URL is its text form.
	if t, ok := x.(encoding.TextUnmarshaler); ok {
		read = t.UnmarshalText
	}
	if err := read([]byte(text)); err != nil {
		return nil, err
	}
	return appendWithMethod(nil, x)
}

// mismatchError returns the error for a JSON value v that does not match s.
func (fj *fromJSON) mismatchError(s *shape, v jsonvalue.Raw) error {
	want := s.goSyntax()
	if s.kind == kStruct && len(s.fields) > 0 {
		want = "an object with the fields " + s.fieldNames()
	}
	return fj.errorf("must be %s, not %s", want, summarize(v))
}

// summarize returns a short description of a JSON value, for error messages.
func summarize(v jsonvalue.Raw) string {
	switch {
	case v.IsObject():
		return "an object"
	case v.IsArray():
		return "a list of length " + strconv.Itoa(v.Len())
	case v.IsString():
		return fmt.Sprintf("%.40q", v.Text())
	default:
		return fmt.Sprintf("%.40s", []byte(v))
	}
}

func (s *shape) hasField(name string) bool {
	return slices.ContainsFunc(s.fields, func(f field) bool { return f.name == name })
}

func (s *shape) fieldNames() string {
	names := make([]string, len(s.fields))
	for i, f := range s.fields {
		names[i] = f.name
	}
	return joinNames(names)
}

// joinNames joins names with commas, and truncates a long list.
func joinNames(names []string) string {
	const maxNames = 12
	if len(names) > maxNames {
		names = append(slices.Clone(names[:maxNames]), "…")
	}
	return strings.Join(names, ", ")
}
