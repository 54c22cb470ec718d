package replica

import (
	"errors"
	"testing"
)

// releasedActions has the actions of each format since Format6, which includes the earlier ones. A released row must not change.
var releasedActions = map[Format][][2]Action{
	Format6: {{1, 44}, {64, 78}, {80, 83}},
	Format7: {{84, 89}},
	Format8: {{90, 90}},
}

// A program that uses no new feature must stay able to roll back.
func TestOnlyNewFeaturesRaiseFormat(t *testing.T) {
	identities := []*Identity{nil, {Mode: ByKey}, {Mode: BySource, Name: "s", Sequence: 2, After: 1}}
	check := func(format Format, op Op) {
		for _, identity := range identities {
			c := NewCommand(0, op)
			c.Identity = identity
			if needed := c.NeededFormat(); needed > format || (format > Format6 && needed != format) {
				t.Errorf("action %d of format %d needs format %d", op.Act, format, needed)
			}
			if preferred := c.PreferredFormat(); preferred > max(c.NeededFormat(), Format5) {
				t.Errorf("action %d prefers format %d without needing it", op.Act, preferred)
			}
			c.Format = format + 1
			if _, err := Codec().Append(nil, &c); !errors.Is(err, errNeedlessFormat) {
				t.Errorf("encoding action %d in format %d: %v", op.Act, c.Format, err)
			}
		}
	}
	for format := Format6; format <= LatestFormat; format++ {
		spans, ok := releasedActions[format]
		if !ok {
			t.Errorf("releasedActions lacks format %d", format)
		}
		for _, span := range spans {
			for act := span[0]; act <= span[1]; act++ {
				check(format, Op{Act: act})
				check(format, Op{Act: act, Key: "k", To: "t", Value: "v", At: 1, With: 1, TTL: 1})
			}
		}
	}
}

// The format guard relies on reading from a command the format that it gives the state.
func TestEncodedFormats(t *testing.T) {
	commands := []Command{{}, {V3: true}, {Managed: true}, {Identity: &Identity{Mode: ActivateOnly}}, {Format: Format5}, {Format: Format6}}
	for format := Format6 + 1; format <= LatestFormat; format++ {
		for _, span := range releasedActions[format] {
			commands = append(commands, Command{Format: format, Do: []Op{{Act: span[0]}}})
		}
	}
	for _, c := range commands {
		r, want := New(KindQueue), c.ResultingFormat()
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
