package codec_test

import (
	"encoding/hex"
	"errors"
	"math"
	"math/big"
	"net/netip"
	"net/url"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/codec"
)

func bigInt(t *testing.T, text string) *big.Int {
	t.Helper()
	n, ok := new(big.Int).SetString(text, 10)
	if !ok {
		t.Fatalf("%q is not a number", text)
	}
	return n
}

// The expected bytes were written by Rust programs with num-bigint 0.4 and num-rational 0.4.
func TestGoldenBigNumbers(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"0":                    "0000",
		"1":                    "010101",
		"-1":                   "ff0101",
		"300":                  "0101ac02",
		"4294967295":           "0101ffffffff0f",
		"4294967296":           "01020001",
		"1000000000000000000":  "0102808090bb0ab3ed826f",
		"-1000000000000000000": "ff02808090bb0ab3ed826f",
		"18446744073709551616": "0103000001",
		"115792089237316195423570985008687907853269984665640564039457584007913129639935": "0108" + strings.Repeat("ffffffff0f", 8),
	} {
		golden(t, "BigInt", want, *bigInt(t, text))
	}
	golden(t, "Vec<Option<BigInt>>", "020101010700", []*big.Int{big.NewInt(7), nil})
	type wei struct{ *big.Int }
	golden(t, "Option<BigInt>", "0101010c", wei{big.NewInt(12)})

	golden(t, "BigRational", "ff0101010103", *big.NewRat(-1, 3))
	golden(t, "BigRational", "010116010107", *big.NewRat(22, 7))
	golden(t, "BigRational", "0101010103000001", *new(big.Rat).SetFrac(big.NewInt(1), bigInt(t, "18446744073709551616")))
	golden(t, "BigRational", "0000010101", *new(big.Rat).SetInt64(0))
	golden(t, "BigRational", "010101010101", *big.NewRat(1, 1))
	// The zero big.Rat has no denominator and represents 0.
	if raw, err := codec.Must(codec.For[big.Rat]()).Append(nil, new(big.Rat)); err != nil || string(raw) != "\x00\x00\x01\x01\x01" {
		t.Errorf("zero value: %x, %v", raw, err)
	}
}

func TestGoldenAddresses(t *testing.T) {
	t.Parallel()
	addr := netip.MustParseAddr
	golden(t, "no address", "0100", []netip.Addr{{}})
	golden(t, "IPv4", "0104c0000201", []netip.Addr{addr("192.0.2.1")})
	golden(t, "IPv6", "0110"+strings.Repeat("00", 15)+"01", []netip.Addr{addr("::1")})
	golden(t, "IPv4 in IPv6", "0110"+strings.Repeat("00", 10)+"ffffc0000201", []netip.Addr{addr("::ffff:192.0.2.1")})
	golden(t, "zone", "0112fe80"+strings.Repeat("00", 13)+"016c6f", []netip.Addr{addr("fe80::1%lo")})
	golden(t, "port", "0106c00002015000", []netip.AddrPort{netip.MustParseAddrPort("192.0.2.1:80")})
	golden(t, "prefix", "0105c000020018", []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")})
	golden(t, "no prefix", "0101ff", []netip.Prefix{{}})
	golden(t, "url::Url", "0114"+hex.EncodeToString([]byte("http://user:p%40@12/")), []url.URL{{Scheme: "http", User: url.UserPassword("user", "p@"), Host: "12", Path: "/"}})
}

// Standard library types also have exactly one encoding for each value.
func TestMalformedStandardTypes(t *testing.T) {
	t.Parallel()
	const exact, sign = "not canonical", "sign of a big.Int"
	checkMalformed[big.Int](t, "", "unexpected end of input")
	checkMalformed[big.Int](t, "01", "unexpected end of input")
	checkMalformed[big.Int](t, "0100", sign)
	checkMalformed[big.Int](t, "ff00", sign)
	checkMalformed[big.Int](t, "000101", sign)
	checkMalformed[big.Int](t, "020101", sign)
	checkMalformed[big.Int](t, "010100", "leading zero digit")
	checkMalformed[big.Int](t, "01020100", "leading zero digit")
	checkMalformed[big.Int](t, "0101ffffffff10", "too large")
	checkMalformed[big.Int](t, "0102800001", "longer than needed")

	checkMalformed[big.Rat](t, "0101020000", "not reduced")   // 2/0
	checkMalformed[big.Rat](t, "010102ff0103", "not reduced") // 2/-3
	checkMalformed[big.Rat](t, "010102010104", "not reduced")
	checkMalformed[big.Rat](t, "0000010102", "not reduced")

	checkMalformed[[]netip.Addr](t, "010101", "unexpected slice size")
	checkMalformed[[]netip.Prefix](t, "0105c000020021", exact)                       // 33 bits
	checkMalformed[[]netip.Prefix](t, "0112"+strings.Repeat("00", 16)+"6180", exact) // a zone
	checkMalformed[netip.Prefix](t, "01", exact)                                     // bits without an address
	checkMalformed[[]url.URL](t, "010568545450"+"3a", exact)                         // an upper-case scheme
	checkMalformed[url.URL](t, "2f20", exact)                                        // a space
	checkMalformed[url.URL](t, "3a", "missing protocol scheme")

	const other = "does not survive a round trip"
	checkUnencodable(t, url.URL{Scheme: "x", Path: "a"}, other)
	checkUnencodable(t, []url.URL{{Host: "h", Path: "a"}}, other)
	checkUnencodable(t, url.URL{Scheme: "HTTP", Host: "h"}, other)
	checkUnencodable(t, &url.URL{Host: "a b"}, "invalid URL escape")
}

// The size of a big.Rat is limited, and the memory for a big.Int is proportional to its encoded digits.
func TestHostileNumbers(t *testing.T) {
	checkHostileInput(t, "2^30 digits", append([]byte{1}, withLength(1<<30, 1, 2, 3)...), codec.Must(codec.For[big.Int]()))
	checkHostileInput(t, "2^64-1 digits", append([]byte{1}, withLength(math.MaxUint64)...), codec.Must(codec.For[[]big.Int]()))

	long := big.NewRat(1, 1)
	long.SetFrac(big.NewInt(1), new(big.Int).Lsh(big.NewInt(1), 1<<14-1))
	roundTrip(t, *long)
	tooLong := new(big.Rat).SetFrac(big.NewInt(1), new(big.Int).Lsh(big.NewInt(1), 1<<14))
	checkUnencodable(t, tooLong, "more than 16384 bits")
	raw, err := codec.Must(codec.For[[2]big.Int]()).Append(nil, &[2]big.Int{*tooLong.Num(), *tooLong.Denom()})
	if err != nil {
		t.Fatal(err)
	}
	if err := codec.Must(codec.For[big.Rat]()).Decode(raw, new(big.Rat)); !errors.Is(err, codec.ErrMalformed) {
		t.Errorf("an oversized fraction is accepted: %v", err)
	}
}
