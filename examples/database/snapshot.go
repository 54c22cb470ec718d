package main

import (
	"bytes"
	"encoding/json"
	"io"
	"sync"

	bolt "go.etcd.io/bbolt"

	"github.com/mosaik-go/mosaik/groups"
)

const (
	chunkSize   = 64 << 10 // bytes that a view encodes at a time
	restoreRows = 10_000   // rows in one transaction of Restore; bbolt keeps a transaction in memory until its commit
)

// row is one line of a snapshot. A snapshot lists the rows in the order of their keys. The bytes of bbolt's file cannot
// be used, because they depend on where each transaction ended.
type row struct{ Key, Value []byte }

// Snapshot starts a read transaction, which later commits do not change.
func (l *ledger) Snapshot() (groups.View, error) {
	if l.db == nil {
		return groups.BytesView(nil), nil
	}
	tx, err := l.db.Begin(false)
	if err != nil {
		return nil, err
	}
	return &view{tx: tx}, nil
}

type view struct {
	mu sync.Mutex // WriteTo can run concurrently with itself, but a transaction is not safe for concurrent use
	tx *bolt.Tx
}

func (v *view) Release() { v.tx.Rollback() }

// WriteTo writes without holding the mutex, so that a slow receiver does not delay the other calls.
func (v *view) WriteTo(w io.Writer) (written int64, err error) {
	var chunk bytes.Buffer
	for key := []byte{}; key != nil && err == nil; {
		if key, err = v.encode(&chunk, key); err != nil {
			break
		}
		var n int64
		n, err = chunk.WriteTo(w)
		written += n
	}
	return written, err
}

// encode fills chunk with the rows from a key on. It returns the next key, or nil after the last row.
func (v *view) encode(chunk *bytes.Buffer, from []byte) ([]byte, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	cursor, encoder := v.tx.Bucket(bucket).Cursor(), json.NewEncoder(chunk)
	key, value := cursor.Seek(from)
	for ; key != nil && chunk.Len() < chunkSize; key, value = cursor.Next() {
		if err := encoder.Encode(row{key, value}); err != nil {
			return nil, err
		}
	}
	return key, nil
}

// Restore fills the database of a new instance. It commits its last rows itself, because FlushState is not called.
func (l *ledger) Restore(r io.Reader) error {
	decoder := json.NewDecoder(r)
	for count := 1; ; count++ {
		var next row
		if err := decoder.Decode(&next); err == io.EOF {
			return l.commit()
		} else if err != nil {
			return err
		}
		rows, err := l.begin()
		if err == nil {
			err = rows.Put(next.Key, next.Value)
		}
		if err == nil && count%restoreRows == 0 {
			err = l.commit()
		}
		if err != nil {
			return err
		}
	}
}
