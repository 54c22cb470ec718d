package codec

import (
	"bytes"
	"fmt"
	"strconv"

	"github.com/mosaik-go/mosaik/internal/base/jsonvalue"
)

// The major types of CBOR, as the high bits of a head.
const (
	cborText  = 3 << 5
	cborArray = 4 << 5
	cborMap   = 5 << 5
)

// appendCBOR encodes a JSON value as the closest CBOR types.
func (fj *fromJSON) appendCBOR(v jsonvalue.Raw, depth int) error {
	switch {
	case (v.IsArray() || v.IsObject()) && depth == 0 && !fj.lenient:
		return errDepth // Decode would reject the value.
	case v.IsObject():
		return fj.appendCBORMap(v, depth-1)
	case v.IsArray():
		fj.appendCBORHead(cborArray, v.Len())
		for _, element := range v.Elements() {
			if err := fj.appendCBOR(element, depth-1); err != nil {
				return err
			}
		}
	case v.IsString():
		fj.appendCBORText(v.Text())
	case v.IsBool():
		fj.appendCBORScalar(string(v) == "true")
	case v.IsNull():
		fj.appendCBORScalar(nil)
	default:
		return fj.appendCBORNumber(v)
	}
	return nil
}

func (fj *fromJSON) appendCBORMap(v jsonvalue.Raw, depth int) error {
	members, n := fj.allMembers(v)
	fj.appendCBORHead(cborMap, n)
	if n == 0 {
		return nil
	}
	m := mapScratch{entries: make([]mapEntry, 0, n)}
	for name, value := range members {
		start := len(fj.out)
		fj.appendCBORText(name)
		middle := len(fj.out)
		if err := fj.appendCBOR(value, depth); err != nil {
			return err
		}
		m.entries = append(m.entries, mapEntry{start, middle, len(fj.out)})
	}
	_, err := m.sort(fj.out)
	return err
}

// appendCBORNumber appends an integer if v fits 64 bits, and otherwise a float. An integer literal that is not the decimal
// form of a float becomes a bignum, so that it keeps its digits.
func (fj *fromJSON) appendCBORNumber(v jsonvalue.Raw) error {
	// The JavaScript client adds this exponent to a large whole Number, which may be meant for an integer field.
	if bytes.HasSuffix(v, []byte("e0")) {
		v = jsonvalue.ExpandInteger(v)
	}
	text := string(v)
	if i, err := strconv.ParseInt(text, 10, 64); err == nil {
		fj.appendCBORScalar(i)
		return nil
	}
	if u, err := strconv.ParseUint(text, 10, 64); err == nil {
		fj.appendCBORScalar(u)
		return nil
	}
	f, err := strconv.ParseFloat(text, 64)
	x, isInteger := parseBigInt(v)
	switch {
	case fj.lenient:
	case isInteger && strconv.FormatFloat(f, 'f', -1, 64) != text && strconv.FormatFloat(f, 'f', 0, 64) != text:
		fj.appendCBORScalar(x)
		return nil
	case err != nil:
		return fmt.Errorf("the number %.40s is beyond the range of a 64-bit float", text)
	}
	fj.appendCBORScalar(f)
	return nil
}

func (fj *fromJSON) appendCBORText(text string) {
	fj.appendCBORHead(cborText, len(text))
	fj.out = append(fj.out, text...)
}

// appendCBORHead appends the head of a text, an array or a map. It differs from the integer n only in its major type.
func (fj *fromJSON) appendCBORHead(major byte, n int) {
	start := len(fj.out)
	fj.appendCBORScalar(n)
	fj.out[start] |= major
}

// appendCBORScalar appends nil, a bool or a number.
func (fj *fromJSON) appendCBORScalar(v any) {
	b := bytes.NewBuffer(fj.out)
	_ = marshalCBORTo(b, v) // Each of these values has an encoding.
	fj.out = b.Bytes()
}
