package revocation

import (
	"encoding/base64"
	"fmt"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

const (
	first  = "AAAAAAAAAAAAAAAAAAAAAAAAAA"
	second = "BBBBBBBBBBBBBBBBBBBBBBBBBB"
	uuid   = "0380f499-624a-be8d-9e0f-f3c9b47f2074"
)

// layouts are lines in which X is not the plain first word.
var layouts = []string{
	"Bearer X", "Authorization: Bearer X", "1. X", "2) X", "id          X", `claim       "jti": "X"`, "worker: X", "ann,X", `ann;"X";stolen`,
	first + ", X", first + ",X", first + " replaced by X.", "| ann | X |", "ann\tX # stolen", "März X", "old (X)", "old jti=X",
}

func tokenWith(claims string) string {
	encode := base64.RawURLEncoding.EncodeToString
	return encode([]byte(`{"alg":"EdDSA"}`)) + "." + encode([]byte(claims)) + ".c2ln"
}

// parseLine parses a file whose second line is layout, with entry in the place of X.
func parseLine(t rapid.TB, layout, entry string) (list List, problems func() string) {
	list, err := Parse([]byte(second + "\r\n" + strings.Replace(layout, "X", entry, 1) + "\r\n"))
	if err != nil {
		t.Fatal(err)
	}
	return list, func() string { return strings.Join(list.Problems(), "; ") }
}

// A whole token is revoked wherever it is, except in a comment.
func TestWholeTokens(t *testing.T) {
	t.Parallel()
	token := tokenWith(`{"jti":"one"}`)
	for _, layout := range append([]string{"X", "`X`", "1.X", "TOKEN=X", "https://shop/?token=X&a=b", `{"token":"X"}`, token + " X"}, layouts...) {
		if list, problems := parseLine(t, layout, tokenWith(`{"jti":"two"}`)); !list.Revokes("two") || strings.Contains(problems(), "not revoked") {
			t.Errorf("%q revokes %v: %s", layout, list.IDs, problems())
		}
		if list, problems := parseLine(t, first+" # "+layout, token); list.Revokes("one") || problems() != "" {
			t.Errorf("the comment %q revokes %v: %s", layout, list.IDs, problems())
		}
		for _, useless := range []string{tokenWith(`{"sub":"shop"}`), token[:30]} {
			if _, problems := parseLine(t, layout, useless); !strings.Contains(problems(), "a token on line 2 is not revoked") {
				t.Errorf("%q with %s: %q", layout, useless, problems())
			}
		}
	}
	if list, err := Parse([]byte("[" + token + "]")); err != nil || !list.Revokes("one") {
		t.Errorf("a token in the only, bad line: %v, %v", list.IDs, err)
	}
}

// A further id is not revoked. If it is a generated id, it is reported before anyone presents it.
func TestFurtherGeneratedIDs(t *testing.T) {
	t.Parallel()
	check := func(layout, id string) {
		list, problems := parseLine(t, layout, id)
		if got := problems(); !strings.Contains(got, "an id on line 2 is not revoked") || strings.Contains(got, id) || list.Revokes(id) {
			t.Errorf("%q with %s revokes %v: %q", layout, id, list.IDs, got)
		}
	}
	const own = "QWERTYUIOPASDFGHJKLZ2CVBNM"
	for _, id := range []string{own, strings.Repeat("C", 26), uuid, "trrtcc:" + uuid, "73WakrfVbNJBaAmhQtEeDv", node.String(), node.Short()} {
		for _, layout := range layouts {
			check(layout, id)
		}
	}
	for _, layout := range []string{"`X`", "**X**", "X: stolen"} {
		check(layout, own)
		check(layout, uuid)
	}
	check("jti=X", own)
	check("node:X", node.String())
}

// Whatever its form, an id is revoked, or reported once it has been presented.
func TestNoIDIsIgnored(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		id := rapid.StringMatching(`[-_]?[a-zA-Z0-9]{1,12}([-_.:/+|][a-zA-Z0-9]{1,12}){0,2}=?`).Draw(t, "id")
		for _, layout := range append([]string{"X", "`X`", "jti=X", "worker:X"}, layouts...) {
			for _, written := range []string{id, strings.ToUpper(id)} {
				if list, problems := parseLine(t, layout, written); !list.Revokes(id) && !strings.Contains(problems(), "an id on line 2 ") {
					t.Fatalf("%q with %s: %q", layout, written, problems())
				}
			}
		}
	})
	for _, id := range []string{first, uuid, node.String()} {
		for _, layout := range []string{second + "X", "X" + uuid, tokenWith(`{"jti":"one"}`) + "X"} {
			if list, problems := parseLine(t, layout, id); list.Revokes(id) || !strings.Contains(problems(), "an id on line 2 ") {
				t.Errorf("%s joined to another entry as %q: %q", id, layout, problems())
			}
		}
	}
}

// A line with only a generated id is not searched for each validation, but an id in another case is still reported.
func TestPlainLines(t *testing.T) {
	t.Parallel()
	for written, presented := range map[string]string{first: strings.ToLower(first), strings.ToUpper(uuid): uuid} {
		for _, layout := range []string{"X", "X # laptop of Ann"} {
			list, problems := parseLine(t, layout, written)
			if len(list.ignored.lines) != 0 || !list.Revokes(written) || problems() != "" {
				t.Errorf("%q with %s: the lines %v are searched; %q", layout, written, list.ignored.lines, problems())
			}
			if list.Revokes(presented) || !strings.Contains(problems(), "an id on line 2 ") {
				t.Errorf("%q with %s, after %s was presented: %q", layout, written, presented, problems())
			}
		}
	}
}

// Notes, comments and ids that are revoked cause no report.
func TestNothingToReport(t *testing.T) {
	t.Parallel()
	for _, line := range []string{
		first + ", laptop of Ann, stolen on 2027-01-09T10:15:00Z at api.shop.example.com", first + " billing-worker-production-eu-west-1",
		first + " # replaced by " + uuid, first + " " + second, "trrtcc:" + uuid, "{" + uuid + "}", `"` + uuid + `","Ann B"`, "- " + uuid,
		"other-2", "another", "one # other",
		"AT.73WakrfVbNJBaAmhQtEeDv", "`" + strings.ToUpper(node.String()) + "`", node.Short() + " " + node.String(),
		node.String() + "@/ip4/10.0.0.1/tcp/4001,/ip4/10.0.0.1/udp/4001",
	} {
		if list, problems := parseLine(t, "X", line); list.Revokes("other") || problems() != "" {
			t.Errorf("%q: %s", line, problems())
		}
	}
}

func TestReportNamesTheLines(t *testing.T) {
	t.Parallel()
	var text strings.Builder
	for i := range 12 {
		fmt.Fprintf(&text, "%d. %s\n", i+1, first)
	}
	list, err := Parse([]byte(text.String()))
	if got := list.Problems(); err != nil || len(got) != 1 || !strings.Contains(got[0], "lines 1, 2, 3, 4, 5, 6, 7, 8, 9, 10 and 2 more ") {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestTruncatedID(t *testing.T) {
	t.Parallel()
	for _, id := range []string{"QWERTYUIOPASDFGHJKLZ2CVBNM", uuid, node.String()} {
		for n := minTruncatedLength; n < len(id); n++ {
			for _, layout := range []string{"X", "X...", "X stolen"} {
				if list, problems := parseLine(t, layout, id[:n]); list.Revokes(id) || !strings.Contains(problems(), "an id on line 2 ") {
					t.Errorf("%q with %s: %q", layout, id[:n], problems())
				}
			}
		}
	}
	if list, problems := parseLine(t, "X", node.Short()); list.Revokes(node.String()) || problems() != "" {
		t.Errorf("a short node id: %q", problems())
	}
}
