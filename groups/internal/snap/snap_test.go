package snap

import (
	"bytes"
	"encoding/hex"
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"go.uber.org/goleak"
	"pgregory.net/rapid"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// chunkData writes data to a Chunker, cycling through the given write sizes, and returns the manifest and the output.
func chunkData(t testing.TB, data []byte, chunk int, writeSizes ...int) (*Manifest, []byte) {
	t.Helper()
	var out bytes.Buffer
	c := NewChunker(&out, chunk, []byte("engine"))
	for i := 0; len(data) > 0; i++ {
		n := min(writeSizes[i%len(writeSizes)], len(data))
		if k, err := c.Write(data[:n]); k != n || err != nil {
			t.Fatal(k, err)
		}
		data = data[n:]
	}
	m, err := c.Manifest()
	if err != nil {
		t.Fatal(err)
	}
	return m, out.Bytes()
}

func randomBytes(n int) []byte {
	rng := rand.New(rand.NewPCG(uint64(n), 7))
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(rng.Uint32())
	}
	return b
}

// The root does not depend on the sizes of the state machine's writes.
//
// defects: 39
func TestChunkerIgnoresWriteSizes(t *testing.T) {
	t.Parallel()
	for _, size := range []int{0, 1, 99, 100, 101, 1000, 12345} {
		data := randomBytes(size)
		whole, out := chunkData(t, data, 100, 1<<20)
		if !bytes.Equal(out, data) {
			t.Fatalf("%d bytes: the output differs from the input", size)
		}
		if whole.Size != int64(size) || len(whole.Hashes) != (size+99)/100 {
			t.Fatalf("%d bytes: manifest of %d bytes in %d chunks", size, whole.Size, len(whole.Hashes))
		}
		for i, h := range whole.Hashes {
			if HashOf(data[i*100:][:whole.ChunkSize(i)]) != h {
				t.Fatalf("%d bytes: hash of chunk %d", size, i)
			}
		}
		for _, writeSizes := range [][]int{{1}, {7}, {99, 102}, {100}, {250, 3}} {
			if m, out := chunkData(t, data, 100, writeSizes...); RootOf(m.Encode()) != RootOf(whole.Encode()) || !bytes.Equal(out, data) {
				t.Fatalf("%d bytes in writes of %v have a different root", size, writeSizes)
			}
		}
	}
}

type brokenWriter struct{ left int }

var errBroken = errors.New("broken")

func (w *brokenWriter) Write(p []byte) (int, error) {
	w.left -= len(p)
	if w.left < 0 {
		return 0, errBroken
	}
	return len(p), nil
}

func TestChunkerReportsWriteErrors(t *testing.T) {
	t.Parallel()
	c := NewChunker(&brokenWriter{250}, 100, nil)
	if _, err := c.Write(randomBytes(1000)); !errors.Is(err, errBroken) {
		t.Fatal(err)
	}
	if _, err := c.Write(randomBytes(1)); !errors.Is(err, errBroken) {
		t.Fatal("Write succeeded after a failure:", err)
	}
	if _, err := c.Manifest(); !errors.Is(err, errBroken) {
		t.Fatal(err)
	}
	late := NewChunker(&brokenWriter{50}, 100, nil)
	late.Write(randomBytes(60))
	if _, err := late.Manifest(); !errors.Is(err, errBroken) {
		t.Fatal("the last chunk was lost:", err)
	}
}

func TestManifestEncoding(t *testing.T) {
	t.Parallel()
	m, _ := chunkData(t, randomBytes(1234), 100, 10)
	raw := m.Encode()
	got, err := DecodeManifest(raw)
	if err != nil || got.Chunk != 100 || got.Size != 1234 || string(got.Engine) != "engine" || !slices.Equal(got.Hashes, m.Hashes) {
		t.Fatalf("%+v, %v", got, err)
	}
	for i := range raw {
		if _, err := DecodeManifest(raw[:i]); err == nil {
			t.Fatalf("the first %d bytes were accepted as a manifest", i)
		}
	}
	if _, err := DecodeManifest(append(raw, 0)); err == nil {
		t.Error("a trailing byte was accepted")
	}
	for name, bad := range map[string]*Manifest{
		"no chunk size":   {Chunk: 0, Size: 1, Hashes: make([]Hash, 1)},
		"too large":       {Chunk: MaxChunkSize + 1, Size: 1, Hashes: make([]Hash, 1)},
		"too few chunks":  {Chunk: 10, Size: 21, Hashes: make([]Hash, 2)},
		"too many chunks": {Chunk: 10, Size: 20, Hashes: make([]Hash, 3)},
	} {
		if _, err := DecodeManifest(bad.Encode()); !errors.Is(err, ErrManifest) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// The encodings must not change, because other releases read them and manifests are stored on disk.
func TestEncodingsAreStable(t *testing.T) {
	t.Parallel()
	m, _ := chunkData(t, randomBytes(250), 200, 10)
	group, root := id.ID{1}, id.ID{2}
	ids := "01" + strings.Repeat("00", 31) + "02" + strings.Repeat("00", 31)
	for _, c := range []struct {
		m    wirefmt.Message
		want string
	}{
		{m, "01c801fa0106656e67696e65592132015e834b369e85c4752808f079cfbdb4425f8d1c955678a08d7e657a3616f882d36996557f86daa6badb121f5b65bfa163c40d0c18d75894d8c30e0bd0"},
		{&RequestFrame{Group: group, Root: root, Chunk: 200}, ids + "c901"},
		{&RequestFrame{Group: group, Root: root, Manifest: true}, ids + "00"},
		{&RequestFrame{Group: group, Root: root, Part: PartRange{group, 200, 3}}, ids + "01" + ids[:64] + "c80103"},
		{&Manifest{Chunk: 1, Parts: []PartRef{{Key: 7, Size: 200, Hash: group}}}, "020107c801" + ids[:64] + "010000"},
	} {
		if got := hex.EncodeToString(wirefmt.Append(nil, c.m)); got != c.want {
			t.Errorf("%+v is written as\n%s, want\n%s", c.m, got, c.want)
		}
	}
}

func FuzzDecodeManifest(f *testing.F) {
	m, _ := chunkData(f, randomBytes(1234), 100, 10)
	f.Add(m.Encode())
	f.Add([]byte{1, 1, 0, 0})
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := DecodeManifest(b)
		if err != nil {
			return
		}
		for i := range m.Hashes {
			if n := m.ChunkSize(i); n < 1 || n > m.Chunk {
				t.Fatalf("chunk %d of %d has %d bytes", i, len(m.Hashes), n)
			}
		}
		if again, err := DecodeManifest(m.Encode()); err != nil || RootOf(again.Encode()) != RootOf(m.Encode()) {
			t.Fatal("does not survive encoding", err)
		}
	})
}

func TestRequestEncoding(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		q := RequestFrame{Group: id.Of("g"), Root: id.Of("r"),
			Manifest: rapid.Bool().Draw(t, "manifest")}
		if !q.Manifest {
			q.Chunk = rapid.IntRange(0, math.MaxInt32-1).Draw(t, "chunk")
		}
		raw := wirefmt.Append(nil, &q)
		var got RequestFrame
		if err := wirefmt.Decode(raw, &got); err != nil || got != q {
			t.Fatalf("%+v, %v", got, err)
		}
		if wirefmt.Decode(raw[:len(raw)-1], new(RequestFrame)) == nil {
			t.Fatal("a truncated request was accepted")
		}
		if wirefmt.Decode(append(raw, 0), new(RequestFrame)) == nil {
			t.Fatal("a trailing byte was accepted")
		}
	})
}

func FuzzDecodeRequest(f *testing.F) {
	f.Add(wirefmt.Append(nil, &RequestFrame{Chunk: 3}))
	f.Fuzz(func(t *testing.T, b []byte) {
		var q RequestFrame
		if err := wirefmt.Decode(b, &q); err == nil && q.Chunk < 0 {
			t.Fatal(q)
		}
	})
}
