package alloc

import (
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var kept []byte

func TestCheck(t *testing.T) {
	for size, allowed := range map[int]int{0: maxFactor << 10, 1 << 20: maxFactor << 20} {
		if err := Check(size, func() { kept = make([]byte, allowed/2) }); err != nil {
			t.Error(err)
		}
		if Check(size, func() { kept = make([]byte, allowed+1) }) == nil {
			t.Errorf("input of %d bytes: Check accepted more than %d allocated bytes", size, allowed)
		}
	}
}
