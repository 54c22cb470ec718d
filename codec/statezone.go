package codec

import (
	"math"
	"time"
)

// zone is the time zone of a time in a state. The zero value has a fixed offset of zero and no name, which differs from UTC.
type zone struct {
	// name is the argument for time.LoadLocation. It is empty for a zone with a fixed offset.
	name string
	// abbreviation and offset, in seconds east of UTC, are those at the instant of the time.
	abbreviation string
	offset       int
}

// zoneOf returns the zone of a time that is not in UTC.
func zoneOf(t time.Time) zone {
	if t.Location() == time.Local {
		return zone{name: "Local"} // a member that has applied the commands also has its own local zone
	}
	z := zone{name: t.Location().String()}
	z.abbreviation, z.offset = t.Zone()
	start, end := t.ZoneBounds()
	// The name alone proves nothing: time.FixedZone("CET", 3600) has no summer time, but the zone of that name has.
	if isFixed := start.IsZero() && end.IsZero() && z.name == z.abbreviation; isFixed {
		z.name = ""
	}
	return z
}

// location loads the zone, or returns its offset if this host does not know it.
func (z zone) location() *time.Location {
	if z.name != "" {
		if loaded, err := time.LoadLocation(z.name); err == nil {
			return loaded
		}
	}
	return time.FixedZone(z.abbreviation, z.offset)
}

func (z zone) append(dst []byte) []byte {
	return appendUvarint(appendText(appendText(dst, z.name), z.abbreviation), zigzag(int64(z.offset)))
}

// appendText encodes any string.
func appendText(dst []byte, text string) []byte {
	return append(appendUvarint(dst, uint64(len(text))), text...)
}

func (r *reader) readZone() (zone, error) {
	name, err := r.readPrefixed()
	if err != nil {
		return zone{}, err
	}
	abbreviation, err := r.readPrefixed()
	if err != nil {
		return zone{}, err
	}
	offset, err := r.uvarint(math.MaxUint64)
	return zone{string(name), string(abbreviation), int(unzigzag(offset))}, err
}
