package codec

import "fmt"

// walkMatches calls visit with each pair of shapes that [Resolve] matches, and its path. It skips pointers, and visits a pair only
// once. The types need not be compatible.
func walkMatches(from, to *shape, visit func(m match, path string)) {
	seen, composites := map[match]bool{}, 0
	var walk func(from, to *shape, path string)
	walk = func(from, to *shape, path string) {
		m := match{from: from, to: to}
		if from == nil || to == nil || seen[m] || composites > maxMatches { // Resolve rejects types with more pairs
			return
		}
		seen[m] = true
		if from.kind == kOption || to.kind == kOption {
			composites++
			walk(pointee(from), pointee(to), path)
			return
		}
		visit(m, path)
		if len(from.fields) > 0 || len(from.cases) > 0 || from.elem != nil && !m.sameLeaf() {
			composites++
		}
		walk(from.key, to.key, path+"[key]")
		walk(from.elem, to.elem, path+"[]")
		readerFields := fieldsByName(to)
		for _, f := range from.fields {
			walk(f.shape, readerFields[f.name], joinPath(path, f.name))
		}
		for _, c := range from.cases {
			if readerCase := to.caseOf(c.tag); readerCase != nil {
				walk(c.payload, readerCase.payload, joinPath(path, fmt.Sprintf("(%d)", c.tag)))
			}
		}
	}
	walk(from, to, "")
}

func fieldsByName(s *shape) map[string]*shape {
	fields := make(map[string]*shape, len(s.fields))
	for _, f := range s.fields {
		fields[f.name] = f.shape
	}
	return fields
}
