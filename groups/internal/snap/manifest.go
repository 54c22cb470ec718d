package snap

import (
	"cmp"
	"errors"
	"io"

	"github.com/zeebo/blake3"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// Manifest describes a snapshot as a list of chunk hashes. All chunks have the same size, except that the last chunk
// may be smaller. Members with equal states have equal manifests, provided that the state is encoded canonically.
type Manifest struct {
	Chunk  int    // chunk size in bytes
	Size   int64  // total size of all chunks in bytes
	Engine []byte // the engine's own state, which is not part of the chunks
	Hashes []Hash
	Parts  []PartRef // the parts of the state, sorted by key; they are not part of the chunks
}

// Hash is the BLAKE3 hash of a chunk.
type Hash [32]byte

// HashOf returns the hash of a chunk.
func HashOf(chunk []byte) Hash { return blake3.Sum256(chunk) }

// Size limits in bytes.
const (
	MaxManifestSize = 16 << 20 // enough for about half a million chunks
	MaxChunkSize    = 4 << 20
)

// ErrManifest reports a malformed manifest.
var ErrManifest = errors.New("snap: malformed manifest")

// A manifest without parts has the first version, so that its root is the same in all releases.
const (
	manifestVersion      = 1
	partsManifestVersion = 2
)

// Fields implements [wirefmt.Message].
func (m *Manifest) Fields(c *wirefmt.Coder) {
	version := uint8(manifestVersion)
	if len(m.Parts) > 0 {
		version = partsManifestVersion
	}
	wirefmt.Byte(c, &version)
	if version == partsManifestVersion {
		wirefmt.List(c, &m.Parts, MaxManifestSize, 2+id.Size, (*PartRef).Fields)
		wirefmt.Ascending(c, m.Parts, func(a, b PartRef) int { return cmp.Compare(a.Key, b.Key) })
	}
	if version != manifestVersion && len(m.Parts) == 0 {
		c.Fail("version %d", version)
	}
	wirefmt.Int(c, &m.Chunk, MaxChunkSize)
	wirefmt.Int(c, &m.Size, 1<<62)
	c.Bytes(&m.Engine, MaxManifestSize)
	if !c.Writes() {
		n := c.Remaining() / len(Hash{})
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

// Encode returns the encoded manifest.
func (m *Manifest) Encode() []byte {
	return wirefmt.Append(make([]byte, 0, len(m.Engine)+len(m.Hashes)*len(Hash{})+32), m)
}

// DecodeManifest decodes the output of Encode. It returns ErrManifest for invalid input.
func DecodeManifest(b []byte) (*Manifest, error) {
	m := new(Manifest)
	if len(b) > MaxManifestSize || wirefmt.Decode(b, m) != nil {
		return nil, ErrManifest
	}
	return m, nil
}

// RootOf returns the hash of an encoded manifest, which identifies the snapshot within the group.
func RootOf(manifest []byte) id.ID { return id.ID(blake3.Sum256(manifest)) }

// ChunkSize returns the size of a chunk in bytes.
func (m *Manifest) ChunkSize(chunk int) int {
	return int(min(int64(m.Chunk), m.Size-int64(chunk)*int64(m.Chunk)))
}

// chunkerBufferSize is the size in bytes of a Chunker's buffer. It is smaller than a chunk, because all groups of a node may
// write snapshots at once.
const chunkerBufferSize = 64 << 10

// Chunker forwards a stream, and hashes it in chunks.
type Chunker struct {
	to   io.Writer
	m    Manifest
	buf  []byte         // data of the current chunk that is not forwarded yet
	hash *blake3.Hasher // of the forwarded data of the current chunk
	err  error
}

// NewChunker returns a Chunker that writes chunks of the given size to w. engine becomes Manifest.Engine.
func NewChunker(w io.Writer, chunk int, engine []byte) *Chunker {
	return &Chunker{to: w, m: Manifest{Chunk: chunk, Engine: engine}, hash: blake3.New()}
}

// Write implements io.Writer. After a failed write, all further calls fail.
func (c *Chunker) Write(p []byte) (int, error) {
	n := 0
	for n < len(p) && c.err == nil {
		size := min(chunkerBufferSize, c.m.Chunk-c.offset())
		part := p[n:min(len(p), n+size-len(c.buf))]
		c.buf = append(c.buf, part...)
		n += len(part)
		if len(c.buf) == size {
			c.flush()
		}
	}
	return n, c.err
}

// offset returns the number of forwarded bytes of the current chunk.
func (c *Chunker) offset() int { return int(c.m.Size - int64(len(c.m.Hashes))*int64(c.m.Chunk)) }

func (c *Chunker) flush() {
	c.hash.Write(c.buf)
	c.m.Size += int64(len(c.buf))
	_, c.err = c.to.Write(c.buf)
	c.buf = c.buf[:0]
	if c.offset() == c.m.Chunk {
		c.endChunk()
	}
}

func (c *Chunker) endChunk() {
	c.m.Hashes = append(c.m.Hashes, Hash(c.hash.Sum(nil)))
	c.hash.Reset()
}

// Manifest flushes the last chunk and returns the manifest of all data that was written.
func (c *Chunker) Manifest() (*Manifest, error) {
	if len(c.buf) > 0 && c.err == nil {
		c.flush()
	}
	if c.offset() > 0 {
		c.endChunk()
	}
	return new(c.m), c.err // a copy, which does not keep the buffers in memory
}
