package backup

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/zeebo/blake3"
	"go.uber.org/goleak"

	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/id"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var header = Header{
	ID: id.Of("state"), Group: id.Of("group"), Signature: id.Of("machine"), History: "abc", Index: 7, State: true,
	Commands: "postcard i64", Schema: []byte{1, 2}, Taken: time.Unix(1e9, 0).UTC(),
}

// write returns a backup with the given state and calls.
func write(t testing.TB, state []byte, calls ...Call) []byte {
	t.Helper()
	return writeAs(t, &header, state, calls...)
}

func writeAs(t testing.TB, h *Header, state []byte, calls ...Call) []byte {
	t.Helper()
	var out bytes.Buffer
	w, err := NewWriter(&out, h)
	if err != nil {
		t.Fatal(err)
	}
	for p := state; len(p) > 0; p = p[min(len(p), 1000):] {
		if _, err := w.Write(p[:min(len(p), 1000)]); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range calls {
		if err := w.WriteCall(c); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

// read returns the contents of a backup, or an error if the backup is incomplete or invalid.
func read(b []byte) (h Header, state []byte, calls []Call, err error) {
	r, err := NewReader(bytes.NewReader(b))
	if err != nil {
		return h, nil, nil, err
	}
	if state, err = io.ReadAll(r); err != nil {
		return h, nil, nil, err
	}
	for {
		c, err := r.Next()
		if errors.Is(err, io.EOF) {
			return r.Header, state, calls, nil
		}
		if err != nil {
			return h, nil, nil, err
		}
		calls = append(calls, c)
	}
}

func sample(t testing.TB) []byte {
	return write(t, []byte("the state"), Call{First: 8, Term: 2, Count: 1, Payload: []byte("a")}, Call{First: 9, Term: 3, Count: 2, Payload: []byte("bc")})
}

func TestRoundTrip(t *testing.T) {
	t.Parallel()
	for _, size := range []int{0, 1, chunkSize - 1, chunkSize, 3*chunkSize + 5} {
		state := bytes.Repeat([]byte{7, 8, 9}, size/3+1)[:size]
		h, got, calls, err := read(write(t, state))
		if err != nil || !bytes.Equal(got, state) || len(calls) != 0 || fmt.Sprint(h) != fmt.Sprint(header) {
			t.Errorf("%d bytes: %v, %d bytes, %v, %v", size, h, len(got), calls, err)
		}
	}
	calls := []Call{{First: 8, Term: 2, Count: 1, Payload: []byte("a")}, {First: 9, Term: 3, Count: 2, Payload: []byte("bc")}}
	_, state, got, err := read(sample(t))
	if err != nil || string(state) != "the state" || !reflect.DeepEqual(got, calls) {
		t.Errorf("%q, %v, %v", state, got, err)
	}
	timed := header
	timed.Timed = true
	calls[1].Time = time.UnixMilli(1234).UTC()
	if _, _, got, err := read(writeAs(t, &timed, nil, calls...)); err != nil || !reflect.DeepEqual(got, calls) {
		t.Errorf("with times: %v, %v", got, err)
	}
}

// A call at the limits can be read again, and the writer rejects a call past them.
func TestLimitsOfCalls(t *testing.T) {
	t.Parallel()
	timed := header
	timed.Timed = true
	latest := clock.FromTime(time.Date(3000, 1, 1, 0, 0, 0, 0, time.UTC)).UTC()
	largest := Call{First: 8, Count: maxContentSize, Time: latest, Payload: make([]byte, maxContentSize-64)}
	if _, _, got, err := read(writeAs(t, &timed, nil, largest)); err != nil || !reflect.DeepEqual(got, []Call{largest}) {
		t.Errorf("read %d calls: %v", len(got), err)
	}
	for name, c := range map[string]Call{
		"count":   {First: 8, Count: maxContentSize + 1},
		"time":    {First: 8, Time: time.UnixMilli(int64(maxTime) + 1)},
		"payload": {First: 8, Payload: append(largest.Payload, 0)},
	} {
		w, err := NewWriter(io.Discard, &timed)
		if err != nil || w.WriteCall(c) == nil {
			t.Errorf("a call past the limit of its %s was written: %v", name, err)
		}
	}
}

// The reader rejects every backup that is truncated, has a flipped bit, or has trailing data.
func TestCorruptionIsDetected(t *testing.T) {
	t.Parallel()
	valid := sample(t)
	wantRejected := func(what string, b []byte) {
		if _, _, _, err := read(b); !errors.Is(err, ErrFormat) {
			t.Errorf("%s: %v", what, err)
		}
	}
	for n := range valid {
		wantRejected(fmt.Sprintf("truncated to %d bytes", n), valid[:n])
		b := bytes.Clone(valid)
		b[n] ^= 1 << (n % 8)
		wantRejected(fmt.Sprintf("bit flipped in byte %d", n), b)
	}
	wantRejected("trailing byte", append(bytes.Clone(valid), 0))
	wantRejected("concatenated with itself", append(bytes.Clone(valid), valid...))
}

// The reader strips terminal escape sequences from an untrusted header, and rejects an index that leaves no room for
// new commands.
func TestUntrustedHeader(t *testing.T) {
	t.Parallel()
	with := func(change func(*Header)) (Header, error) {
		h := header
		change(&h)
		var out bytes.Buffer
		w, err := NewWriter(&out, &h)
		if err == nil {
			err = w.Close()
		}
		if err != nil {
			t.Fatal(err)
		}
		h, _, _, err = read(out.Bytes())
		return h, err
	}
	h, err := with(func(h *Header) { h.History, h.Commands = "\x1b[2Jabc", strings.Repeat("\x1b[2J", 1<<16) })
	if err != nil || strings.Contains(h.History+h.Commands, "\x1b") || len(h.Commands) > maxCommandsSize {
		t.Errorf("%v, %q, %d bytes of commands", err, h.History, len(h.Commands))
	}
	if _, err := with(func(h *Header) { h.Index = math.MaxUint64 }); !errors.Is(err, ErrFormat) {
		t.Errorf("state at the maximum index: %v", err)
	}
}

// FuzzFrames passes the reader frames with valid checksums and arbitrary content.
func FuzzFrames(f *testing.F) {
	f.Add([]byte(`{"index":3}`), byte(kindState), []byte("state"), byte(kindCommands), []byte{1, 2, 'a', 'b'}, []byte{5})
	f.Add([]byte(`{}`), byte(kindCommands), []byte{0x80}, byte(kindEnd), []byte{0}, []byte{})
	f.Fuzz(func(t *testing.T, head []byte, k1 byte, c1 []byte, k2 byte, c2, end []byte) {
		var out bytes.Buffer
		w := &Writer{dst: &out, hash: blake3.New()}
		w.write([]byte(magic))
		w.startFrame()
		for _, x := range []struct {
			kind byte
			b    []byte
		}{{kindHeader, head}, {k1, c1}, {k2, c2}, {kindEnd, end}} {
			w.frame = append(w.frame, x.b...)
			w.flushFrame(x.kind)
		}
		if _, _, _, err := read(out.Bytes()); err != nil && !errors.Is(err, ErrFormat) {
			t.Errorf("%v", err)
		}
	})
}

func FuzzReader(f *testing.F) {
	f.Add(sample(f))
	f.Add(write(f, nil))
	f.Add([]byte(magic))
	f.Fuzz(func(t *testing.T, b []byte) {
		if _, _, _, err := read(b); err != nil && !errors.Is(err, ErrFormat) {
			t.Errorf("%v", err)
		}
	})
}
