package snap

import (
	"errors"
	"io"

	"github.com/zeebo/blake3"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// Manifest describes a snapshot: the state cut into chunks of equal size, the last of which may be shorter, and the
// hash of each. Members with equal state have equal manifests, provided that the state is written canonically.
type Manifest struct {
	Chunk  int    // bytes
	Size   int64  // of all chunks
	Engine []byte // the engine's own state, which is not part of the chunks
	Hashes []Hash
}

// Hash is the BLAKE3 hash of a chunk.
type Hash [32]byte

// HashOf returns the hash of a chunk.
func HashOf(chunk []byte) Hash { return blake3.Sum256(chunk) }

// Bounds of a manifest.
const (
	ManifestMost = 16 << 20 // encoded bytes: state of about half a million chunks
	ChunkMost    = 4 << 20
)

// ErrManifest reports bytes that are no manifest.
var ErrManifest = errors.New("snap: malformed manifest")

const manifestVersion = 1

// Fields implements [wirefmt.Message].
func (m *Manifest) Fields(c *wirefmt.Cursor) {
	version := uint8(manifestVersion)
	if wirefmt.Byte(c, &version); version != manifestVersion {
		c.Fail("version %d", version)
	}
	wirefmt.Int(c, &m.Chunk, ChunkMost)
	wirefmt.Int(c, &m.Size, 1<<62)
	c.Bytes(&m.Engine, ManifestMost)
	if !c.Writes() {
		n := c.Left() / len(Hash{})
		if m.Chunk < 1 || int64(n) != (m.Size+int64(m.Chunk)-1)/int64(m.Chunk) {
			c.Fail("%d hashes for %d bytes in chunks of %d", n, m.Size, m.Chunk)
			return
		}
		m.Hashes = make([]Hash, n)
	}
	for i := range m.Hashes {
		c.Array(m.Hashes[i][:])
	}
}

// Encode returns the manifest as bytes.
func (m *Manifest) Encode() []byte {
	return wirefmt.Append(make([]byte, 0, len(m.Engine)+len(m.Hashes)*len(Hash{})+32), m)
}

// DecodeManifest reads what Encode wrote.
func DecodeManifest(b []byte) (*Manifest, error) {
	m := new(Manifest)
	if len(b) > ManifestMost || wirefmt.Decode(b, m) != nil {
		return nil, ErrManifest
	}
	return m, nil
}

// RootOf returns the root of an encoded manifest, by which the group names the state.
func RootOf(manifest []byte) id.ID { return id.ID(blake3.Sum256(manifest)) }

// ChunkSize returns the length of a chunk.
func (m *Manifest) ChunkSize(chunk int) int {
	return int(min(int64(m.Chunk), m.Size-int64(chunk)*int64(m.Chunk)))
}

// Cutter cuts a stream into chunks and writes each of them on in one piece.
type Cutter struct {
	to  io.Writer
	m   Manifest
	buf []byte // the present chunk
	err error
}

// NewCutter returns a Cutter that writes to w.
func NewCutter(w io.Writer, chunk int, engine []byte) *Cutter {
	return &Cutter{to: w, m: Manifest{Chunk: chunk, Engine: engine}}
}

// Write takes a part of the stream. It fails once writing a chunk has failed.
func (c *Cutter) Write(p []byte) (int, error) {
	n := 0
	for n < len(p) && c.err == nil {
		if len(c.buf) == 0 && len(p)-n >= c.m.Chunk {
			c.seal(p[n : n+c.m.Chunk])
			n += c.m.Chunk
			continue
		}
		if c.buf == nil {
			c.buf = make([]byte, 0, min(c.m.Chunk, max(len(p), 4096)))
		}
		part := p[n:min(len(p), n+c.m.Chunk-len(c.buf))]
		c.buf = append(c.buf, part...)
		n += len(part)
		if len(c.buf) == c.m.Chunk {
			c.seal(c.buf)
			c.buf = c.buf[:0]
		}
	}
	return n, c.err
}

func (c *Cutter) seal(chunk []byte) {
	c.m.Hashes = append(c.m.Hashes, HashOf(chunk))
	c.m.Size += int64(len(chunk))
	_, c.err = c.to.Write(chunk)
}

// Manifest ends the last chunk and returns the manifest of everything that was written.
func (c *Cutter) Manifest() (*Manifest, error) {
	if len(c.buf) > 0 && c.err == nil {
		c.seal(c.buf)
		c.buf = c.buf[:0]
	}
	return &c.m, c.err
}
