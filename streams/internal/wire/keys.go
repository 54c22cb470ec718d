package wire

import (
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
	"github.com/mosaik-go/mosaik/streams/internal/fanout"
)

// Limits of a producer with the policy KeepLatest.
const (
	MaxLatestKeys  = 1 << 16
	MaxLatestBytes = 64 << 20 // the latest items of all keys, including length prefixes
)

// AppendLatest is like Append, for a subscription whose items are sent with their keys.
func (f Accept) AppendLatest(dst []byte) []byte {
	return wirefmt.Append(append(dst, byte(KindAcceptLatest)), &f)
}

// Keys carries the key of each item in the channel's next Data frame.
type Keys struct {
	Channel  uint32
	Replaced uint64   // items that the producer has replaced since the previous frame
	Keys     []string // results of fanout.ShortKey
}

// Fields implements [wirefmt.Message].
func (f *Keys) Fields(c *wirefmt.Coder) {
	wirefmt.Uint(c, &f.Channel)
	wirefmt.Uint(c, &f.Replaced)
	keyList(c, &f.Keys)
}

func keyList(c *wirefmt.Coder, keys *[]string) {
	wirefmt.List(c, keys, fanout.MaxLatestBatch, 1, func(key *string, c *wirefmt.Coder) { c.Text(key, fanout.MaxShortKey) })
}

// Append appends the frame's body.
func (f Keys) Append(dst []byte) []byte { return wirefmt.Append(append(dst, byte(KindKeys)), &f) }

// Forget lists keys that the producer no longer retains.
type Forget struct {
	Channel uint32
	Keys    []string // results of fanout.ShortKey
}

// Fields implements [wirefmt.Message].
func (f *Forget) Fields(c *wirefmt.Coder) {
	wirefmt.Uint(c, &f.Channel)
	keyList(c, &f.Keys)
}

// Append appends the frame's body.
func (f Forget) Append(dst []byte) []byte { return wirefmt.Append(append(dst, byte(KindForget)), &f) }
