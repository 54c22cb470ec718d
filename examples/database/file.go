package main

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"

	bolt "go.etcd.io/bbolt"
)

// bucket holds all rows.
var bucket = []byte("rows")

var options = &bolt.Options{
	// The group's log makes commands durable, and a restart rebuilds the database.
	NoSync: true, NoGrowSync: true, NoFreelistSync: true,
	// A commit that has to enlarge the memory map waits for all read transactions, and a view keeps one open. On Unix,
	// a large map only reserves addresses.
	InitialMmapSize: min(16<<30, math.MaxInt/8),
}

// instanceFile matches the names that newLedger chooses.
var instanceFile = regexp.MustCompile(`^instance-[0-9a-f]{16}\.db$`)

// newLedger returns an empty state machine. It cannot report an error, so the first write creates the file.
func newLedger(dir string) *ledger {
	return &ledger{path: filepath.Join(dir, fmt.Sprintf("instance-%016x.db", rand.Uint64()))}
}

// CloseState deletes the database of an instance that the group no longer uses. The group logs an error.
func (l *ledger) CloseState() error {
	if l.tx != nil {
		l.tx.Rollback() // after a panic or a failed Restore; Close would wait for the transaction
	}
	var closeErr error
	if l.db != nil {
		closeErr = l.db.Close()
	}
	if err := os.Remove(l.path); !errors.Is(err, fs.ErrNotExist) {
		return errors.Join(closeErr, err)
	}
	return closeErr
}

// removeLeftovers deletes the databases that a crash has left in dir. No other process may use dir.
func removeLeftovers(dir string) error {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if e.Type().IsRegular() && instanceFile.MatchString(e.Name()) {
			err = errors.Join(err, os.Remove(filepath.Join(dir, e.Name())))
		}
	}
	return err
}

// begin returns the rows of the write transaction. It creates the database and starts the transaction if necessary.
func (l *ledger) begin() (_ *bolt.Bucket, err error) {
	if l.db == nil {
		if l.db, err = create(l.path); err != nil {
			return nil, err
		}
	}
	if l.tx == nil {
		if l.tx, err = l.db.Begin(true); err != nil {
			return nil, err
		}
	}
	return l.tx.Bucket(bucket), nil
}

// commit commits the write transaction, if there is one.
func (l *ledger) commit() error {
	if l.tx == nil {
		return nil
	}
	err := l.tx.Commit() // rolls back if it fails
	l.tx = nil
	return err
}

// create creates a database with an empty bucket.
func create(path string) (*bolt.DB, error) {
	db, err := bolt.Open(path, 0o600, options)
	if err != nil {
		return nil, err
	}
	err = db.Update(func(tx *bolt.Tx) error {
		_, err := tx.CreateBucket(bucket)
		return err
	})
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return db, nil
}
