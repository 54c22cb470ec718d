package replica

import (
	"bytes"
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// The fast path behaves like the generic codec, including on corrupt input.
func TestCodecMatchesGenericCodec(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	general, own := codec.Must(codec.For[Command]()), Codec()
	if own.Name() != general.Name() || own.Fingerprint() != general.Fingerprint() || codec.Description(own) != codec.Description(general) {
		t.Fatal("the codecs differ in name, fingerprint or description")
	}
	r := rand.New(rand.NewPCG(1, 2))
	number := func() uint64 { return r.Uint64() >> r.IntN(64) * uint64(r.IntN(2)) }
	text := func() Text {
		b := make([]byte, r.IntN(4)*r.IntN(60))
		for i := range b {
			b[i] = byte(r.Uint32())
		}
		return Text(b)
	}
	for range 20_000 {
		c := Command{Type: number(), Since: number(), History: number(), Turn: number(), V3: r.IntN(2) == 0}
		for range r.IntN(3) {
			c.Do = append(c.Do, Op{Action(r.IntN(256)), text(), text(), text(), number(), number(), int64(number())})
		}
		if r.IntN(4) == 0 {
			c.If = append(c.If, Check{Key: text()})
		}
		want, err := general.Append([]byte("x"), &c)
		if err != nil {
			t.Fatal(err)
		}
		got, err := own.Append([]byte("x"), &c)
		if err != nil || !bytes.Equal(got, want) {
			t.Fatalf("%+v is %x, want %x: %v", c, got, want, err)
		}
		got = got[1:]
		for i := range 4 {
			var a, b Command
			errA, errB := general.Decode(got, &a), own.Decode(got, &b)
			if (errA == nil) != (errB == nil) || errA == nil && !reflect.DeepEqual(a, b) {
				t.Fatalf("%x is %+v, want %+v: %v, %v", got, b, a, errB, errA)
			}
			if i == 0 && !reflect.DeepEqual(b, c) {
				t.Fatalf("%+v is read as %+v", c, b)
			}
			switch at := r.IntN(len(got)); r.IntN(3) { // corrupt the encoding
			case 0:
				got[at] = byte(r.Uint32())
			case 1:
				got = append(got[:at:at], got[min(at+1, len(got)-1):]...)
			case 2:
				got = append(got[:at:at], append([]byte{0x80, 0}, got[at:]...)...)
			}
		}
	}
}
