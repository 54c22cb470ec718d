package names

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"unicode/utf8"

	"go.uber.org/goleak"

	"github.com/mosaik-go/mosaik/id"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestClean(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"db1/prices":               "db1/prices",
		"":                         "",
		"Zürich ✓ 東京":              "Zürich ✓ 東京",
		" padded ":                 "padded",
		"two\nlines":               "two lines",
		"\x1b[2J\x1b[31mred":       "[2J [31mred",
		"caf\xe9":                  "caf",
		"\u202egnp.exe":            "gnp.exe",
		"no\u200bwidth":            "no width",
		"\x00":                     "",
		strings.Repeat("n", 64):    strings.Repeat("n", 64),
		strings.Repeat("n", 65):    strings.Repeat("n", 61) + "…",
		strings.Repeat("é", 40):    strings.Repeat("é", 30) + "…",
		strings.Repeat("x", 1<<20): strings.Repeat("x", 61) + "…",
	} {
		if got := Clean(text); got != want {
			t.Errorf("Clean(%.80q) = %q, want %q", text, got, want)
		}
		if Valid(text) != (text == want) {
			t.Errorf("Valid(%.80q) = %v", text, Valid(text))
		}
	}
}

func FuzzClean(f *testing.F) {
	f.Add("db1/prices")
	f.Add("\xff…\u2028" + strings.Repeat("é", 40))
	f.Fuzz(func(t *testing.T, text string) {
		got := Clean(text)
		if !Valid(got) || !utf8.ValidString(got) || Clean(got) != got {
			t.Errorf("Clean(%q) = %q, which is not a valid name", text, got)
		}
	})
}

func TestTable(t *testing.T) {
	t.Parallel()
	a, b := id.PeerID{0xa1}, id.PeerID{0xb2}
	table := NewTable()
	table.Set(a, "db1/prices")
	table.Set(b, "db1/prices")
	if got, want := table.Describe(a), "db1/prices (a100000000)"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if table.Describe(a) == table.Describe(b) {
		t.Error("two peers with the same name have the same description")
	}
	table.Set(a, "")
	if got, want := table.Describe(a), "a100000000"; got != want {
		t.Errorf("without a name: got %q, want %q", got, want)
	}
	for i := range maxTableSize + 10 {
		table.Set(id.PeerID{byte(i), byte(i >> 8), byte(i >> 16), 1}, "x")
	}
	if len(table.names) != maxTableSize {
		t.Errorf("%d names are remembered, want %d", len(table.names), maxTableSize)
	}
	// Peer churn does not evict the names of peers that are still present.
	table = NewTable()
	table.Set(a, "db1/prices")
	table.MarkDeparted(a)
	table.Set(a, "db1/prices") // the peer rejoins
	for i := range 3 * maxTableSize {
		p := id.PeerID{byte(i), byte(i >> 8), byte(i >> 16), 1}
		table.Set(p, "x")
		table.MarkDeparted(p)
	}
	if got := table.Name(a); got != "db1/prices" || len(table.names) != maxTableSize || len(table.departed) >= maxTableSize {
		t.Errorf("the peer that stayed is called %q; %d names, %d of peers that left", got, len(table.names), len(table.departed))
	}
	var none *Table
	none.Set(a, "x")
	if got := none.Describe(a); got != a.Short() {
		t.Errorf("without a table: got %q", got)
	}
}

func TestHandler(t *testing.T) {
	t.Parallel()
	a, table := id.PeerID{0xa1}, NewTable()
	table.Set(a, "db1/prices")
	var out bytes.Buffer
	log := slog.New(NewHandler(slog.NewTextHandler(&out, nil), table))
	log.With("group", "Counter").WithGroup("g").With("leader", a).Info("hello", "peer", a, "n", 1)
	log.Debug("not asked for", "peer", a)
	const want = `level=INFO msg=hello group=Counter g.leader="db1/prices (a100000000)" g.peer="db1/prices (a100000000)" g.n=1` + "\n"
	if _, got, _ := strings.Cut(out.String(), " "); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}
