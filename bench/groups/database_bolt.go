//go:build !only && !baseline

package main

import (
	"encoding/binary"
	"fmt"
	"log"
	"math"
	"math/rand/v2"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
)

// Neither system takes snapshots, so a restart replays the whole log.
func init() {
	awaitStored = func(count uint64) (tally, time.Time, error) { return newestDatabase.Load().await(count) }
	mosaikDatabase = func(net *mosaik.Network, key groups.Key, dir string, opts ...groups.Option) (*mosaikGroup, error) {
		return groups.Join(net, key, func() databaseMachine { return databaseMachine{openDatabase(dir)} }, opts...)
	}
	hashicorpDatabase = func(dir string, config *raft.Config) raft.FSM {
		config.BatchApplyCh = true
		config.MaxAppendEntries = 1024 // the maximum; it also limits the batches of ApplyBatch
		config.SnapshotThreshold = math.MaxUint64
		return databaseFSM{database: openDatabase(dir)}
	}
}

// database is the state of both systems: a bbolt file with the default options, which sync each commit. It appends one row
// per command, so the cost of a commit hardly depends on how many commands a system has already applied.
type database struct {
	db *bbolt.DB
	tx *bbolt.Tx // nil if all inserts are committed

	inserted   uint64
	committed  atomic.Uint64
	lastCommit atomic.Int64 // Unix time in nanoseconds
}

// newestDatabase belongs to the state machine that this process uses.
var newestDatabase atomic.Pointer[database]

var bucketName = []byte("commands")

// openDatabase creates an empty database in dir.
func openDatabase(dir string) *database {
	db, err := bbolt.Open(filepath.Join(dir, fmt.Sprintf("state-%x.db", rand.Uint64())), 0o600, nil)
	exitOn(err)
	exitOn(db.Update(func(tx *bbolt.Tx) error {
		_, err := tx.CreateBucket(bucketName)
		return err
	}))
	d := &database{db: db}
	newestDatabase.Store(d)
	return d
}

// exitOn ends the member's process if err is not nil.
func exitOn(err error) {
	if err != nil {
		log.Fatal("database: ", err)
	}
}

// insert adds a row to the open transaction, and returns its key. It retains cmd until the commit.
func (d *database) insert(cmd []byte) uint64 {
	if binary.BigEndian.Uint64(cmd) == 0 {
		return 0 // from waitReady, whose commands may be applied without an acknowledgement
	}
	if d.tx == nil {
		var err error
		d.tx, err = d.db.Begin(true)
		exitOn(err)
	}
	d.inserted++
	exitOn(d.tx.Bucket(bucketName).Put(binary.BigEndian.AppendUint64(nil, d.inserted), cmd))
	return d.inserted
}

func (d *database) commit() {
	if d.tx != nil {
		exitOn(d.tx.Commit())
		d.tx = nil
		d.lastCommit.Store(time.Now().UnixNano())
		d.committed.Store(d.inserted)
	}
}

// await implements awaitStored. After a timeout, it returns the rows that are there.
func (d *database) await(count uint64) (t tally, lastCommit time.Time, err error) {
	for start := time.Now(); d.committed.Load() < count && time.Since(start) < time.Minute; {
		time.Sleep(10 * time.Millisecond)
	}
	err = d.db.View(func(tx *bbolt.Tx) error {
		return tx.Bucket(bucketName).ForEach(func(_, cmd []byte) error {
			t = tally{t.count + 1, t.sum + binary.BigEndian.Uint64(cmd)}
			return nil
		})
	})
	return t, time.Unix(0, d.lastCommit.Load()), err
}

// databaseMachine runs the database on mosaik.
type databaseMachine struct{ *database }

func (databaseMachine) Signature() id.ID                                   { return id.Of("bench database v1") }
func (m databaseMachine) Apply(_ groups.ApplyContext, cmd [64]byte) uint64 { return m.insert(cmd[:]) }
func (m databaseMachine) Query(struct{}) uint64                            { return m.inserted }
func (m databaseMachine) FlushState()                                      { m.commit() }

func (m databaseMachine) CloseState() {
	if m.tx != nil {
		exitOn(m.tx.Rollback())
	}
	exitOn(m.db.Close())
}

// databaseFSM runs the database on hashicorp/raft.
type databaseFSM struct {
	raft.FSM // nil, because ApplyBatch replaces Apply and there are no snapshots
	*database
}

var _ raft.BatchingFSM = databaseFSM{}

func (f databaseFSM) ApplyBatch(entries []*raft.Log) []any {
	results := make([]any, len(entries))
	for i, e := range entries {
		if e.Type == raft.LogCommand {
			results[i] = f.insert(e.Data)
		}
	}
	f.commit()
	return results
}
