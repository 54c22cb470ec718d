// Package spool holds data that is written once and read several times, and that may be too large for memory.
package spool

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"io"
	"os"
	"strings"

	"github.com/mosaik-go/mosaik/internal/base/platform"
)

// blockSize is the unit in which a buffer moves data to its file, in bytes.
const blockSize = 1 << 20

// DirEnv is the environment variable that overrides the temporary directory. Unlike TMPDIR, it does not move the same-host registry.
const DirEnv = "MOSAIK_TMPDIR"

// A file leaves maxReserve bytes free, or half of its disk if that is less. This exceeds the default reserve of a store on that disk.
const maxReserve = 512 << 20

// diskSpace is replaced in tests.
var diskSpace = platform.DiskSpace

// Buffer keeps up to 1 MiB in memory, and the rest in a temporary file. If that file cannot be created or written, or if its disk
// is almost full, the remaining data stays in memory. The file is encrypted with a key that is never stored, because the data may
// be confidential.
//
// The zero value is an empty buffer. A Buffer must be closed, and is not safe for concurrent use.
type Buffer struct {
	// The data is the concatenation of the file, blocks and tail.
	file   *tempFile
	blocks [][]byte // empty until the file fails
	tail   []byte
}

// Write appends p. It never fails.
func (b *Buffer) Write(p []byte) (int, error) {
	b.Append(p)
	return len(p), nil
}

// Append appends a copy of p.
func (b *Buffer) Append(p []byte) {
	for len(p) > 0 {
		if len(b.tail) == blockSize {
			stored := b.storeTail()
			if !stored {
				b.blocks = append(b.blocks, bytes.Clone(b.tail))
			}
			b.tail = b.tail[:0]
		}
		n := min(len(p), blockSize-len(b.tail))
		b.tail, p = append(b.tail, p[:n]...), p[n:]
	}
}

// storeTail appends the tail to the file, and reports whether that succeeded.
func (b *Buffer) storeTail() bool {
	if len(b.blocks) > 0 {
		return false
	}
	var err error
	if b.file == nil {
		b.file, err = newTempFile()
	}
	if err != nil || !b.file.hasRoom() {
		return false
	}
	return b.file.append(b.tail) == nil
}

// Reader returns a new, unbuffered reader of all data. It is valid until the buffer is modified or closed.
func (b *Buffer) Reader() io.Reader {
	var parts []io.Reader
	if f := b.file; f != nil {
		parts = append(parts, cipher.StreamReader{S: f.keystream(), R: io.NewSectionReader(f.file, 0, f.size)})
	}
	for _, block := range b.blocks {
		parts = append(parts, bytes.NewReader(block))
	}
	return io.MultiReader(append(parts, bytes.NewReader(b.tail))...)
}

// Drain is like Reader, but frees the disk space of the data that it has returned, so that the destination of the data can use
// it. The buffer cannot be read again, and must still be closed.
func (b *Buffer) Drain() io.Reader { return &drainer{buffer: b, reader: b.Reader()} }

type drainer struct {
	buffer      *Buffer
	reader      io.Reader
	read, freed int64 // in bytes
}

// Read implements io.Reader.
func (d *drainer) Read(p []byte) (int, error) {
	n, err := d.reader.Read(p)
	d.read += int64(n)
	for f := d.buffer.file; f != nil && d.freed+blockSize <= min(d.read, f.size); d.freed += blockSize {
		platform.PunchHole(f.file.Fd(), d.freed, blockSize)
	}
	if err == io.EOF {
		d.buffer.Close()
	}
	return n, err
}

// Close discards the data, which leaves the buffer empty.
func (b *Buffer) Close() {
	if b.file != nil {
		b.file.close()
	}
	*b = Buffer{}
}

// tempFile is an encrypted temporary file.
type tempFile struct {
	file     *os.File
	unlinked bool
	size     int64 // excludes a failed write
	key      cipher.Block
	writer   io.Writer
}

// newTempFile creates a file and unlinks it, so that it also disappears if the process is killed. Windows only allows that in close.
func newTempFile() (*tempFile, error) {
	secret := make([]byte, 32)
	rand.Read(secret)
	key, err := aes.NewCipher(secret)
	if err != nil {
		return nil, err
	}
	file, err := os.CreateTemp(strings.TrimSpace(os.Getenv(DirEnv)), "mosaik-spool-")
	if err != nil {
		return nil, err
	}
	err = os.Remove(file.Name())
	f := &tempFile{file: file, unlinked: err == nil, key: key}
	f.writer = cipher.StreamWriter{S: f.keystream(), W: file}
	return f, nil
}

// keystream returns the cipher at the start of the file. The IV can be constant, because each file has its own key.
func (f *tempFile) keystream() cipher.Stream {
	return cipher.NewCTR(f.key, make([]byte, aes.BlockSize))
}

// hasRoom reports whether the disk can take another block, or whether that is unknown.
func (f *tempFile) hasRoom() bool {
	free, total := diskSpace(f.file.Fd())
	return total == 0 || free >= min(maxReserve, total/2)+blockSize
}

// append must not be called again after an error.
func (f *tempFile) append(p []byte) error {
	_, err := f.writer.Write(p)
	if err == nil {
		f.size += int64(len(p))
	}
	return err
}

func (f *tempFile) close() {
	f.file.Close()
	if !f.unlinked {
		os.Remove(f.file.Name())
	}
}
