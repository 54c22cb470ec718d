package wire

import (
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// Final tells a node the number of a closing producer's last item, so that disconnected consumers can count their loss.
type Final struct {
	Stream id.ID
	Epoch  uint64
	Last   uint64
}

// Fields implements [wirefmt.Message].
func (f *Final) Fields(c *wirefmt.Coder) {
	c.Array(f.Stream[:])
	c.Fixed64(&f.Epoch)
	wirefmt.Uint(c, &f.Last)
}

// Append appends the frame's body.
func (f Final) Append(dst []byte) []byte { return wirefmt.Append(append(dst, byte(KindFinal)), &f) }
