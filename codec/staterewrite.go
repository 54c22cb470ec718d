package codec

// rewriter copies the values of a frozen state, and replaces their links and zones.
type rewriter struct {
	*frozen
	out []byte
	// usages is nil if links are replaced with their values and zones are dropped. Otherwise the rewriter omits the unused fields,
	// sorts the maps, and numbers the objects and zones in the order in which it finds them, so that the output depends only on
	// the state.
	usages               map[*shape]*usage
	newObjects, newZones numbering
	// The following fields locate the slices whose arrays are containers.
	homes         homes
	newArrays     numbering
	objectNumber  int    // the new number of the object that is being copied
	objectStart   int    // its offset in out
	encodedSlices []byte // see linkedFormat
}

// numbering assigns new numbers.
type numbering struct {
	old      []int // by new number
	assigned []int // by old number: the new number plus one, or zero
}

// newNumbering returns a numbering of count numbers in which zero keeps its number.
func newNumbering(count int) numbering {
	n := numbering{assigned: make([]int, count)}
	n.of(0)
	return n
}

// of returns the new number.
func (n *numbering) of(old int) int {
	if n.assigned[old] == 0 {
		n.old = append(n.old, old)
		n.assigned[old] = len(n.old)
	}
	return n.assigned[old] - 1
}

// unfold returns the state as a single value without zones, in which each pointer has its own copy. It returns errDepth if
// the value would be nested deeper than MaxDepth.
func (f *frozen) unfold() ([]byte, error) {
	if len(f.targets) == 0 && len(f.zones) == 0 {
		return f.data, nil
	}
	w := rewriter{frozen: f, out: make([]byte, 0, len(f.data))}
	err := w.copyObject(0, MaxDepth)
	return w.out, err
}

// appendLinked appends what follows the description in linkedFormat. usages has the usage of each shape.
func (f *frozen) appendLinked(dst []byte, usages map[*shape]*usage, homes homes) ([]byte, error) {
	w := rewriter{
		frozen: f, out: make([]byte, 0, len(f.data)+len(f.objects)), usages: usages, homes: homes,
		newObjects: newNumbering(len(f.objects)), newZones: newNumbering(1 + len(f.zones)),
		newArrays: numbering{assigned: make([]int, len(homes.arrays))},
	}
	for ; w.objectNumber < len(w.newObjects.old); w.objectNumber++ {
		object := w.newObjects.old[w.objectNumber]
		w.objectStart = len(w.out)
		if err := w.copyObject(object, maxReadDepth); err != nil {
			return nil, inObject(object, f.objects[object].shape, err)
		}
		w.out = insertLength(w.out, w.objectStart)
	}
	zones := w.newZones.old[1:]
	dst = appendUvarint(dst, uint64(len(zones)))
	for _, z := range zones {
		dst = f.zones[z-1].append(dst)
	}
	start := len(dst)
	for number, object := range w.newObjects.old {
		if h, ok := homes.byObject[object]; ok {
			dst = appendText(appendInts(dst, number, w.newContainer(h.container)), h.path)
		}
	}
	dst = append(appendInts(insertLength(dst, start), len(w.encodedSlices)), w.encodedSlices...)
	return append(dst, w.out...), nil
}

func appendInts(dst []byte, numbers ...int) []byte {
	for _, n := range numbers {
		dst = appendUvarint(dst, uint64(n))
	}
	return dst
}

// newContainer returns the new number of a container.
func (w *rewriter) newContainer(old int) int {
	if old < len(w.objects) {
		return w.newObjects.of(old)
	}
	return len(w.objects) + w.newArrays.of(old-len(w.objects))
}

func (w *rewriter) keepsLinks() bool { return w.usages != nil }

func (w *rewriter) copyObject(object, depth int) error {
	encoded, _ := w.object(object)
	return w.copyValue(linkedReader(encoded), w.objects[object].shape, depth)
}

// copyValue copies the next value. This process has encoded it, so no read fails.
func (w *rewriter) copyValue(r *reader, s *shape, depth int) error {
	switch {
	case s.kind == kStruct:
		return w.copyStruct(r, s, depth)
	case s.kind == kArray:
		return w.copyElems(r, s.elem, s.len, depth)
	case s.kind == kTime:
		t, zone, _ := r.readZonedTime()
		if w.keepsLinks() {
			w.out = appendZonedTime(w.out, t, w.newZones.of(zone))
		} else {
			w.out = appendTime(w.out, t)
		}
		return nil
	case s.kind.isPlain() || s.kind == kString:
		raw, err := r.nextValue(s, depth)
		w.out = append(w.out, raw...)
		return err
	case depth == 0:
		return errDepth
	case s.kind == kSlice:
		if i, isContainer := w.homes.slices[&r.buf[r.pos]]; isContainer {
			a, number := w.homes.arrays[i], w.newContainer(len(w.objects)+i)
			w.encodedSlices = appendInts(w.encodedSlices, w.objectNumber, len(w.out)-w.objectStart, number, a.cap-a.len)
		}
		n, _ := r.readCount(s.elem.min)
		w.out = appendUvarint(w.out, uint64(n))
		return w.copyElems(r, s.elem, n, depth-1)
	case s.kind == kMap:
		return w.copyMap(r, s, depth-1)
	case s.kind == kOption:
		l, _ := r.readLink()
		w.out = appendUvarint(w.out, uint64(w.newLink(l)))
		return w.copyLinked(r, s.elem, l, depth-1)
	}
	c, l, _ := r.readLinkedMember(s)
	if c == nil {
		w.out = appendLinkedTag(w.out, 0, l)
		return nil
	}
	w.out = appendLinkedTag(w.out, c.tag, w.newLink(l))
	return w.copyLinked(r, c.payload, l, depth-1)
}

// newLink returns the replacement of a link.
func (w *rewriter) newLink(l link) link {
	switch object, ok := l.object(); {
	case !ok:
		return l
	case w.keepsLinks():
		return linkTo(w.newObjects.of(object))
	default:
		return linkInline
	}
}

// copyLinked copies the value of the link l if it must follow the new link.
func (w *rewriter) copyLinked(r *reader, s *shape, l link, depth int) error {
	if l == linkInline {
		return w.copyValue(r, s, depth)
	}
	if object, ok := l.object(); ok && !w.keepsLinks() {
		return w.copyObject(object, depth)
	}
	return nil
}

func (w *rewriter) copyStruct(r *reader, s *shape, depth int) (err error) {
	u := w.usages[s]
	for i, f := range s.fields {
		if w.keepsLinks() && !u.parts[i].isSet {
			_, err = r.skip(f.shape, depth)
		} else {
			err = w.copyValue(r, f.shape, depth)
		}
		if err != nil {
			return inPart(f.name, err)
		}
	}
	return nil
}

func (w *rewriter) copyElems(r *reader, elem *shape, n, depth int) error {
	for i := 0; i < n && elem.min > 0; i++ {
		if err := w.copyValue(r, elem, depth); err != nil {
			return inPart("[]", err)
		}
	}
	return nil
}

func (w *rewriter) copyMap(r *reader, s *shape, depth int) error {
	n, _ := r.readMapLen(s)
	w.out = appendUvarint(w.out, uint64(n))
	copyEntry := func() error {
		if err := w.copyValue(r, s.key, depth); err != nil {
			return err
		}
		if err := w.copyValue(r, s.elem, depth); err != nil {
			return inPart("[]", err)
		}
		return nil
	}
	if !w.keepsLinks() || n <= 1 {
		for range n {
			if err := copyEntry(); err != nil {
				return err
			}
		}
		return nil
	}
	if isDeep := maxReadDepth-depth > MaxDepth; isDeep && r.mapEnds == nil { // each level would skip all levels below it
		r.mapEnds = map[int]int{}
	}
	entries := make([]mapEntry, n)
	for i := range entries {
		entries[i].key = r.pos
		_, _ = r.skip(s.key, depth)
		entries[i].value = r.pos
		_, _ = r.skip(s.elem, depth)
	}
	end := r.pos
	sortEntries(r.buf, entries)
	for i, e := range entries {
		if i > 0 && compareKeys(r.buf, entries[i-1], e) == 0 {
			return errDuplicateKey // Binary methods gave two keys the same encoding.
		}
		r.pos = e.key
		if err := copyEntry(); err != nil {
			return err
		}
	}
	r.pos = end
	return nil
}
