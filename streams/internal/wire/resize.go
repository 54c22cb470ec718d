package wire

import "github.com/mosaik-go/mosaik/internal/base/wirefmt"

// Resize replaces the window of a subscription.
type Resize struct {
	Channel uint32
	Window  Window
}

// Fields implements [wirefmt.Message].
func (f *Resize) Fields(c *wirefmt.Coder) {
	wirefmt.Uint(c, &f.Channel)
	wirefmt.Uint(c, &f.Window.Items)
	wirefmt.Uint(c, &f.Window.Bytes)
}

// Append appends the frame's body.
func (f Resize) Append(dst []byte) []byte { return wirefmt.Append(append(dst, byte(KindResize)), &f) }
