package scope

import "testing"

func TestAllows(t *testing.T) {
	for _, c := range []struct {
		scope      string
		access     Access
		kind, name string
		want       bool
	}{
		{"read:*", Read, "map", "a", true},
		{"read:*", Write, "map", "a", false},
		{"admin:jobs", Write, "queue", "jobs", true},
		{"write:jobs", Admin, "queue", "jobs", false},
		{"write:jobs", Read, "queue", "jobs2", false},
		{"write:jobs*", Read, "queue", "jobs2", true},
		{"write:jobs*", Read, "queue", "job", false},
		{"write:queues/jobs", Read, "map", "jobs", false},
		{" Write: lists/a/b\r\n", Write, "vec", "a/b", true},
		{"read:*/a/b", Read, "stream", "a/b", true},
		{"admin:map/*", Read, "", "", false},
		{"admin:a*", Read, "", "", false},
		{"write:f", Call, "function", "f", true},
		{"write:f", Consume, "function", "f", true},
		{"call:f", Call, "function", "f", true},
		{"call:f", Consume, "function", "f", false},
		{"produce:log/a", Produce, "log", "a", true},
		{"produce:log/a", Read, "log", "a", false},
		{"consume:a", Read, "log", "a", true},
		{"consume:a", Read, "map", "a", false},
		{"consume:a", Produce, "log", "a", false},
		{"consume:a", Write, "log", "a", false},
		{"consume:*", Read, "", "", false},
	} {
		s, err := Parse(c.scope)
		again, _ := Parse(s.String())
		if got := (Set{s}).Allows(c.access, c.kind, c.name); err != nil || got != c.want || again != s {
			t.Errorf("%q (%v) allows %v on %s %q: got %v and %v", c.scope, again, c.access, c.kind, c.name, got, err)
		}
	}
}

func TestInvalidScopes(t *testing.T) {
	for _, text := range []string{"", "read", ":a", "read:", "own:a", "read:mpa/a", "read:map/", "read:*a", "read:a*b*", "call:queue/a", "produce:function/a", "consume:map/a"} {
		if s, err := Parse(text); err == nil {
			t.Errorf("%q was parsed as %v", text, s)
		}
	}
}
