package codec

import (
	"fmt"
	"slices"
)

// element is an element of a slice or a repeated field that contains protobuf messages.
type element struct {
	encoded []byte
	// known holds the fields that this program has, and unknown holds the others.
	known, unknown string
}

// elementList merges the elements of one slice or repeated field.
type elementList struct {
	// name describes the list in errors.
	name  string
	merge func(value, old []byte) ([]byte, error)
	// unknownField describes an unknown field of an element.
	unknownField func(old []byte) string
}

// maxTrialMerges limits the pairs of unmatched elements that one list compares, because their number is quadratic.
const maxTrialMerges = 1 << 12

// overwrite returns the written elements with the unknown fields of the stored ones. It fails unless the content shows which element is
// which, wherever that makes a difference.
func (l elementList) overwrite(written, stored []element) ([][]byte, error) {
	merged := make([][]byte, len(written))
	for i := range written {
		merged[i] = written[i].encoded
	}
	onlyAppends := len(written) >= len(stored) && slices.EqualFunc(written[:len(stored)], stored, func(a, b element) bool { return a.known == b.known })
	p := pairing{written, stored, indexes(len(written)), indexes(len(stored))}

	// An element that was decoded from a stored one carries its unknown fields, even if it is modified.
	p.pair(func(e element) ([2]string, bool) { return [2]string{e.unknown, e.known}, e.unknown != "" })
	p.pair(func(e element) ([2]string, bool) { return [2]string{e.unknown}, e.unknown != "" })

	for _, c := range p.pair(func(e element) ([2]string, bool) { return [2]string{e.known}, true }) {
		for _, k := range c.stored {
			unclearRemoval := len(c.written) < len(c.stored) && stored[k].unknown != stored[c.stored[0]].unknown
			unclearInsertion := len(c.written) > len(c.stored) && !onlyAppends && stored[k].unknown != ""
			if unclearRemoval || unclearInsertion {
				return nil, l.loss("adds or removes one of several equal elements", stored[k], stored[c.stored[0]])
			}
		}
		for n, i := range c.written[:min(len(c.written), len(c.stored))] {
			var err error
			if merged[i], err = l.merge(written[i].encoded, stored[c.stored[n]].encoded); err != nil {
				return nil, err
			}
		}
	}

	// Each remaining element is either new, or a modification of any remaining stored element.
	trials := 0
	for _, k := range p.freeStored {
		if stored[k].unknown == "" {
			continue
		}
		for _, i := range p.freeWritten {
			trials++
			if got, err := l.merge(written[i].encoded, stored[k].encoded); err != nil || len(got) != len(written[i].encoded) || trials > maxTrialMerges {
				return nil, l.loss("may modify or replace an element", stored[k])
			}
		}
	}
	return merged, nil
}

// loss returns the error for a write that is unclear. One of the elements must have an unknown field.
func (l elementList) loss(what string, stored ...element) error {
	i := slices.IndexFunc(stored, func(e element) bool { return e.unknown != "" })
	return fmt.Errorf("%w: the write %s of %s, where %s is set; one write cannot both remove and add elements, so use separate writes, "+
		"and change an element by modifying the message that was read, or upgrade this program",
		ErrLoss, what, l.name, l.unknownField(stored[i].encoded))
}

// pairing tracks the indexes of the elements that have no counterpart yet.
type pairing struct {
	written, stored         []element
	freeWritten, freeStored []int
}

// class holds the indexes of the elements with equal keys, in order.
type class struct{ written, stored []int }

// pair pairs the free elements that have equal keys, in order. It returns the classes that have both written and stored elements.
// keyOf returns false to leave an element out.
func (p *pairing) pair(keyOf func(element) ([2]string, bool)) (classes []*class) {
	byKey := make(map[[2]string]*class)
	for _, k := range p.freeStored {
		if key, ok := keyOf(p.stored[k]); ok {
			if byKey[key] == nil {
				byKey[key] = new(class)
			}
			byKey[key].stored = append(byKey[key].stored, k)
		}
	}
	isPaired := make([]bool, len(p.stored))
	p.freeWritten = slices.DeleteFunc(p.freeWritten, func(i int) bool {
		key, ok := keyOf(p.written[i])
		c := byKey[key]
		if !ok || c == nil {
			return false
		}
		n := len(c.written)
		c.written = append(c.written, i)
		if n == 0 {
			classes = append(classes, c)
		}
		if n < len(c.stored) {
			isPaired[c.stored[n]] = true
		}
		return n < len(c.stored)
	})
	p.freeStored = slices.DeleteFunc(p.freeStored, func(k int) bool { return isPaired[k] })
	return classes
}

// indexes returns the numbers from 0 to n-1.
func indexes(n int) []int {
	all := make([]int, n)
	for i := range all {
		all[i] = i
	}
	return all
}
