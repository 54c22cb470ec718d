package relay

import (
	"bytes"
	"testing"

	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// Every message that decodes is encoded to the same bytes.
func FuzzMessages(f *testing.F) {
	all := func() []wirefmt.Message {
		return []wirefmt.Message{new(request), new(reserveResponse), new(carrierHeader), new(attachRequest), new(attachResponse), new(frame)}
	}
	for _, m := range all() {
		f.Add(wirefmt.Append(nil, m))
	}
	f.Add(wirefmt.Append(nil, &reserveResponse{addrs: []string{"/ip4/192.0.2.1/tcp/4001"}}))
	f.Add(wirefmt.Append(nil, &frame{fin: true, offset: 1 << 40, ack: 7, data: []byte("data")}))
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, m := range all() {
			if wirefmt.Decode(b, m) == nil && !bytes.Equal(wirefmt.Append(nil, m), b) {
				t.Errorf("%T %+v does not round-trip", m, m)
			}
		}
	})
}
