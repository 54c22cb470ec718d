package groups

import (
	"fmt"
	"strings"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/internal/bridge/groupformat"
)

// A format guard is stored as a suffix of the codec's name, because even a release without guards refuses a log with another
// codec, and prints its name. The prefix and the number after it must not change.
const (
	guardPrefix = " (in collection format "
	guardSuffix = guardPrefix + "%d: the store is intact; run the release that wrote it)"
)

// guardedCodec returns the stored form of the codec's name and the guard.
func (s schema) guardedCodec() string {
	if s.guard == 0 {
		return s.codec
	}
	return s.codec + fmt.Sprintf(guardSuffix, s.guard)
}

// cutGuard is the inverse of guardedCodec.
func cutGuard(stored string) (codec string, format uint8) {
	codec, rest, _ := strings.Cut(stored, guardPrefix)
	if _, err := fmt.Sscanf(rest, "%d:", &format); err != nil || format == 0 {
		return stored, 0
	}
	return codec, format
}

// checkGuard returns an error if the commands with a stored schema may have a format that this release does not know.
func (s schema) checkGuard(stored schema) error {
	if stored.guard <= s.latestFormat {
		return nil
	}
	return fmt.Errorf("%w: the data is intact, but has collection format %d, and this release supports only formats up to %d; "+
		"run the release that wrote it", ErrSchemaMismatch, stored.guard, s.latestFormat)
}

// logFormats implements core.Formats. Its schemas have passed checkStored.
type logFormats struct{ groupformat.Formats }

func (f logFormats) OfCall(payload []byte, count int, floor uint8) uint8 {
	_, commands := wire.CutHead(payload)
	_ = eachCommand(commands, count, func(raw []byte) error { // all releases skip a malformed payload
		floor = f.OfCommand(raw, floor)
		return nil
	})
	return floor
}

func (logFormats) Guard(stored []byte) uint8 {
	s, _ := decodeSchema(stored)
	return s.guard
}

func (logFormats) WithGuard(stored []byte, format uint8) []byte {
	s, _ := decodeSchema(stored)
	s.guard = format
	return s.encode()
}
