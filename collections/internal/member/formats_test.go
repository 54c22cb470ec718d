package member

import (
	"testing"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// A release opens the stores of exactly the formats whose commands it can decode. Otherwise it would refuse its own store, or skip
// the commands of a later release.
func TestLatestFormatIsDecodable(t *testing.T) {
	t.Parallel()
	latest := formats{}.Latest()
	for format, want := range map[uint8]uint8{latest: latest, latest + 1: 0} {
		encoded, _ := replica.Codec().Append(nil, &replica.Command{Format: replica.Format(format)})
		if got := (formats{}).OfCommand(encoded, 0); got != want {
			t.Errorf("a command of format %d is read as format %d, and the latest is %d", format, got, latest)
		}
	}
}
