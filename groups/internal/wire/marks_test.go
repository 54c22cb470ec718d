package wire

import (
	"strings"
	"testing"
)

// The mark Format10 survives all later changes, and only v0.15 takes it for the current type.
func TestFormat10Mark(t *testing.T) {
	plain := Types("").Add("a")
	for _, types := range []Types{plain.WithFormat10(), plain.WithLargeValues().WithFormat10().WithLargeValues().WithFormat10()} {
		for i := range 2 * MaxTypes {
			current := strings.Repeat("b", i+1)
			types = types.Add(current)
			if !types.valid() || !types.AllowsFormat10() || !types.AllowsLargeValues() || types.Last() != current {
				t.Fatalf("after adding %q, the types are %q", current, types)
			}
			if previous := Types(strings.TrimSuffix(string(types), largeValuesSuffix)); previous.Last() != Format10 {
				t.Fatalf("the current type of v0.15 is %q", previous.Last())
			}
		}
	}
}
