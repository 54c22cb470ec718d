package local

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/platform"
)

// leasesDir is the directory for lease records in the directory of a network. It has one directory for each group.
const leasesDir = "leases"

// LeaseRecord is a member's statement about the leases of a group. It outlives the member, so that a later history of the group can
// wait for the holders that it has forgotten. Times are on the wall clock, in Unix nanoseconds.
//
// A record is an empty file whose name holds all fields. A file therefore never changes, needs no disk block, and can be removed by
// any process once it is obsolete.
type LeaseRecord struct {
	// History and Version identify the state that Expires describes. Versions are comparable within one history.
	History, Version uint64
	// Writer is a random number that keeps the files of two members apart.
	Writer uint64
	// Written is the time of the statement.
	Written int64
	// Expires is when the last lease of that state ends. A record of a later version supersedes it, so a lease may be released through
	// another member than the one that granted it.
	Expires int64
	// Reserved is the time until which the member may grant further leases without another record. Only the member can retract it.
	Reserved int64
}

// Until returns the time after which the record stands for no lease.
func (r LeaseRecord) Until() int64 { return max(r.Expires, r.Reserved) }

const leaseNameFormat = "%x_%x_%x_%d_%d_%d"

func (r LeaseRecord) name() string {
	return fmt.Sprintf(leaseNameFormat, r.History, r.Version, r.Writer, r.Written, r.Expires, r.Reserved)
}

func parseLeaseRecord(name string) (r LeaseRecord, ok bool) {
	_, err := fmt.Sscanf(name, leaseNameFormat, &r.History, &r.Version, &r.Writer, &r.Written, &r.Expires, &r.Reserved)
	return r, err == nil && r.name() == name
}

// Leases accesses the lease records of one group in all directories of a node. Its methods fail only if no directory is usable. It is
// safe for concurrent use.
type Leases struct {
	regs  []*Registry
	group id.ID
}

// LeasesOf returns the records of a group. regs must not be empty.
func LeasesOf(regs []*Registry, group id.ID) *Leases { return &Leases{regs, group} }

// Dirs returns the directories that hold the records.
func (l *Leases) Dirs() (dirs []string) {
	for _, r := range l.regs {
		dirs = append(dirs, l.dir(r))
	}
	return dirs
}

func (l *Leases) dir(r *Registry) string { return filepath.Join(r.dir, leasesDir, l.group.String()) }

// Replace adds the record next, and then removes the writer's previous record, which may be zero, and all obsolete records.
func (l *Leases) Replace(previous, next LeaseRecord) error {
	return l.inAnyDir(func(r *Registry) error {
		dir := l.dir(r)
		err := retryIfRemoved(func() error {
			if err := r.ensureDirs(); err != nil {
				return err
			}
			if err := os.MkdirAll(dir, 0o700); err != nil {
				return err
			}
			return os.WriteFile(filepath.Join(dir, next.name()), nil, 0o600)
		})
		if err != nil {
			return err
		}
		if previous != next {
			_ = platform.Remove(filepath.Join(dir, previous.name())) // a leftover record expires
		}
		_, _ = sweepLeases(dir)
		return nil
	})
}

// Unexpired returns the records that may stand for an unexpired lease, and removes the obsolete ones.
func (l *Leases) Unexpired() (records []LeaseRecord, _ error) {
	err := l.inAnyDir(func(r *Registry) error {
		found, err := sweepLeases(l.dir(r))
		records = append(records, found...)
		return err
	})
	return records, err
}

// inAnyDir calls f for each directory, and fails if all calls fail.
func (l *Leases) inAnyDir(f func(*Registry) error) error {
	var errs []error
	for _, r := range l.regs {
		if err := f(r); err != nil {
			errs = append(errs, err)
		}
	}
	if len(errs) < len(l.regs) {
		return nil
	}
	return fmt.Errorf("registry: leases: %w", errors.Join(errs...))
}

// sweepLeases returns the unexpired records in the directory of a group. It removes the obsolete ones, and the directories that are
// then empty.
func sweepLeases(dir string) ([]LeaseRecord, error) {
	all, err := readLeases(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	unexpired, obsolete := classifyLeases(all, time.Now().UnixNano())
	for _, r := range obsolete {
		_ = platform.Remove(filepath.Join(dir, r.name()))
	}
	if len(obsolete) == len(all) { // these calls fail if a directory is not empty
		os.Remove(dir)
		os.Remove(filepath.Dir(dir))
	}
	return unexpired, nil
}

// readLeases returns the records in a directory, and skips other files.
func readLeases(dir string) (records []LeaseRecord, _ error) {
	d, err := platform.Open(dir)
	if err != nil {
		return nil, err
	}
	defer d.Close()
	names, err := d.Readdirnames(maxFiles)
	if err != nil && err != io.EOF {
		return nil, err
	}
	for _, name := range names {
		if r, ok := parseLeaseRecord(name); ok {
			records = append(records, r)
		}
	}
	return records, nil
}

// classifyLeases sorts records. It returns those that may stand for an unexpired lease, without any superseded Expires, and those
// that can be removed, in a safe order. The latest record of a history remains for as long as any other, because it supersedes them.
func classifyLeases(records []LeaseRecord, now int64) (unexpired, obsolete []LeaseRecord) {
	slices.SortFunc(records, func(a, b LeaseRecord) int { // all processes must agree on the latest record
		return cmp.Or(cmp.Compare(a.History, b.History), cmp.Compare(a.Version, b.Version),
			cmp.Compare(a.Written, b.Written), cmp.Compare(a.name(), b.name()))
	})
	earlierRemains := false
	for i, r := range records {
		isLatest := i == len(records)-1 || records[i+1].History != r.History
		effective := r
		if !isLatest {
			effective.Expires = 0
		}
		switch {
		case effective.Until() > now:
			unexpired, earlierRemains = append(unexpired, effective), true
		case !isLatest || !earlierRemains:
			obsolete = append(obsolete, r)
		}
		earlierRemains = earlierRemains && !isLatest
	}
	return unexpired, obsolete
}
