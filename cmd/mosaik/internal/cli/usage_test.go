package cli

import (
	"strings"
	"testing"
)

func TestCheckArgs(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		use, args string // args is comma-separated
		want      string // error message, or "" for success
	}{
		{"version", "", ""},
		{"version", "x", `unexpected argument "x"`},
		{"list DIR", "", "DIR is missing"},
		{"list DIR", "a", ""},
		{"list DIR", "a,b", `unexpected argument "b"`},
		{"list DIR", ",b", "DIR is empty"},
		{"backup DIR GROUP FILE", "", "DIR, GROUP and FILE are missing"},
		{"backup DIR GROUP FILE", "a", "GROUP and FILE are missing"},
		{"delete DIR GROUP...", "a", "GROUP is missing"},
		{"delete DIR GROUP...", "a,b,c", ""},
		{"recover DIR [GROUP...]", "", "DIR is missing"},
		{"recover DIR [GROUP...]", "a", ""},
		{"recover DIR [GROUP...]", "a,b,c", ""},
		{"recover DIR [GROUP...]", "a,,c", "GROUP is empty"},
	} {
		var args []string
		if c.args != "" {
			args = strings.Split(c.args, ",")
		}
		err := checkArgs(c.use, args)
		if err == nil && c.want != "" || err != nil && err.Error() != c.want {
			t.Errorf("%s with %q: got %v, want %q", c.use, args, err, c.want)
		}
	}
}
