//go:build unix

package database

import (
	"encoding/binary"
	"encoding/json"
	"maps"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	bolt "go.etcd.io/bbolt"

	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

func TestDatabasesSurviveFaults(t *testing.T) {
	tier.Need(t, tier.CI, "it builds a program, and waits for elections")
	c := newCluster(t)
	started := time.Now()
	step := func(name string) { t.Helper(); t.Logf("at %.1f s: %s", time.Since(started).Seconds(), name) }
	for range 3 {
		c.add()
	}
	c.awaitReady()
	load := startLoad(c)
	load.await(2 * logEntries * clients) // An entry has at most one transfer of each client, so the log is compacted.

	step("a second process must not delete the files of a running member")
	first := c.members[0]
	file := first.awaitOneFile()
	if out, err := proctest.Run(t, first.command()); err == nil || !slices.Contains(first.files(), file) {
		t.Fatalf("the second process returned %v, and left %q:\n%s", err, first.files(), out)
	}

	step("kill -9 of each member in turn, which includes the leader")
	for _, m := range c.members {
		m.kill()
		load.await(200)
		m.start()
		c.awaitReady()
	}

	step("kill -9 of all members")
	c.kill()
	c.start()
	load.await(200)

	step("a new member")
	c.add().process.Find(proctest.Timeout, "fetched a snapshot")
	c.awaitReady()
	load.await(200)

	step("a replaced disk")
	first.kill()
	if err := os.RemoveAll(first.dir); err != nil {
		t.Fatal(err)
	}
	load.await(200)
	first.start()
	first.process.Find(proctest.Timeout, "fetched a snapshot")
	c.awaitReady()
	load.await(200)
	load.stop()

	// A graceful stop deletes the databases, so the test reads those that a crash leaves.
	c.settle()
	var files []string
	for _, m := range c.members {
		files = append(files, m.awaitOneFile())
	}
	c.kill()
	want := readRows(t, files[0])
	load.check(t, want)
	for _, file := range files[1:] {
		if got := readRows(t, file); !maps.Equal(got, want) {
			t.Errorf("%s with %d rows differs from %s with %d rows", file, len(got), files[0], len(want))
		}
	}

	step("a restart deletes the leftovers, and a graceful stop leaves no database")
	c.start()
	if got, want := c.settle(), balance(want["account/bank"]); got != want {
		t.Errorf("the bank has %d after the restart, want %d", got, want)
	}
	for _, m := range c.members {
		m.process.Signal(syscall.SIGTERM)
	}
	for _, m := range c.members {
		m.process.Finish()
		if left := m.files(); len(left) > 0 {
			t.Errorf("a graceful stop left %q", left)
		}
	}
}

// check compares the rows of a database with the responses that the clients got.
func (l *load) check(t *testing.T, rows map[string]string) {
	applied := make(map[string]int)
	want, got := make(map[string]int64), make(map[string]int64)
	for key, value := range rows {
		if account, ok := strings.CutPrefix(key, "account/"); ok {
			got[account] = balance(value)
			continue
		}
		var entry transfer
		if err := json.Unmarshal([]byte(value), &entry); err != nil {
			t.Fatalf("row %s: %v", key, err)
		}
		if sent := l.sent[entry.Memo].transfer; sent != entry {
			t.Errorf("row %s is %v, but the client sent %v", key, entry, sent)
		}
		applied[entry.Memo]++
		want[entry.From] -= entry.Cents
		want[entry.To] += entry.Cents
	}
	if !maps.Equal(got, want) {
		t.Errorf("the balances are %v, but the journal adds up to %v", got, want)
	}
	counts := make(map[outcome]int)
	for memo, a := range l.sent {
		counts[a.outcome]++
		if n := applied[memo]; n > 1 || (a.outcome == acknowledged && n == 0) || (a.outcome == rejected && n == 1) {
			t.Errorf("transfer %s is %s, and was applied %d times", memo, a.outcome, n)
		}
	}
	t.Logf("transfers: %v; in the journal: %d", counts, len(applied))
}

func balance(row string) int64 {
	cents, _ := binary.Varint([]byte(row))
	return cents
}

// readRows returns all rows of a database that no process has open.
func readRows(t *testing.T, file string) map[string]string {
	t.Helper()
	db, err := bolt.Open(file, 0, &bolt.Options{ReadOnly: true, Timeout: time.Second})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	rows := make(map[string]string)
	err = db.View(func(tx *bolt.Tx) error {
		return tx.Bucket([]byte("rows")).ForEach(func(key, value []byte) error {
			rows[string(key)] = string(value)
			return nil
		})
	})
	if err != nil {
		t.Fatal(file, err)
	}
	return rows
}
