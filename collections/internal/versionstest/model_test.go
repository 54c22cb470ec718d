package versionstest

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
)

// kind is the syntax of a type in a description, without its parts.
type kind string

const (
	narrow  kind = "i32"
	wide    kind = "i64"
	text    kind = "string"
	binary  kind = "binary(versionstest.uid)"
	record  kind = "{}"
	slice   kind = "[]"
	table   kind = "map[string]"
	pointer kind = "?"
)

// zeroUID is the JSON of the zero uid.
const zeroUID = "AAAAAAAA"

// typ is a version of a type. Each struct has a string field Key, which is unique and never changes.
type typ struct {
	kind   kind
	elem   *typ
	fields []field
}

type field struct {
	name string
	*typ
}

func (t *typ) String() string {
	switch {
	case t.elem != nil:
		return string(t.kind) + t.elem.String()
	case t.kind != record:
		return string(t.kind)
	}
	var fields []string
	for _, f := range t.fields {
		fields = append(fields, f.name+" "+f.typ.String())
	}
	return "{" + strings.Join(fields, ", ") + "}"
}

// walk calls visit for each field of t, at any depth.
func (t *typ) walk(path string, visit func(path string, parent *typ, i int)) {
	if t.elem != nil {
		t.elem.walk(path, visit)
	}
	for i, f := range t.fields {
		visit(path+"."+f.name, t, i)
		f.walk(path+"."+f.name, visit)
	}
}

// pathsOf returns the set of the fields that any of the types has.
func pathsOf(types ...*typ) map[string]bool {
	paths := map[string]bool{}
	for _, t := range types {
		t.walk("", func(path string, _ *typ, _ int) { paths[path] = true })
	}
	return paths
}

// view returns the part of a value that a type has. Values are the JSON trees of package encoding/json, with nil for zero.
func (t *typ) view(value any) any {
	object, _ := value.(map[string]any)
	switch t.kind {
	case record:
		out := map[string]any{}
		for _, f := range t.fields {
			if v := f.view(object[f.name]); v != nil {
				out[f.name] = v
			}
		}
		return out
	case slice:
		list, _ := value.([]any)
		out := []any{}
		for _, v := range list {
			out = append(out, t.elem.view(v))
		}
		return out
	case table:
		out := map[string]any{}
		for k, v := range object {
			out[k] = t.elem.view(v)
		}
		return out
	}
	switch {
	case t.kind == pointer && value != nil:
		return t.elem.view(value)
	case t.kind == binary && value == nil:
		return zeroUID
	}
	return value
}

// withoutZeros removes the zero fields of a value, so that a nil pointer equals a pointer to zero.
func withoutZeros(value any) any {
	switch v := value.(type) {
	case map[string]any:
		out := map[string]any{}
		for name, part := range v {
			if rest := withoutZeros(part); rest != nil {
				out[name] = rest
			}
		}
		if len(out) > 0 {
			return out
		}
	case []any:
		var out []any
		for _, part := range v {
			out = append(out, withoutZeros(part))
		}
		if len(out) > 0 {
			return out
		}
	default:
		if v != "" && v != 0.0 && v != zeroUID {
			return v
		}
	}
	return nil
}

func jsonOf(value any) string { return string(must(json.Marshal(value))) }

func treeOf(text string) (value any) {
	check(json.Unmarshal([]byte(text), &value))
	return value
}

// generator draws types and changes of values. All names and values that it draws differ.
type generator struct {
	*rand.Rand
	count int
}

func (g *generator) next() int {
	g.count++
	return g.count
}

func (g *generator) record(depth int) *typ {
	t := &typ{kind: record, fields: []field{{"Key", &typ{kind: text}}}}
	for range 1 + g.IntN(3) {
		t.fields = append(t.fields, g.field(depth))
	}
	return t
}

func (g *generator) field(depth int) field {
	t := &typ{kind: []kind{narrow, text, binary}[g.IntN(3)]}
	if depth > 0 && g.IntN(3) > 0 {
		t = g.record(depth - 1)
		if k := []kind{record, slice, slice, table}[g.IntN(4)]; k != record {
			t = &typ{kind: k, elem: g.maybePointer(t)}
		}
	}
	return field{fmt.Sprint("F", g.next()), g.maybePointer(t)}
}

// canBePointer excludes slices and maps, because JSON does not distinguish a nil pointer from a pointer to an empty one.
func (t *typ) canBePointer() bool { return t.elem == nil }

func (g *generator) maybePointer(t *typ) *typ {
	if t.canBePointer() && g.IntN(5) == 0 {
		return &typ{kind: pointer, elem: t}
	}
	return t
}

// release returns a type with some of the changes that the guide calls compatible.
func (g *generator) release(t *typ) *typ {
	t = t.without("", nil) // a copy
	for range 1 + g.IntN(4) {
		var parent *typ
		var i, seen int
		t.walk("", func(_ string, p *typ, at int) {
			seen++
			if g.IntN(seen) == 0 {
				parent, i = p, at
			}
		})
		switch f, change := &parent.fields[i], g.IntN(7); {
		case change == 0:
			slices.Reverse(parent.fields)
		case change == 1 && f.kind == narrow:
			f.kind = wide
		case change == 2 && f.canBePointer():
			f.typ = &typ{kind: pointer, elem: f.typ}
		case change <= 4 && f.name != "Key":
			parent.fields = slices.Delete(parent.fields, i, i+1)
		default:
			parent.fields = append(parent.fields, g.field(1))
		}
	}
	return t
}

// value returns a new value of a type.
func (g *generator) value(t *typ) any {
	switch t.kind {
	case narrow, wide:
		return float64(g.next())
	case text:
		return fmt.Sprint("s", g.next())
	case binary:
		return base64.StdEncoding.EncodeToString(fmt.Appendf(nil, "%06d", g.next()))
	case pointer:
		return g.value(t.elem)
	case slice:
		return []any{g.value(t.elem), g.value(t.elem)}
	case table:
		return map[string]any{fmt.Sprint("k", g.next()): g.value(t.elem)}
	}
	object := map[string]any{}
	for _, f := range t.fields {
		if f.name == "Key" || g.IntN(3) > 0 {
			object[f.name] = g.value(f.typ)
		}
	}
	return object
}

// write changes the fields of a value that a program knows, and keeps the others.
type write struct {
	*generator
	// mayMix permits the write to modify an element and to rearrange its slice. mixed is set if it has done so.
	mayMix, mixed bool
	// modified is set if the write may have modified an element of a slice.
	modified bool
}

// change returns a changed copy of a value.
func (w *write) change(t *typ, value any) any {
	if t.kind == pointer {
		t = t.elem
	}
	switch v := value.(type) {
	case []any:
		return w.changeSlice(t.elem, slices.Clone(v))
	case map[string]any:
		v = maps.Clone(v)
		for _, f := range t.fields {
			switch n := w.IntN(8); {
			case f.name == "Key":
			case n == 0 && f.kind != record && f.kind != pointer: // a struct would keep the fields that the program lacks
				delete(v, f.name)
			case n < 5:
				v[f.name] = w.change(f.typ, v[f.name])
			}
		}
		if t.kind == table {
			w.changeMap(t.elem, v)
		}
		return v
	}
	return w.value(t)
}

func (w *write) changeMap(elem *typ, entries map[string]any) {
	for _, k := range slices.Sorted(maps.Keys(entries)) {
		if w.IntN(4) == 0 {
			delete(entries, k)
		} else {
			entries[k] = w.change(elem, entries[k])
		}
	}
	if len(entries) < 3 {
		entries[fmt.Sprint("k", w.next())] = w.value(elem)
	}
}

// changeSlice never both removes and adds, because an element that takes the place of another counts as a modification of it.
func (w *write) changeSlice(elem *typ, list []any) []any {
	modifies := w.IntN(2) == 0
	for i := range list {
		if modifies && w.IntN(2) == 0 {
			list[i], w.modified = w.change(elem, list[i]), true
		}
	}
	if modifies && (!w.mayMix || w.IntN(8) > 0) {
		return list
	}
	w.mixed = w.mixed || modifies
	switch i := w.IntN(len(list) + 1); {
	case w.IntN(3) == 0:
		slices.Reverse(list)
		return list
	case i < len(list) && len(list) > 2:
		return slices.Delete(list, i, i+1)
	default:
		return slices.Insert(list, i, w.value(elem))
	}
}

// keepUnchanged applies the change from before to after to the value that a program has read, which may have a pointer to zero where
// the model has nil.
func keepUnchanged(read, before, after any) any {
	if jsonOf(before) == jsonOf(after) {
		return read
	}
	switch after := after.(type) {
	case map[string]any:
		read, _ := read.(map[string]any)
		before, _ := before.(map[string]any)
		for name := range read {
			if v := keepUnchanged(read[name], before[name], after[name]); v != nil {
				after[name] = v
			}
		}
	case []any:
		before, _ := before.([]any)
		for i, elem := range after {
			hasKey := func(other any) bool { return other.(map[string]any)["Key"] == elem.(map[string]any)["Key"] }
			if k := slices.IndexFunc(before, hasKey); k >= 0 {
				after[i] = keepUnchanged(read.([]any)[k], before[k], elem)
			}
		}
	}
	return after
}

// program writes and reads one entry with one version of the type.
type program struct {
	*typ
	write func(value any) error
	read  func() any
}

// outcomes counts the writes of some runs.
type outcomes struct{ applied, rejectedModifications, rejected, removedLost int }

// writeInTurns returns an error unless each field keeps the last value that a program which knows it has written. The programs must be
// in the order of their declarations.
func (g *generator) writeInTurns(programs []program, turns int, count *outcomes) error {
	var types []*typ
	for _, p := range programs {
		types = append(types, p.typ)
	}
	var model any
	for range turns {
		i := g.IntN(len(programs))
		all := len(pathsOf(types...))
		isOutdated, hasAll := len(pathsOf(types[:i+1]...)) < all, len(pathsOf(types[i])) == all
		p, w := programs[i], write{generator: g, mayMix: isOutdated || hasAll} // a mixed write may drop the fields that it has removed
		next := w.change(p.typ, model)
		switch err := p.write(keepUnchanged(p.view(p.read()), p.view(model), p.view(next))); {
		case err == nil:
			model = next
			count.applied++
		case isOutdated && w.modified && strings.Contains(err.Error(), "may modify or replace"):
			count.rejectedModifications++
		case !isOutdated || !strings.Contains(err.Error(), "make that field a pointer"):
			return fmt.Errorf("program %d of %v cannot write: %w", i, types, err)
		default:
			count.rejected++
		}
		err := compareReads(programs, model, nil)
		// A program is not rejected for the fields that it has removed. Replicas cannot match an element that lacks one of its binary fields.
		if err != nil && (w.mixed || strings.Contains(p.String(), string(binary))) {
			removed := pathsOf(types[:i]...)
			maps.DeleteFunc(removed, func(path string, _ bool) bool { return pathsOf(p.typ)[path] })
			if err = compareReads(programs, model, removed); err == nil {
				count.removedLost++
				return nil // the model no longer knows those fields
			}
		}
		if err != nil {
			return fmt.Errorf("after a write of program %d of %v, %w", i, types, err)
		}
	}
	return nil
}

// compareReads returns an error unless each program reads its part of the model. It ignores the fields with the given paths.
func compareReads(programs []program, model any, ignored map[string]bool) error {
	for k, reader := range programs {
		t := reader.without("", ignored)
		if got, want := jsonOf(withoutZeros(t.view(reader.read()))), jsonOf(withoutZeros(t.view(model))); got != want {
			return fmt.Errorf("program %d reads\n%s, want\n%s", k, got, want)
		}
	}
	return nil
}

// without returns a copy of the type at a path, without some fields.
func (t *typ) without(path string, ignored map[string]bool) *typ {
	c := &typ{kind: t.kind}
	if t.elem != nil {
		c.elem = t.elem.without(path, ignored)
	}
	for _, f := range t.fields {
		if at := path + "." + f.name; !ignored[at] {
			c.fields = append(c.fields, field{f.name, f.without(at, ignored)})
		}
	}
	return c
}
