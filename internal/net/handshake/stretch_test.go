package handshake_test

import (
	"runtime/debug"
	"runtime/metrics"
	"testing"

	"github.com/mosaik-go/mosaik/internal/net/handshake"
)

func TestStretchKeyFreesItsMemory(t *testing.T) {
	debug.FreeOSMemory()
	before := heap()
	handshake.StretchKey([]byte("secret"), []byte("salt of the test"), 1, 16<<10)
	if after := heap(); after > before+(4<<20) {
		t.Errorf("StretchKey leaves %d MiB on the heap", (after-before)>>20)
	}
}

// heap returns the number of bytes that the heap has obtained from the operating system.
func heap() uint64 {
	s := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/memory/classes/heap/unused:bytes"}, {Name: "/memory/classes/heap/free:bytes"}}
	metrics.Read(s)
	return s[0].Value.Uint64() + s[1].Value.Uint64() + s[2].Value.Uint64()
}
