package codec

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// A saved state starts with the line of its format, and with a description that is prefixed with its length. The described type has
// only what the state uses; see usage.
const (
	// treeFormat continues with a value in the postcard format. A state has this format whenever it loses nothing in it, because
	// v0.15 reads no other, and because all versions of the type then write the same bytes.
	treeFormat = "mosaik state 1\n"
	// linkedFormat continues with the number of zones and the zones. The following parts are each prefixed with their length:
	//
	//   - the homes, each as the number of the object, the number of its container, and the path;
	//   - the slices whose arrays are containers, each as the number of an object, the offset in its encoding, the number of the array,
	//     and the spare capacity; the arrays are numbered after the objects;
	//   - each object in the linked encoding.
	linkedFormat = "mosaik state 2\n"
)

// saveExact returns the saved state that loses nothing.
func (f *frozen) saveExact() ([]byte, error) {
	homes := f.findHomes()
	if !f.shares && len(f.zones) == 0 && len(homes.byObject) == 0 {
		if saved, err := f.saveTree(); !needsLinkedFormat(err) {
			return saved, err
		}
	}
	return f.saveLinked(homes)
}

// savePortable returns the saved state that v0.15 would write.
func (f *frozen) savePortable() ([]byte, error) {
	saved, err := f.saveTree()
	if needsLinkedFormat(err) {
		return nil, fmt.Errorf("%w; v0.15 cannot read such a state, so upgrade or remove the members that may still run it", err)
	}
	return saved, err
}

// needsLinkedFormat reports whether an error of saveTree is only due to a limit of its format.
func needsLinkedFormat(err error) bool {
	return errors.Is(err, errDepth) || errors.Is(err, errUTF8) || errors.Is(err, errNilInterface)
}

// saveTree returns the state in treeFormat.
func (f *frozen) saveTree() ([]byte, error) {
	root := f.objects[0].shape
	encoded, err := f.unfold()
	if err != nil {
		return nil, err
	}
	reduced, err := usedShapeOf(root, encoded)
	if err != nil {
		return nil, err
	}
	out, used, err := startSaved(treeFormat, reduced, len(encoded))
	if err != nil {
		return nil, err
	}
	x := &resolver{done: map[match]*shape{}, dropsOnlyZeros: true}
	converted, err := x.build(match{root, used, false}, "")
	if err != nil {
		return nil, err
	}
	conv := x.fieldConverter(root.typ.String(), converted).newConversion(out, encoded)
	conv.anyOrder, conv.linked = true, true // an interface that is always nil is an unused field
	err = conv.value(converted, MaxDepth)
	return conv.out, err
}

// recordUsages returns the usage of each shape, or an error if the state could not be restored.
func (f *frozen) recordUsages() (map[*shape]*usage, error) {
	// An object can be at several positions, so all positions of a type have the same usage.
	usages := map[*shape]*usage{}
	for _, s := range reachable(f.objects[0].shape, nil, map[*shape]bool{}) {
		usages[s] = nil
	}
	for i, o := range f.objects {
		encoded, _ := f.object(i)
		if _, err := usageOf(o.shape, usages).record(linkedReader(encoded)); err != nil {
			return nil, inObject(i, o.shape, err)
		}
	}
	return usages, nil
}

// checkedDigest returns the digest of a state that can be saved. A group in memory takes no snapshot until a member needs one, so only
// its comparisons can report a fault before that.
func (f *frozen) checkedDigest() ([]byte, error) {
	if _, err := f.saveExact(); err != nil {
		return nil, err
	}
	return f.digest(), nil
}

// saveLinked returns the state in linkedFormat.
func (f *frozen) saveLinked(homes homes) ([]byte, error) {
	usages, err := f.recordUsages()
	if err != nil {
		return nil, err
	}
	out, _, err := startSaved(linkedFormat, usages[f.objects[0].shape].usedShape(keepLayout), 0)
	if err != nil {
		return nil, err
	}
	return f.appendLinked(out, usages, homes)
}

// startSaved returns the start of a saved state of the type used, with room for size further bytes, and the type as Restore will
// parse it.
func startSaved(format string, used *shape, size int) ([]byte, *shape, error) {
	description := describe(used)
	parsed, err := parse(description)
	out := make([]byte, 0, len(format)+binary.MaxVarintLen32+len(description)+size)
	return appendText(append(out, format...), description), parsed, err
}
