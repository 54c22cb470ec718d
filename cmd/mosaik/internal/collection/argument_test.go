package collection

import (
	"slices"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/collections"
)

// Arguments for strings and bytes are used literally and need no quotes, even if they look like other JSON values.
func TestParseArgs(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ typ, arg, want string }{
		{"string", "plain", `"plain"`},
		{"string", "", `""`},
		{"string", "007", `"007"`},
		{"string", "null", `"null"`},
		{"string", `say "hi"`, `"say \"hi\""`},
		{"string", `"quoted"`, `"quoted"`},
		{"string", "cafe\u0301 ", "\"cafe\u0301 \""}, // data is not normalized
		{"[]u8", "test", `"dGVzdA=="`},
		{"[]u8", "1234", `"MTIzNA=="`},
		{"[]u8", "[1,2]", `"WzEsMl0="`},
		{"[]u8", "M\xfcller", `"TfxsbGVy"`},
		{"[]u8", "", `""`},
		{"[]u8", `"dGVzdA=="`, `"dGVzdA=="`}, // as get prints it
		{"i64", "-5", "-5"},
		{"{A i64}", `{"A":1}`, `{"A":1}`},
		{"binary(netip.Addr)", "10.0.0.1", `"10.0.0.1"`},
	} {
		if got, err := parseArg("postcard/1 "+c.typ, c.arg); string(got) != c.want || err != nil {
			t.Errorf("%q as %s is %s, %v, want %s", c.arg, c.typ, got, err, c.want)
		}
	}

	s := collections.Status{Keys: "postcard/1 string", Priorities: "postcard/1 i64", Values: []string{"postcard/1 []u8"}}
	if got, err := parseArgs(s, "PRIORITY KEY VALUE", []string{"7", "8", "9"}); err != nil || !slices.Equal(got, []string{"7", `"8"`, `"OQ=="`}) {
		t.Errorf("got %q, %v", got, err)
	}
	if got, err := parseArgs(s, "[POSITION]", []string{"7"}); err != nil || !slices.Equal(got, []string{"7"}) {
		t.Errorf("got %q, %v", got, err)
	}
	if _, err := parseArgs(s, "[KEY]", []string{"M\xfcller"}); err == nil || !strings.Contains(err.Error(), "KEY: the text is not UTF-8: byte 2 is 0xfc") {
		t.Errorf("Latin-1: %v", err)
	}
}
