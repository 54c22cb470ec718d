package versionstest

import "testing"

// Two elements are equal for the old program. It can remove and prepend others, but cannot remove one of the two.
func TestWritesBesideEqualElements(t *testing.T) {
	type (
		lineV1 struct{ SKU string }
		lineV2 struct{ SKU, Note string }
	)
	simulate(t, "map", func(_ *testing.T, l *lab) {
		old, upgraded := release[[]lineV1](l, 1), release[[]lineV2](l, 0)
		must(upgraded.Put(l.ctx, "k", []lineV2{{"a", "1"}, {"b", "2"}, {"a", "3"}}))
		must(old.Put(l.ctx, "k", []lineV1{{"a"}, {"a"}}))
		must(old.Put(l.ctx, "k", []lineV1{{"c"}, {"a"}, {"a"}}))
		l.expectRejected(second(old.Put(l.ctx, "k", []lineV1{{"c"}, {"a"}})), "Note")
		expect(l, upgraded, []lineV2{{"c", ""}, {"a", "1"}, {"a", "3"}})
	})
}
