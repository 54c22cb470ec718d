package records

import (
	"bufio"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"

	"github.com/mosaik-go/mosaik/internal/base/spool"
)

const (
	// keysPerPass is the number of keys that the search for duplicates holds in memory, unless that takes more than maxPasses.
	keysPerPass = 200_000
	maxPasses   = 64

	digestSize = 16
)

type digest [digestSize]byte

// keyIndex finds the records that have the same key.
type keyIndex struct {
	entries spool.Buffer // for each record: the digests of its key and of its data, and its line
	count   int
	data    []byte // reused by add
}

func (x *keyIndex) add(key []byte, e element, line int) {
	x.data = append(append(append(x.data[:0], e.Priority...), 0), e.Value...)
	k, data := sha256.Sum256(key), sha256.Sum256(x.data)
	x.entries.Append(k[:digestSize])
	x.entries.Append(data[:digestSize])
	x.entries.Append(binary.BigEndian.AppendUint64(nil, uint64(line)))
	x.count++
}

// duplicates describes the records whose key occurs in an earlier record.
type duplicates struct {
	bits     []byte    // one for each record; nil if there are no duplicates
	conflict *conflict // the first duplicate with other data, or nil
}

type conflict struct{ record, line, firstLine int }

func (d *duplicates) has(record int) bool { return d.bits[record/8]&(1<<(record%8)) != 0 }

// findDuplicates partitions the keys by their digests, and searches one partition in each pass over the index.
func (x *keyIndex) findDuplicates() (d duplicates, err error) {
	type occurrence struct {
		data digest
		line int
	}
	seen := make(map[digest]occurrence, min(x.count, keysPerPass))
	entry := make([]byte, 2*digestSize+8)
	passes := uint32(min(1+x.count/keysPerPass, maxPasses))
	for pass := range passes {
		clear(seen)
		in := bufio.NewReaderSize(x.entries.Reader(), bufferSize)
		for i := range x.count {
			if _, err := io.ReadFull(in, entry); err != nil {
				return d, err
			}
			if binary.BigEndian.Uint32(entry)%passes != pass {
				continue
			}
			this := occurrence{digest(entry[digestSize:]), int(binary.BigEndian.Uint64(entry[2*digestSize:]))}
			first, ok := seen[digest(entry)]
			if !ok {
				seen[digest(entry)] = this
				continue
			}
			if d.bits == nil {
				d.bits = make([]byte, x.count/8+1)
			}
			d.bits[i/8] |= 1 << (i % 8)
			if first.data != this.data && (d.conflict == nil || i < d.conflict.record) {
				d.conflict = &conflict{i, this.line, first.line}
			}
		}
	}
	return d, nil
}

// removeDuplicates removes the repeated elements from an export that has one line for each record. It fails if a key occurs
// with different data.
func (c *converter) removeDuplicates(lines *spool.Buffer, keys *keyIndex) error {
	d, err := keys.findDuplicates()
	if err != nil || d.bits == nil {
		return err
	}
	all := *lines
	defer all.Close()
	*lines = spool.Buffer{}
	in := bufio.NewReaderSize(all.Reader(), bufferSize)
	for i := range keys.count {
		line, err := in.ReadBytes('\n')
		switch {
		case err != nil:
			return err
		case d.conflict == nil && !d.has(i):
			lines.Append(line)
		case d.conflict != nil && d.conflict.record == i:
			var e element
			if err := json.Unmarshal(line, &e); err != nil {
				return err
			}
			return c.fieldError(record{line: d.conflict.line}, c.key.field,
				fmt.Errorf("the key %.80s is already in line %d, with other data", e.Key, d.conflict.firstLine))
		}
	}
	return nil
}
