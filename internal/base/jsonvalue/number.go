package jsonvalue

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/big"
	"strconv"
	"strings"
)

// decimal is the exact value of a number: 0.digits × 10^point. Equal numbers have equal decimals.
type decimal struct {
	negative bool
	digits   string // without leading and trailing zeros; empty for zero
	point    int
}

// decimalOf returns the value of a JSON number. Its exponent must fit an int unless the number is zero.
func decimalOf(text string) decimal {
	text, negative := strings.CutPrefix(text, "-")
	mantissa, exponent, _ := strings.Cut(strings.ToLower(text), "e")
	whole, fraction, _ := strings.Cut(mantissa, ".")
	digits := strings.TrimLeft(whole+fraction, "0")
	if digits == "" {
		return decimal{}
	}
	e, _ := strconv.Atoi(exponent) // zero if there is no exponent
	return decimal{negative, strings.TrimRight(digits, "0"), len(digits) - len(fraction) + e}
}

func isIntegerLiteral(text string) bool { return !strings.ContainsAny(text, ".eE") }

// maxSafeInteger is 2^53. A float64 represents every integer below it, and no other integer rounds to one of those.
const maxSafeInteger = 1 << 53

// canonicalNumber returns the canonical form of a JSON number.
func canonicalNumber(text string) (json.Number, error) {
	if isIntegerLiteral(text) {
		if len(strings.TrimPrefix(text, "-")) > MaxDigits {
			return "", fmt.Errorf("a number has more than %d digits", MaxDigits)
		}
		if text == "-0" {
			text = "0"
		}
		return json.Number(text), nil
	}
	f, err := strconv.ParseFloat(text, 64)
	d := decimalOf(text)
	switch {
	case len(d.digits) > MaxDigits:
		return "", fmt.Errorf("a number has more than %d digits", MaxDigits)
	case d.digits == "":
		return "0", nil
	case err != nil || f == 0:
		return "", fmt.Errorf("the number %.40s is beyond the range of a 64-bit float", text)
	}
	var out string
	switch n := len(d.digits); {
	case d.point >= n && math.Abs(f) < maxSafeInteger:
		out = d.digits + strings.Repeat("0", d.point-n)
	case d.point > 0 && d.point < n:
		out = d.digits[:d.point] + "." + d.digits[d.point:]
	case d.point <= 0 && d.point > -6:
		out = "0." + strings.Repeat("0", -d.point) + d.digits
	default:
		out = fmt.Sprintf("%se%+d", strings.TrimSuffix(d.digits[:1]+"."+d.digits[1:], "."), d.point-1)
	}
	if d.negative {
		out = "-" + out
	}
	return json.Number(out), nil
}

// maxPlainDigits is the number of digits up to which JavaScript writes a number without an exponent.
const maxPlainDigits = 21

// ExpandInteger returns the integer literal for a number with an exponent whose value is a whole number from 2^53 to
// 10^21. The canonical form of such a float has an exponent. It returns any other value unchanged.
func ExpandInteger(v Raw) Raw {
	if !v.IsNumber() || !bytes.ContainsAny(v, "eE") {
		return v
	}
	if f, err := strconv.ParseFloat(string(v), 64); err != nil || math.Abs(f) < maxSafeInteger {
		return v
	}
	d := decimalOf(string(v))
	if d.point < len(d.digits) || d.point > maxPlainDigits {
		return v
	}
	literal := d.digits + strings.Repeat("0", d.point-len(d.digits))
	if d.negative {
		literal = "-" + literal
	}
	return Raw(literal)
}

// Errors of [Add].
var (
	ErrNotNumber = errors.New("the value is not a number")
	ErrRange     = errors.New("the sum is out of range")
)

// Add returns the canonical form of the sum of two numbers. An empty text counts as zero. The sum of two integer
// literals is exact. Any other sum is computed with 64-bit floats, and fails with [ErrRange] if an operand is an integer
// literal that a float would round. The result is the same on all platforms.
func Add(a, b string) (string, error) {
	x, okX := numberOf(a)
	y, okY := numberOf(b)
	if !okX || !okY {
		return "", ErrNotNumber
	}
	var text string
	if isIntegerLiteral(x) && isIntegerLiteral(y) {
		text = new(big.Int).Add(integerOf(x), integerOf(y)).String()
	} else {
		f, exactX := floatOf(x)
		g, exactY := floatOf(y)
		if !exactX || !exactY || math.IsInf(f+g, 0) {
			return "", ErrRange
		}
		text = strconv.FormatFloat(f+g, 'e', -1, 64)
	}
	sum, err := canonicalNumber(text)
	if err != nil {
		return "", ErrRange
	}
	return string(sum), nil
}

// numberOf returns the canonical form of text if it is empty or a number.
func numberOf(text string) (string, bool) {
	raw, err := Check([]byte(cmp.Or(text, "0")))
	if err != nil || !raw.IsNumber() {
		return "", false
	}
	n, err := canonicalNumber(string(raw))
	return string(n), err == nil
}

func integerOf(literal string) *big.Int {
	n, _ := new(big.Int).SetString(literal, 10)
	return n
}

// floatOf returns the closest float to a canonical number. It returns false if that changes an integer literal.
func floatOf(number string) (float64, bool) {
	if isIntegerLiteral(number) {
		f, accuracy := integerOf(number).Float64()
		return f, accuracy == big.Exact
	}
	f, err := strconv.ParseFloat(number, 64)
	return f, err == nil
}
