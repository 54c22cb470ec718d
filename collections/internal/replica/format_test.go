package replica

import (
	"testing"

	"github.com/mosaik-go/mosaik/internal/bridge/grouphistory"
)

// storedFormat returns the lowest format in which a command has its effect. Stored logs have commands in that format.
func (c *Command) storedFormat() Format {
	f := c.Identity.format()
	if c.Identity != nil && c.Identity.IsPlain() {
		f = 0
	}
	if c.Identity != nil && c.Identity.Step != nil && c.Identity.Digest&shapeStrict != 0 {
		f = Format8
	}
	for _, op := range c.Do {
		switch act := op.Act; {
		case act == UpdateEntry:
			f = Format8
		case act >= NumberJobs && act <= ExtendEntry:
			f = max(f, Format7)
		case act >= Pause && act <= TickSchedule, act == SetPolicy && op.To != "", act == CheckAdds,
			act.needsLogFormat6(), act == OpenWorkers && op.With != 0:
			f = max(f, Format6)
		case act == DeleteSource:
			f = max(f, Format5)
		}
	}
	return f
}

// The format guard relies on reading from a command the format that it gives the state.
func TestEncodedFormats(t *testing.T) {
	for want, c := range map[Format]Command{
		0: {V3: true}, FormatManaged: {Managed: true}, FormatDeduplicated: {Identity: &Identity{Mode: ActivateOnly}},
		Format5: {Format: Format5}, Format6: {Format: Format6}, Format7: {Format: Format7}, Format8: {Format: Format8},
	} {
		r := New(KindQueue)
		r.Apply(LogPosition{Version: 1}, &c)
		raw, err := Codec().Append(nil, &c)
		if err != nil {
			t.Fatal(err)
		}
		if command, state := CommandFormat(raw, 0), r.Format(); command != want || state != want {
			t.Errorf("the command has format %d and the state %d, want %d", command, state, want)
		}
	}
	for last := range byte(8) {
		v2 := []byte{0, 0, 0, 1, byte(Put), 0, 0, 0, 0, 0, last} // ends with the TTL
		if got := CommandFormat(v2, 0); got != 0 {
			t.Errorf("the command %x of v0.2 has format %d", v2, got)
		}
	}
}

// A merge neither counts the conversion as a write nor drops it, whatever the winner has done.
func TestConversionInMerge(t *testing.T) {
	for _, kind := range []Kind{KindTable, KindList, KindQueue, KindKeyedLock, KindLog} {
		c, r, s := Command{Format: LatestFormat}, New(kind), Screen{Kind: kind, AfterRecovery: true}
		res := r.Apply(LogPosition{Version: 1}, &c)
		s.Observe(nil)
		replaced := s.Filter(&c)
		if effect := c.Effect(&res, false); r.Format() != LatestFormat || effect != grouphistory.EffectNoWrite || replaced {
			t.Errorf("kind %d: format %d, effect %v, replaced %t", kind, r.Format(), effect, replaced)
		}
	}
}
