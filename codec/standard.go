package codec

import (
	"errors"
	"fmt"
	"math"
	"math/big"
	"math/bits"
	"net/netip"
	"net/url"
	"reflect"
	"time"
)

// This file handles standard library types that keep their value in unexported fields, or whose binary methods alter
// some values.

var (
	timeType = reflect.TypeFor[time.Time]()
	urlType  = reflect.TypeFor[url.URL]()
)

// standardTypes lists the standard library types that have a dedicated kind.
var standardTypes = []struct {
	typ  reflect.Type
	kind kind
}{
	{timeType, kTime},
	{reflect.TypeFor[big.Int](), kBigInt},
	{reflect.TypeFor[big.Rat](), kBigRat},
}

// standardKind returns the kind of a type in standardTypes, or of a type that is defined from one, such as type Amount
// big.Int. A defined type has the same layout, but none of the methods.
func standardKind(t reflect.Type) (kind, bool) {
	for _, s := range standardTypes {
		if t.Kind() == reflect.Struct && t.ConvertibleTo(s.typ) {
			return s.kind, true
		}
	}
	return 0, false
}

// maxRatBits limits the numerator and the denominator of a big.Rat. Checking that a fraction is reduced takes quadratic
// time.
const maxRatBits = 1 << 14

var (
	errSign         = errors.New("sign of a big.Int is not -1, 0 or 1, or does not match its digits")
	errDigits       = errors.New("big.Int has a leading zero digit")
	errRatBits      = fmt.Errorf("big.Rat has a numerator or denominator of more than %d bits", maxRatBits)
	errNotReduced   = errors.New("big.Rat is not reduced")
	errURLRoundTrip = errors.New("url.URL does not survive a round trip through String and Parse")
	errNotCanonical = errors.New("encoding is not canonical")
)

// wordDigits is the number of 32-bit digits in a big.Word.
const wordDigits = bits.UintSize / 32

// appendBigInt encodes the sign and the base 2³² digits, least significant first, like num_bigint::BigInt in Rust.
func appendBigInt(dst []byte, x *big.Int) []byte {
	words, digits := x.Bits(), (x.BitLen()+31)/32
	dst = appendUvarint(append(dst, byte(x.Sign())), uint64(digits))
	for i := range digits {
		dst = appendUvarint(dst, uint64(uint32(words[i/wordDigits]>>(i%wordDigits*32))))
	}
	return dst
}

func (r *reader) readBigInt(x *big.Int) error {
	if r.pos >= len(r.buf) {
		return errTruncated
	}
	sign := int8(r.buf[r.pos])
	r.pos++
	digits, err := r.readCount(1)
	if err != nil {
		return err
	}
	if sign < -1 || sign > 1 || (sign == 0) != (digits == 0) {
		return errSign
	}
	*x = big.Int{}
	if digits == 0 {
		return nil
	}
	words, last := make([]big.Word, (digits+wordDigits-1)/wordDigits), uint64(0)
	for i := range digits {
		if last, err = r.uvarint(math.MaxUint32); err != nil {
			return err
		}
		words[i/wordDigits] |= big.Word(last) << (i % wordDigits * 32)
	}
	if last == 0 {
		return errDigits
	}
	x.SetBits(words)
	if sign < 0 {
		x.Neg(x)
	}
	return nil
}

// appendBigRat encodes the numerator and the denominator, like num_rational::BigRational in Rust.
func appendBigRat(dst []byte, x *big.Rat) ([]byte, error) {
	if max(x.Num().BitLen(), x.Denom().BitLen()) > maxRatBits {
		return dst, errRatBits
	}
	return appendBigInt(appendBigInt(dst, x.Num()), x.Denom()), nil
}

func (r *reader) readBigRat(x *big.Rat) error {
	var a, b big.Int
	if err := r.readBigInt(&a); err != nil {
		return err
	}
	if err := r.readBigInt(&b); err != nil {
		return err
	}
	if max(a.BitLen(), b.BitLen()) > maxRatBits {
		return errRatBits
	}
	if b.Sign() <= 0 || x.SetFrac(&a, &b).Denom().Cmp(&b) != 0 {
		return errNotReduced
	}
	return nil
}

// checkURL returns an error if parsing the string form of u would yield a different URL. An example is a URL without a
// scheme or host whose path looks like a scheme or host.
func checkURL(u *url.URL) error {
	text := u.String()
	v, err := url.Parse(text)
	if err != nil {
		return err
	}
	if v.String() != text || v.Scheme != u.Scheme || v.Opaque != u.Opaque || v.Host != u.Host || v.Path != u.Path ||
		v.RawQuery != u.RawQuery || v.Fragment != u.Fragment || (v.User == nil) != (u.User == nil) || v.User != nil && *v.User != *u.User {
		return errURLRoundTrip
	}
	return nil
}

// checkCanonical returns an error if src is not the canonical encoding of v. It covers the standard library types whose
// UnmarshalBinary method accepts several encodings of a value.
func checkCanonical(v any, src []byte) error {
	switch v := v.(type) {
	case *url.URL:
		if v.String() != string(src) {
			return errNotCanonical
		}
	case *netip.Prefix:
		if v.Addr().BitLen()/8+1 != len(src) || byte(v.Bits()) != src[len(src)-1] {
			return errNotCanonical // The prefix has a zone, or more bits than its address.
		}
	}
	return nil
}
