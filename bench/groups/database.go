package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/bench/harness"
)

// databaseScenarios measure a state machine that inserts each command into a database and syncs each commit.
var databaseScenarios = []scenario{
	{name: "database, 1", role: member.isLeader, callers: 1, op: insert},
	{name: "database, 64", role: member.isLeader, callers: 64, op: insert},
}

// replayScenario kills and restarts a follower. It measures the time from the start of the process until the follower has
// committed the whole log to a new database.
var replayScenario = scenario{name: "database, replay of 64,000 commands"}

// The log of replayScenario has replayInserts commands from each of replayCallers callers.
const replayCallers, replayInserts = 256, 250

// databaseSystems lists the systems that can run the database.
var databaseSystems = []string{"mosaik", "hashicorp", "hashicorptls"}

// submitter is implemented by the members of databaseSystems.
type submitter interface {
	// submit is like execute, but replicates the given 64 bytes.
	submit(ctx context.Context, cmd []byte) error
}

// tally identifies a set of inserts by their number and by the sum of their random ids.
type tally struct{ count, sum uint64 }

// acknowledged is the tally of this process's successful inserts since the last request for it.
var acknowledged struct{ count, sum atomic.Uint64 }

// awaitStored waits until this member's database has committed count inserts. It returns the tally of all rows and the
// time of the last commit. It is nil in the programs that do not link the database.
var awaitStored func(count uint64) (tally, time.Time, error)

// insert submits a command that starts with a random id. The id is never zero, which marks the commands of execute.
func insert(m member, ctx context.Context) error {
	cmd, id := make([]byte, len(payload)), rand.Uint64()|1
	binary.BigEndian.PutUint64(cmd, id)
	err := m.(submitter).submit(ctx, cmd)
	if err == nil {
		acknowledged.count.Add(1)
		acknowledged.sum.Add(id)
	}
	return err
}

// fillLog writes the log of replayScenario, and returns "1" or the text of an error.
func fillLog(m member) string {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	err := harness.Concurrently(replayCallers, func(int) (err error) {
		for n := 0; n < replayInserts && err == nil; n++ {
			err = insert(m, ctx)
		}
		return err
	})
	if err != nil {
		first, _, _ := strings.Cut(err.Error(), "\n")
		return first
	}
	return "1"
}

// databaseRunner is a runner that verifies the databases of all members after each measurement.
type databaseRunner struct {
	loadRunner
	acknowledged tally // by all members
}

// databaseStarter returns the start function of a suite with a database. prepare runs once on the new cluster.
func databaseStarter(dir string, d time.Duration, prepare func(*databaseRunner) error) func(string) (runner, error) {
	return func(system string) (runner, error) {
		if !slices.Contains(databaseSystems, system) || awaitStored == nil {
			return nil, errUnsupported
		}
		binary, err := os.Executable()
		if err != nil {
			return nil, err
		}
		c, err := startCluster(binary, system, dir, features{Database: true})
		if err != nil {
			return nil, err
		}
		r := &databaseRunner{loadRunner: loadRunner{c, system, true, d}}
		if err = prepare(r); err == nil {
			_, err = r.verify()
		}
		if err != nil {
			c.close()
		}
		return r, err
	}
}

func (r *databaseRunner) warmUp() error {
	_, err := r.load(databaseScenarios[1], 500*time.Millisecond)
	return err
}

func (r *databaseRunner) fillLog() error {
	leader, err := r.find(warmUp)
	if err != nil {
		return err
	}
	return leader.ask("fill-log", new(int))
}

func (r *databaseRunner) measure(row scenario) (m measurement, err error) {
	if row.name == replayScenario.name {
		return r.replay()
	}
	if m, err = r.loadRunner.measure(row); err == nil {
		_, err = r.verify()
	}
	return m, err
}

func (r *databaseRunner) replay() (m measurement, err error) {
	leader, err := r.find(warmUp)
	if err != nil {
		return m, err
	}
	i := (slices.Index(r.members, leader) + 1) % len(r.members)
	killed := r.members[i].cmd
	killed.Process.Kill()
	killed.Wait()
	start := time.Now()
	restarted, err := startChild(killed.Path, killed.Args[1:]...)
	if err != nil {
		return m, err
	}
	r.members[i] = restarted
	lastCommit, err := r.verify()
	m.took = lastCommit.Sub(start)
	return m, err
}

// verify checks that each database holds exactly the acknowledged inserts. It returns the time of the last commit on any
// member.
func (r *databaseRunner) verify() (lastCommit time.Time, err error) {
	for _, m := range r.members {
		var t tally
		if err := m.ask("acknowledged", &t.count, &t.sum); err != nil {
			return lastCommit, err
		}
		r.acknowledged = tally{r.acknowledged.count + t.count, r.acknowledged.sum + t.sum}
	}
	var last int64
	for i, m := range r.members {
		var stored tally
		var at int64
		if err := m.ask(fmt.Sprint("stored ", r.acknowledged.count), &stored.count, &stored.sum, &at); err != nil {
			return lastCommit, err
		}
		if stored != r.acknowledged {
			err = errors.Join(err, fmt.Errorf("the database of member %d holds %+v, but %+v were acknowledged", i, stored, r.acknowledged))
		}
		last = max(last, at)
	}
	return time.Unix(0, last), errors.Join(err, r.awaitIdle())
}
