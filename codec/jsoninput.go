package codec

import (
	"bytes"
	"encoding/json"
	"errors"
	"math/big"
	"strconv"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/jsonvalue"
)

// readJSON checks that text is a single JSON value.
func readJSON(text []byte) (jsonvalue.Raw, error) {
	v, err := jsonvalue.Check(text)
	if _, syntax := errors.AsType[*json.SyntaxError](err); syntax && json.NewDecoder(bytes.NewReader(text)).Decode(new(json.RawMessage)) == nil {
		return nil, errors.New("not JSON: input has more than one value")
	}
	return v, err
}

// parseInteger parses a decimal integer. It returns false if text is not an integer that fits the kind k.
func parseInteger(k kind, text string) (n number, ok bool) {
	if i, err := strconv.ParseInt(text, 10, 64); err == nil {
		n = number{uint64(i), i < 0}
	} else if n.bits, err = strconv.ParseUint(text, 10, 64); err != nil {
		return n, false
	}
	return n, n.fits(k)
}

// parseBigInt returns the value of an integer literal, or false if v is any other value.
func parseBigInt(v jsonvalue.Raw) (*big.Int, bool) {
	if !v.IsNumber() || bytes.ContainsAny(v, ".eE") {
		return nil, false
	}
	digits, negative := strings.CutPrefix(string(v), "-")
	x := parseDigits(digits)
	if negative {
		x.Neg(x)
	}
	return x, true
}

// parseDigits converts decimal digits. It splits long input, for which big.Int.SetString takes quadratic time.
func parseDigits(digits string) *big.Int {
	if len(digits) <= 4096 {
		x, _ := new(big.Int).SetString(digits, 10)
		return x
	}
	low := len(digits) / 2
	x := new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(low)), nil)
	x.Mul(x, parseDigits(digits[:len(digits)-low]))
	return x.Add(x, parseDigits(digits[len(digits)-low:]))
}

// parseExpandedTime parses a time that is in RFC 3339 format except for its year, which is negative or has more than four
// digits. Time.Format writes such years, but time.Parse rejects them.
func parseExpandedTime(text string) (time.Time, error) {
	end := strings.IndexByte(text, 'T') - len("-01-02")
	if end < len("10000") {
		return time.Time{}, errRange
	}
	year, err := strconv.Atoi(text[:end])
	if err != nil {
		return time.Time{}, err
	}
	t, err := time.Parse(time.RFC3339Nano, "2000"+text[end:]) // a leap year
	if err != nil {
		return time.Time{}, err
	}
	_, offset := t.Zone()
	moved := time.Date(year, t.Month(), t.Day(), t.Hour(), t.Minute(), t.Second(), t.Nanosecond(), time.FixedZone("", offset))
	if moved.Year() != year || moved.Day() != t.Day() { // The year overflows, or has no February 29.
		return time.Time{}, errRange
	}
	return moved, nil
}
