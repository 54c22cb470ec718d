package input

import (
	"bufio"
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf16"
	"unicode/utf8"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// utf16Of encodes a string as PowerShell does.
func utf16Of(s string) string {
	b := []byte{0xff, 0xfe}
	for _, u := range utf16.Encode([]rune(s)) {
		b = append(b, byte(u), byte(u>>8))
	}
	return string(b)
}

func TestText(t *testing.T) {
	t.Parallel()
	for given, want := range map[string]string{
		"":                         "",
		"orders":                   "orders",
		"two  words":               "two  words",
		"orders\n":                 "orders",
		"orders\r\n\r\n":           "orders",
		"\ufefforders":             "orders",
		" orders\t":                "orders",
		"orders\x00\x00":           "orders",
		"my\u00a0orders":           "my orders",
		"or\u200bders\u200e":       "orders",
		"cafe\u0301":               "café",
		"caf\xe9":                  "café",
		"\x80 100":                 "€ 100",
		"unassigned \x81":          "unassigned \x81",
		utf16Of("café\r\n"):        "café",
		"\u1112\u1161\u11ab":       "한",
		"one\r\ntwo\r\n":           "one\ntwo",
		"a\x00b":                   "a\x00b",
		`"orders"`:                 `"orders"`,
		"\u0646\u0627\u200c\u0645": "\u0646\u0627\u200c\u0645",
		"\u2764\ufe0f":             "\u2764\ufe0f",
		"\xff\xfe\x00\xd8":         "\xff\xfe\x00\xd8", // unpaired surrogate
		"\x01\x02\xe9\n":           "\x01\x02\xe9\n",   // binary data
		"\ufffd\n":                 "\ufffd",
		" \n":                      "",
	} {
		if got := Text(given); got != want {
			t.Errorf("Text(%q) is %q, want %q", given, got, want)
		}
	}
}

func TestPEM(t *testing.T) {
	t.Parallel()
	const block = "-----BEGIN A-----\nYQ==\n-----END A-----"
	const two = block + "\n" + block + "\n"
	for _, text := range []string{
		two, block + block, utf16Of(two), "\ufeff" + block + "\r\n\ufeff" + block, strings.ReplaceAll(two, "\n", "\r"),
		strings.ReplaceAll("key: |\n"+two, "\n", "\n  "), `"` + strings.ReplaceAll(two, "\n", `\n`) + `"`, "# -----BEGIN A-----\n" + two,
	} {
		if blocks, err := PEM([]byte(text)); err != nil || len(blocks) != 2 || string(blocks[1].Bytes) != "a" {
			t.Errorf("%q: got %v, %v", text, blocks, err)
		}
	}
	for text, want := range map[string]string{
		"": "not a PEM file", two[:len(two)-5]: "incomplete", block + "\n> " + block: "malformed", block + "\n# M\xe4rz": "line 4: the text is not UTF-8",
	} {
		if _, err := PEM([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %s", text, err, want)
		}
	}
}

func TestSetting(t *testing.T) {
	t.Parallel()
	for given, want := range map[string]string{
		`"secret"`:         "secret",
		"'secret'\r\n":     "secret",
		"\" secret\n\"\n":  "secret",
		`"`:                `"`,
		`""`:               "",
		`"secret'`:         `"secret'`,
		`the "secret"`:     `the "secret"`,
		"\xffaa\x01\x02\n": "\xffaa\x01\x02\n",
	} {
		if got := Setting(given); got != want {
			t.Errorf("Setting(%q) is %q, want %q", given, got, want)
		}
	}
}

// Almost all random keys are left unchanged.
func TestRandomKeys(t *testing.T) {
	t.Parallel()
	changed := 0
	key := make([]byte, 32)
	for range 10_000 {
		rand.Read(key)
		if Setting(string(key)) != string(key) {
			changed++
		}
	}
	if changed > 20 {
		t.Errorf("%d of 10,000 random keys were treated as text", changed)
	}
}

// Normalization is idempotent, so a value may be normalized by every layer that it passes through.
func FuzzText(f *testing.F) {
	f.Add("cafe\u0301\r\n")
	f.Add("\"' \ufeff\x00'\"")
	f.Add(utf16Of("x"))
	f.Add("\xef\xbb\xbfcaf\xe9 ")
	f.Fuzz(func(t *testing.T, s string) {
		for _, clean := range []func(string) string{Text, Setting} {
			once := clean(s)
			if again := clean(once); again != once {
				t.Errorf("%q becomes %q, and then %q", s, once, again)
			}
			if utf8.ValidString(s) && !utf8.ValidString(once) {
				t.Errorf("%q becomes %q", s, once)
			}
		}
	})
}

func TestReader(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("Zürich\n", 10_000)
	for given, want := range map[string]string{
		"":                "",
		"1":               "1",
		"café\n":          "café\n",
		"\ufeffcafé\n":    "café\n",
		"\ufeff" + long:   long,
		utf16Of(long):     long,
		"\xfe\xff\x00a":   "a",
		"a\ufeffb\ufeff":  "a\ufeffb\ufeff",
		"\ufeff\ufeffabc": "\ufeffabc",
	} {
		for name, in := range map[string]io.Reader{"whole": strings.NewReader(given), "by bytes": iotest.OneByteReader(strings.NewReader(given)), "end with data": iotest.DataErrReader(strings.NewReader(given))} {
			got, err := io.ReadAll(Reader(in))
			if err != nil || string(got) != want {
				t.Errorf("%s: %.20q is read as %.20q (%d bytes, want %d), %v", name, given, got, len(got), len(want), err)
			}
		}
	}
}

// Other encodings are rejected with their line, and no part of that line is returned.
func TestOtherEncodings(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"a\ncaf\xe9\n", "\ufeffa\r\ncaf\xe9", "a\n\xef", "a\n" + strings.Repeat("b", 10_000) + "\xffa\n"} {
		if _, err := Decode([]byte(text)); !errors.Is(err, ErrNotUTF8) || !strings.HasPrefix(err.Error(), "line 2: ") {
			t.Errorf("%.20q: %v", text, err)
		}
		r := bufio.NewReader(Reader(strings.NewReader(text)))
		if line, err := ReadLine(r, 1<<20); string(line) != "a" || err != nil {
			t.Errorf("%.20q: line 1 is %q, %v", text, line, err)
		}
		if line, err := ReadLine(r, 1<<20); line != nil || err != ErrNotUTF8 {
			t.Errorf("%.20q: line 2 is %.20q, %v", text, line, err)
		}
	}
}

// Reader returns an interactive line immediately once it has three bytes.
func TestReaderDoesNotWait(t *testing.T) {
	t.Parallel()
	r, w := io.Pipe()
	defer w.Close()
	go w.Write([]byte("12\n"))
	b := make([]byte, 100)
	if n, err := Reader(r).Read(b); string(b[:n]) != "12\n" || err != nil {
		t.Errorf("read %q, %v", b[:n], err)
	}
}

func TestCheckUTF8(t *testing.T) {
	t.Parallel()
	if err := CheckUTF8([]byte("Zürich \ufffd")); err != nil {
		t.Error(err)
	}
	for given, want := range map[string]string{
		"ü M\xfcller": "byte 5 is 0xfc",
		"\x81":        "byte 1 is 0x81",
	} {
		if err := CheckUTF8([]byte(given)); err == nil || !strings.HasSuffix(err.Error(), want) {
			t.Errorf("%q: %v, want %q", given, err, want)
		}
	}
	if err := CheckUTF8(bytes.Repeat([]byte("\xff"), 3)); err == nil {
		t.Error("no error")
	}
}
