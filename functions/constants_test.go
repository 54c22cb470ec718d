package functions

import (
	"testing"

	"github.com/mosaik-go/mosaik/functions/internal/wire"
)

// The documented limit equals the limit of the wire protocol.
func TestConstants(t *testing.T) {
	t.Parallel()
	if MaxBytes != wire.MaxMessage {
		t.Errorf("MaxBytes is %d, on the wire it is %d", MaxBytes, wire.MaxMessage)
	}
}
