package collection

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	"github.com/mosaik-go/mosaik/testnet"
)

// testLog is a log of T and a JSON client of it.
type testLog[T any] struct {
	t      *testing.T
	log    *collections.Log[T]
	client *jsoncollection.LogClient
}

func newTestLog[T any](t *testing.T, opts ...collections.Option) testLog[T] {
	node := testnet.Simulated(t, 1).Node(0)
	log, err := collections.NewLog[T](node, "l", opts...)
	if err == nil {
		_, err = log.Append(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	client, err := collections.NewLogClient[text](node, "l")
	if err != nil {
		t.Fatal(err)
	}
	return testLog[T]{t, log, client}
}

func (l testLog[T]) appendLines(o AppendOptions, in io.Reader) (AppendResult, error) {
	a := &appender{log: l.client, source: o.Source}
	err := a.appendLines(l.t.Context(), itemParser{typ: l.log.Status().Values[0], literal: o.Text}, in)
	return a.result, err
}

func (l testLog[T]) values() (all []T) {
	for item, err := range l.log.Read(l.t.Context(), collections.Oldest(), collections.Next()) {
		if err != nil {
			l.t.Fatal(err)
		}
		all = append(all, item.Value)
	}
	return all
}

// Input works as editors save it, or the error names the line. The lines before an error are appended.
func TestAppendLines(t *testing.T) {
	t.Parallel()
	type order struct{ ID string }
	large := strings.Repeat("x", collections.MaxAppendBytes)
	for name, c := range map[string]struct {
		in        io.Reader
		want, err string
	}{
		"marks, CRLF and blank lines": {in: strings.NewReader("\uFEFF{\"ID\":\"a\"}\r\n \r\n\uFEFF {\"ID\":\"b\"}"), want: "[{a} {b}]"},
		"UTF-16":                      {in: strings.NewReader("\xff\xfe{\x00}\x00\r\x00\n\x00"), want: "[{}]"},
		"Latin-1":                     {strings.NewReader("{}\n{\"ID\":\"M\xfcller\"}\n"), "[{}]", "line 2: the text is not UTF-8"},
		"indented":                    {strings.NewReader("{\n  \"ID\": \"a\"\n}\n"), "[]", "line 1: invalid JSON: unexpected end of JSON input; put each item on one line"},
		"CR only":                     {strings.NewReader("{}\r{}\r"), "[]", "line 1: the lines end with a carriage return only"},
		"CSV":                         {strings.NewReader("ID,Name\n"), "[]", "use --text"},
		"wrong type":                  {strings.NewReader("{}\n{}\n\n{\"ID\":5}\n{}\n"), "[{} {}]", "line 4: field ID"},
		"too large":                   {strings.NewReader("{}\n{\"ID\":\"" + large + "\"}\n{}\n"), "[{}]", "line 2: "},
		"read error within a line":    {io.MultiReader(strings.NewReader("{}\n{}"), iotest.ErrReader(errors.New("broken"))), "[{}]", "line 2: broken"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := newTestLog[order](t)
				_, err := l.appendLines(AppendOptions{}, c.in)
				if got := fmt.Sprint(l.values()); got != c.want || (err == nil) != (c.err == "") || !strings.Contains(fmt.Sprint(err), c.err) {
					t.Errorf("got %.100s, %v; want %s, %q", got, err, c.want, c.err)
				}
			})
		})
	}
}

// A log that has no room for a whole batch gets the lines that fit.
func TestAppendLinesToFullLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := newTestLog[string](t, collections.KeepBytes(1<<20), collections.KeepUnread())
		if err := l.log.Cursor("idle").Seek(t.Context(), collections.Oldest()); err != nil {
			t.Fatal(err)
		}
		r, err := l.appendLines(AppendOptions{Text: true}, strings.NewReader(strings.Repeat(strings.Repeat("x", 10_000)+"\n", 200)))
		line := fmt.Sprintf("line %d: ", r.Appended+1)
		if !errors.Is(err, collections.ErrLogFull) || !strings.HasPrefix(err.Error(), line) || len(l.values()) != r.Appended {
			t.Errorf("got %+v, %v; want ErrLogFull in %q", r, err, line)
		}
	})
}

// A batch whose items exceed the limit of an append is split.
func TestAppendLinesSplitsBatches(t *testing.T) {
	t.Parallel()
	type padded struct {
		Text    string
		Padding [4096]byte
	}
	line := func(size int) string { return `{"Text":"` + strings.Repeat("x", size) + "\"}\n" }
	for name, in := range map[string]string{
		"items that are larger than their JSON": strings.Repeat("{}\n", 1200),
		"short lines after a long one":          line(4_000_000) + line(100_000) + strings.Repeat("{}\n", 30),
		"short line after a large item":         line(collections.MaxAppendBytes-5000) + "{}\n",
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := newTestLog[padded](t)
				r, err := l.appendLines(AppendOptions{Source: "file"}, strings.NewReader(in))
				if err != nil || r.Appended != strings.Count(in, "\n") {
					t.Fatalf("got %+v, %v", r, err)
				}
				// The sequence number of an append is the number of its first line.
				if last, _, err := l.client.LastSequence(t.Context(), "file"); err != nil || last == 1 {
					t.Errorf("the last append starts at line %d (%v), want several appends", last, err)
				}
			})
		})
	}
}

// The lines that have arrived share an append, although the decoder returns them in small parts.
func TestAppendLinesInLargeBatches(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := newTestLog[string](t)
		in := strings.NewReader(strings.Repeat(strings.Repeat("x", 1000)+"\n", 100))
		if _, err := l.appendLines(AppendOptions{Source: "file"}, in); err != nil {
			t.Fatal(err)
		}
		if last, _, err := l.client.LastSequence(t.Context(), "file"); err != nil || last != 1 {
			t.Errorf("the last append starts at line %d (%v), want one append", last, err)
		}
	})
}

// A reader that follows a small log gets all lines of a larger input, because no batch fills the log.
func TestAppendLinesToSmallLog(t *testing.T) {
	t.Parallel()
	const keepBytes = 16 << 10
	for _, itemBytes := range []int{1, 80, keepBytes / 4} {
		synctest.Test(t, func(t *testing.T) {
			sim := testnet.Simulated(t, 2)
			sim.DiscoverAll(t.Context())
			log, err := collections.NewLog[string](sim.Node(0), "l", collections.KeepBytes(keepBytes))
			if err == nil {
				_, err = log.Append(t.Context())
			}
			client, clientErr := collections.NewLogClient[text](sim.Node(1), "l")
			if err != nil || clientErr != nil {
				t.Fatal(err, clientErr)
			}
			lines := 3 * keepBytes / (itemBytes + 1)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			var wg sync.WaitGroup
			defer wg.Wait()
			wg.Go(func() {
				for item, err := range client.Tail(ctx, collections.AtOffset(1)) {
					if err != nil {
						t.Errorf("items of %d bytes: the reader gets %v", itemBytes, err)
					}
					if err != nil || item.Offset == uint64(lines) {
						return
					}
				}
			})
			in := strings.NewReader(strings.Repeat(strings.Repeat("x", itemBytes)+"\n", lines))
			if r, err := (testLog[string]{t, log, client}).appendLines(AppendOptions{Text: true}, in); err != nil || r.Appended != lines {
				t.Errorf("items of %d bytes: got %+v, %v", itemBytes, r, err)
			}
			// A log always keeps its latest append, so it exceeds its limit if that batch does.
			if info, err := log.Info(ctx); err != nil || info.Bytes > keepBytes {
				t.Errorf("items of %d bytes: the log has %d bytes (%v)", itemBytes, info.Bytes, err)
			}
		})
	}
}

// chunks returns a reader that delivers n lines at a time.
func chunks(lines []string, n int) io.Reader {
	var parts []io.Reader
	for chunk := range slices.Chunk(lines, n) {
		parts = append(parts, strings.NewReader(strings.Join(chunk, "\n")+"\n"))
	}
	return io.MultiReader(parts...)
}

// Runs with one source append each line once and in order, even if they overlap and form different batches.
func TestAppendFromSourceOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l, o := newTestLog[string](t), AppendOptions{Source: "file", Text: true}
		var lines []string
		for i := range 60 {
			lines = append(lines, fmt.Sprint(i))
		}
		if r, err := l.appendLines(o, chunks(lines[:10], 4)); err != nil || r != (AppendResult{Appended: 10, Last: 10}) {
			t.Fatalf("first run: %+v, %v", r, err)
		}
		var wg sync.WaitGroup
		for _, n := range []int{1, 3, 7} {
			wg.Go(func() {
				if r, err := l.appendLines(o, chunks(lines, n)); err != nil || r.Appended+r.Skipped != len(lines) {
					t.Errorf("batches of %d: %+v, %v", n, r, err)
				}
			})
		}
		wg.Wait()
		if got := l.values(); !slices.Equal(got, lines) {
			t.Errorf("the log has %q", got)
		}
		if _, err := l.appendLines(o, chunks(lines[:5], 5)); err == nil || !strings.Contains(err.Error(), "the input has 5 items, but the log already has 60") {
			t.Errorf("a shorter file: %v", err)
		}
		other := slices.Repeat([]string{"other"}, 70)
		if r, err := l.appendLines(o, chunks(other, 25)); err == nil || !strings.Contains(err.Error(), "line 60: it differs") || r.Appended > 0 {
			t.Errorf("another file: %+v, %v", r, err)
		}
	})
}

// readerFunc is an input that calls a function when it is reached, and has no data.
type readerFunc func()

func (f readerFunc) Read([]byte) (int, error) {
	f()
	return 0, io.EOF
}

// A run stops if the log loses the earlier items of its source, so that the next run skips no line that the log lacks.
func TestAppendFromSourceAfterALoss(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l, o := newTestLog[string](t), AppendOptions{Source: "file", Text: true}
		lose := readerFunc(func() { l.log.DeleteSource(t.Context(), "file") })
		r, err := l.appendLines(o, io.MultiReader(strings.NewReader("a\nb\n"), lose, strings.NewReader("c\n")))
		if r.Appended != 2 || err == nil || !strings.Contains(err.Error(), "line 3: the log has lost earlier items") {
			t.Errorf("the run during the loss: %+v, %v", r, err)
		}
		if r, err := l.appendLines(o, strings.NewReader("a\nb\nc\n")); r.Appended != 3 || err != nil {
			t.Errorf("the next run: %+v, %v", r, err)
		}

		o.Source = "partly appended again"
		partly := readerFunc(func() {
			l.log.DeleteSource(t.Context(), o.Source)
			l.appendLines(o, strings.NewReader("a\n"))
		})
		if r, err := l.appendLines(o, io.MultiReader(strings.NewReader("a\nb\n"), partly, strings.NewReader("c\n"))); r.Appended != 2 || err == nil {
			t.Errorf("the run during the loss and a shorter run: %+v, %v", r, err)
		}

		o.Source = "continued without its start"
		l.log.AppendFrom(t.Context(), o.Source, 3, "c")
		if r, err := l.appendLines(o, strings.NewReader("a\nb\nc\n")); r.Skipped != 0 || err == nil || !strings.Contains(err.Error(), "but not its first") {
			t.Errorf("a source without its first items: %+v, %v", r, err)
		}
	})
}
