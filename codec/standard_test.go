package codec

import (
	"bytes"
	"database/sql"
	"encoding/json"
	"math"
	"math/big"
	"net"
	"net/netip"
	"net/url"
	"reflect"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"
	"pgregory.net/rapid"
)

// These types resemble the messages of real programs.
type (
	wei       struct{ *big.Int }
	taggedWei struct {
		*big.Int `cbor:"Int"`
	}
	amount    big.Int
	stamp     time.Time
	timestamp struct{ time.Time }
	uuid      [16]byte
	endpoint  struct {
		netip.Addr
		netip.Prefix
	}
	event struct {
		time.Time
		Height uint64
	}
	transfer struct {
		From, To [20]byte
		Value    *big.Int
		Fee      big.Int
		Price    *big.Rat `cbor:"-"`
		Deadline time.Duration
		At       time.Time
		Node     netip.AddrPort
		Home     *url.URL
	}
	block struct {
		Base
		Transfers []transfer
		Parent    *block
	}
	Base struct{ Number, Time uint64 }

	jsonExcludes struct {
		A int
		B int `json:"-"`
	}
	jsonExcludesUnexported struct {
		A int
		b func() `json:"-"` //lint:ignore U1000 the test expects this field to be rejected
	}
	jsonExcludesBase struct {
		Base `json:"-"`
		A    int
	}
	keptForCBOR struct {
		A int
		B int `json:"-" cbor:"B" mosaik:"B"`
	}
	mosaikExcludes struct {
		A int
		B int `mosaik:"-"`
	}
	bothExclude struct {
		A      int
		B      int    `mosaik:"-" cbor:"-"`
		hidden func() `mosaik:"-"` //lint:ignore U1000 the test expects this field to be excluded
	}
	mosaikRenames struct {
		Total int `mosaik:"amount"`
	}
	bothRename struct {
		Total int `mosaik:"amount" cbor:"amount,omitempty"`
	}
	omits struct {
		A []int                   `cbor:",omitempty"`
		B map[string]*Base        `json:"b,omitempty"`
		C *big.Int                `cbor:",omitempty"`
		D time.Time               `cbor:",omitzero"`
		E struct{ F, G *float64 } `cbor:",omitempty"`
		H Base                    `cbor:",omitzero"`
		I netip.Addr              `cbor:",omitempty"`
		J float64                 `cbor:",omitempty"`
	}
	asArray struct {
		_ struct{} `cbor:",toarray"`
		A *int
		B []string
	}
	embedsPointer struct {
		*Base
		A int
	}
	numbered struct {
		A int `cbor:"1,keyasint"`
		B int `cbor:"-2,keyasint"`
	}
	numberedTwice struct {
		A int `cbor:"1,keyasint"`
		B int `cbor:"01,keyasint"`
	}
	misnumbered struct {
		A int `cbor:"one,keyasint"`
	}
	generic[T any] struct {
		Value T
		Valid bool
	}
	flaggedKey struct {
		A int
		B int `mosaik:"-" cbor:"-"`
	}
	pointerKey struct{ A *int }
)

// Either the constructor of a codec rejects a type, or every value of the type survives a round trip.
func TestAcceptedTypesRoundTrip(t *testing.T) {
	t.Parallel()
	const hidden, promoted = "is not exported", "is promoted from the embedded field"

	checkBothCodecs[wei](t, "", `give it the tag `+"`"+`cbor:"Int"`)
	checkBothCodecs[taggedWei](t, "", "")
	checkBothCodecs[struct{ V wei }](t, "", "V.Int: ")
	checkBothCodecs[big.Int](t, "", "")
	checkBothCodecs[*big.Int](t, "", "")
	checkBothCodecs[map[string][]*big.Int](t, "", "")
	checkBothCodecs[amount](t, "", hidden)
	checkBothCodecs[big.Rat](t, "", hidden)
	checkBothCodecs[[]*big.Rat](t, "", hidden)
	checkBothCodecs[big.Float](t, hidden, hidden)
	checkBothCodecs[transfer](t, "", "")
	checkBothCodecs[block](t, "", "")

	checkBothCodecs[time.Duration](t, "", "")
	checkBothCodecs[time.Month](t, "", "")
	checkBothCodecs[time.Time](t, "", "")
	checkBothCodecs[[]*time.Time](t, "", "")
	checkBothCodecs[stamp](t, "", hidden)
	checkBothCodecs[timestamp](t, "", promoted)
	checkBothCodecs[event](t, "", promoted)
	checkBothCodecs[time.Location](t, hidden, hidden)

	checkBothCodecs[netip.Addr](t, "", "")
	checkBothCodecs[[]netip.Addr](t, "", "")
	checkBothCodecs[netip.AddrPort](t, "", "")
	checkBothCodecs[[]netip.Prefix](t, "", "")
	checkBothCodecs[map[netip.Prefix]netip.Addr](t, "", "")
	checkBothCodecs[endpoint](t, "", `cbor:"Addr"`)
	checkBothCodecs[net.IP](t, "", "")
	checkBothCodecs[net.IPNet](t, "", "")
	checkBothCodecs[net.TCPAddr](t, "", "")
	checkBothCodecs[net.Addr](t, "has no encoding", "cannot be decoded")
	checkBothCodecs[url.URL](t, "", "")
	checkBothCodecs[[]url.URL](t, "", "")
	checkBothCodecs[*url.URL](t, "", "")
	checkBothCodecs[url.Values](t, "", "")

	checkBothCodecs[uuid](t, "", "")
	checkBothCodecs[map[uuid][20]byte](t, "", "")
	checkBothCodecs[json.RawMessage](t, "", "")
	checkBothCodecs[json.Number](t, "", "")
	checkBothCodecs[sql.NullString](t, "", "")
	checkBothCodecs[sql.NullTime](t, "", "")
	checkBothCodecs[sql.Null[*big.Int]](t, "", "")
	checkBothCodecs[generic[[]wei]](t, "", "Value[].Int: ")

	checkBothCodecs[atomic.Int64](t, hidden, hidden)
	checkBothCodecs[struct{ N atomic.Pointer[int] }](t, hidden, hidden)
	checkBothCodecs[sync.Mutex](t, hidden, hidden)
	checkBothCodecs[regexp.Regexp](t, hidden, hidden)
	checkBothCodecs[bytes.Buffer](t, hidden, hidden)
	checkBothCodecs[error](t, "has no encoding", "cannot be decoded")
	checkBothCodecs[any](t, "has no encoding", "decodes as a different type")
	checkBothCodecs[map[string]any](t, "has no encoding", "decodes as a different type")
	checkBothCodecs[cbor.Tag](t, "has no encoding", "decodes as a different type")

	checkBothCodecs[jsonExcludes](t, "`mosaik:\"B\"` to keep it", "json:\"-\"")
	checkBothCodecs[jsonExcludesUnexported](t, hidden, hidden)
	checkBothCodecs[jsonExcludesBase](t, "`mosaik:\"Base\"` to keep it", "json:\"-\"")
	checkBothCodecs[keptForCBOR](t, "", "")
	checkBothCodecs[mosaikExcludes](t, "", "add the tag `cbor:\"-\"`")
	checkBothCodecs[bothExclude](t, "", "")
	checkBothCodecs[mosaikRenames](t, "", "cbor:\"amount\"")
	checkBothCodecs[bothRename](t, "", "")
	checkBothCodecs[omits](t, "", "")
	checkBothCodecs[asArray](t, "", "")
	checkBothCodecs[embedsPointer](t, "", `cbor:"Base"`)
	checkBothCodecs[numbered](t, "", "")
	checkBothCodecs[numberedTwice](t, "", "same name")
	checkBothCodecs[misnumbered](t, "", "is not a number")

	checkBothCodecs[**int](t, "", "decode as nil")
	checkBothCodecs[*[]int](t, "", "decode as nil")
	checkBothCodecs[[]*map[string]int](t, "", "decode as nil")
	checkBothCodecs[*cbor.RawMessage](t, "", "decode as nil")
	checkBothCodecs[map[time.Time]int](t, "time.Time is not a valid map key", "time.Time is not a valid map key")
	checkBothCodecs[map[pointerKey]int](t, "*int is not a valid map key", "*int is not a valid map key")
	checkBothCodecs[map[flaggedKey]int](t, "makes different map keys equal", "makes different map keys equal")
	checkBothCodecs[map[[2]int16]generic[float32]](t, "", "")
	checkBothCodecs[map[Base]string](t, "", "")
}

// checkBothCodecs checks For and CBOR for T. forErr and cborErr are fragments of the expected errors; an empty string
// means that the codec must accept T.
func checkBothCodecs[T any](t *testing.T, forErr, cborErr string) {
	t.Helper()
	plain, err := UntypedFor[T]()
	checkCodec(t, "For", reflect.TypeFor[T](), plain, err, forErr)
	tolerant, err := untypedCBOR(reflect.TypeFor[T]())
	checkCodec(t, "CBOR", reflect.TypeFor[T](), tolerant, err, cborErr)
}

func checkCodec(t *testing.T, codecName string, typ reflect.Type, c *Untyped, err error, wantErr string) {
	t.Helper()
	if wantErr != "" || err != nil {
		if wantErr == "" || err == nil || !strings.Contains(err.Error(), wantErr) {
			t.Errorf("%s[%v]: %v; want an error with %q", codecName, typ, err, wantErr)
		}
		return
	}
	t.Run(codecName+" "+typ.String(), func(t *testing.T) {
		rapid.Check(t, func(t *rapid.T) {
			v, back := reflect.New(typ), reflect.New(typ)
			drawValue(t, v.Elem())
			raw, err := c.Append(nil, v.Interface())
			if err == nil {
				err = c.Decode(raw, back.Interface())
			}
			if err != nil || !equivalent(v.Elem(), back.Elem()) {
				t.Fatalf("%+v decoded as %+v, %v", v.Elem(), back.Elem(), err)
			}
		})
	})
}

// equivalent reports whether two values are equal for the purpose of a round trip. It is like reflect.DeepEqual, but
// NaN equals NaN, and nil equals an empty slice or map. Times and math/big numbers are compared by value, and URLs
// without their escaping hints.
func equivalent(a, b reflect.Value) bool {
	switch x := a.Addr().Interface().(type) {
	case *big.Int:
		return x.Cmp(b.Addr().Interface().(*big.Int)) == 0
	case *amount:
		return (*big.Int)(x).Cmp((*big.Int)(b.Addr().Interface().(*amount))) == 0
	case *big.Rat:
		return x.Cmp(b.Addr().Interface().(*big.Rat)) == 0
	case *time.Time:
		return x.Equal(*b.Addr().Interface().(*time.Time))
	case *url.URL:
		x, y := new(*x), new(*b.Addr().Interface().(*url.URL))
		if x.EscapedPath() != y.EscapedPath() || x.EscapedFragment() != y.EscapedFragment() {
			return false
		}
		x.RawPath, x.RawFragment, y.RawPath, y.RawFragment = "", "", "", "" // Parse sets these hints.
		return reflect.DeepEqual(x, y)
	case *float32:
		return equivalentFloats(float64(*x), b.Float())
	case *float64:
		return equivalentFloats(*x, b.Float())
	}
	if standardValues[a.Type()] != nil {
		return reflect.DeepEqual(a.Interface(), b.Interface())
	}
	switch a.Kind() {
	case reflect.Pointer:
		return a.IsNil() == b.IsNil() && (a.IsNil() || equivalent(a.Elem(), b.Elem()))
	case reflect.Slice, reflect.Array:
		if a.Len() != b.Len() {
			return false
		}
		for i := range a.Len() {
			if !equivalent(a.Index(i), b.Index(i)) {
				return false
			}
		}
		return true
	case reflect.Map:
		if a.Len() != b.Len() {
			return false
		}
		for it := a.MapRange(); it.Next(); {
			x, y := reflect.New(a.Type().Elem()).Elem(), reflect.New(a.Type().Elem()).Elem()
			other := b.MapIndex(it.Key())
			if !other.IsValid() {
				return false
			}
			x.Set(it.Value())
			y.Set(other)
			if !equivalent(x, y) {
				return false
			}
		}
		return true
	case reflect.Struct:
		for i := range a.NumField() {
			if a.Type().Field(i).IsExported() && !equivalent(a.Field(i), b.Field(i)) {
				return false
			}
		}
		return true
	default:
		return reflect.DeepEqual(a.Interface(), b.Interface())
	}
}

func equivalentFloats(a, b float64) bool { return a == b || math.IsNaN(a) && math.IsNaN(b) }
