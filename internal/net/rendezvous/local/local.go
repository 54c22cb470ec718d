// Package local lets the processes of one user on one host find each other through files, without a daemon.
//
// Each node keeps one small file, named after its peer id, in a directory for its network:
//
//	<base>/<hash of the network id>/<peer id>
//
// [Dirs] returns the default base directories. The directory of a network also holds the [LeaseRecord] files of its groups.
//
// A node writes its own file before it reads the others, so if two nodes start simultaneously, at least one sees the
// other. A file is only a hint: the node at the listed addresses must still prove its identity to the transport. A
// crash leaves a stale file, which the next reader removes once the process is known to have exited.
//
// The directories must belong to the user and be inaccessible to others; otherwise [Open] fails. Files are read only if
// they are small regular files that belong to the user.
package local

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/fileutil"
	"github.com/mosaik-go/mosaik/internal/base/platform"
)

// Limits on reading the registry.
const (
	maxFileSize = 16 << 10 // bytes
	maxFiles    = 4096     // per network
	maxAddrs    = 32
)

// tempMaxAge is the age at which a temporary file counts as abandoned.
const tempMaxAge = time.Minute

// orphanAge is how long a file must be untouched before Unreachable may remove it. This covers files whose process
// cannot be inspected.
const orphanAge = 2 * time.Minute

// tempPrefix is the name prefix of temporary files.
const tempPrefix = ".new-"

// Registry is one node's handle on the registry of a network. The caller must serialize SetGroups and the methods that
// write or remove the node's own file: Claim, Publish, Touch and Withdraw. All other methods may run concurrently with them.
type Registry struct {
	base, dir string
	self      id.PeerID
	groups    groupSet // see SetGroups
}

// Entry is the content of a node's file.
type Entry struct {
	Addr        id.PeerAddr
	Incarnation int64     // incarnation of the node that wrote the file
	process     process   // the process that wrote the file
	groups      groupSet  // the node's groups
	touched     time.Time // modification time of the file
}

// record is the JSON format of a file.
type record struct {
	Addr        id.PeerAddr `json:"addr"`
	Incarnation int64       `json:"life,omitempty"`
	Process     process     `json:"process"`
	Groups      groupSet    `json:"groups,omitzero"`
}

// Env is the environment variable that overrides the base directory. Its value must be an absolute path. Processes find
// each other only if they use the same value.
const Env = "MOSAIK_REGISTRY"

// Dirs returns the default base directories. If [Env] is set, it is the only one. Otherwise they are
// $XDG_RUNTIME_DIR/mosaik, if that variable is set, and mosaik-<uid> in the temporary directory. A node uses both,
// because a service and a login session of the same user often have different runtime directories.
func Dirs() []string {
	if dir := strings.TrimSpace(os.Getenv(Env)); dir != "" { // environment files from Windows leave a trailing CR
		return []string{dir}
	}
	var out []string
	if dir := os.Getenv("XDG_RUNTIME_DIR"); filepath.IsAbs(dir) {
		out = append(out, filepath.Join(dir, "mosaik"))
	}
	return append(out, filepath.Join(os.TempDir(), fmt.Sprintf("mosaik-%d", os.Getuid())))
}

// Open creates the network's directory under base if necessary, and checks that it is private to the user. It writes no
// files.
func Open(base string, network id.ID, self id.PeerID) (*Registry, error) {
	if !filepath.IsAbs(base) {
		return nil, fmt.Errorf("registry: open: %q is not an absolute path", base)
	}
	name := network.Derive([]byte("same-host registry")).String()
	r := &Registry{base: base, dir: filepath.Join(base, name), self: self}
	if err := retryIfRemoved(r.ensureDirs); err != nil {
		return nil, fmt.Errorf("registry: open: %w", err)
	}
	return r, nil
}

// maxPrepareAttempts limits the attempts of retryIfRemoved.
const maxPrepareAttempts = 100

// retryIfRemoved calls prepare until it does not fail because of a missing directory. The last node of a network
// removes the directory when it closes, possibly between two steps of prepare. os.MkdirAll reports that race as
// fs.ErrExist. Windows denies access while the removal is pending.
func retryIfRemoved(prepare func() error) (err error) {
	for range maxPrepareAttempts {
		if err = platform.RetryInUse(prepare); !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	return err
}

// ensureDirs creates the directories if necessary and checks that they are private.
func (r *Registry) ensureDirs() error {
	for _, d := range []string{r.base, r.dir} {
		if err := os.MkdirAll(d, 0o700); err != nil {
			return err
		}
		if err := checkPrivate(d); err != nil {
			return err
		}
	}
	return nil
}

// checkPrivate returns an error unless dir is a directory that only the current user can access.
func checkPrivate(dir string) error {
	info, err := os.Lstat(dir)
	switch {
	case err != nil:
		return err
	case !info.IsDir():
		return fmt.Errorf("%s is not a directory", dir)
	case !owned(info):
		return fmt.Errorf("%s belongs to another user", dir)
	case exposed(info):
		return fmt.Errorf("%s is open to other users (mode %v)", dir, info.Mode().Perm())
	}
	return nil
}

// Path returns the network's directory.
func (r *Registry) Path() string { return r.dir }

// Publish atomically writes this node's file. It recreates the directory if necessary.
func (r *Registry) Publish(addr id.PeerAddr, incarnation int64) error {
	if addr.ID != r.self {
		return fmt.Errorf("registry: publish: %s is not this node", addr.ID.Short())
	}
	data, err := json.Marshal(record{addr, incarnation, thisProcess(), r.groups})
	if err != nil {
		return fmt.Errorf("registry: publish: %w", err)
	}
	file := fileutil.AtomicFile{Path: r.file(r.self), TempPattern: tempPrefix + "*", NoSync: true}
	err = retryIfRemoved(func() error {
		if err := r.ensureDirs(); err != nil {
			return err
		}
		return file.WriteBytes(data)
	})
	if err != nil {
		return fmt.Errorf("registry: publish: %w", err)
	}
	return nil
}

// Touch updates the modification time of this node's file to show that it is still valid. It returns false if the file
// is missing.
func (r *Registry) Touch() bool {
	now := time.Now()
	return os.Chtimes(r.file(r.self), now, now) == nil
}

// Withdraw removes this node's file unless another process has overwritten it. It also removes the network's directory
// if that is then empty.
func (r *Registry) Withdraw() error {
	if f, err := r.read(r.self.String()); err == nil && f.process != thisProcess() {
		return nil
	}
	if err := platform.Remove(r.file(r.self)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("registry: withdraw: %w", err)
	}
	if found, err := r.List(); err == nil && len(found) == 0 {
		os.Remove(r.dir) // fails if the directory is not empty
	}
	return nil
}

func (r *Registry) file(p id.PeerID) string { return filepath.Join(r.dir, p.String()) }

// List returns the entries of all other nodes, sorted by peer id. It skips invalid files. It removes the files of
// processes that are known to have exited, and abandoned temporary files.
func (r *Registry) List() ([]Entry, error) {
	found, _, err := r.list(func(e Entry) bool { return len(e.Addr.Addrs) > 0 }) // a claim has no addresses
	return found, err
}

// Running is like List, but returns only the nodes in this PID namespace. It includes stopped processes, processes that
// cannot be inspected, and nodes that have no addresses. If a file is unreadable, it returns the other nodes and an error.
func (r *Registry) Running() ([]Entry, error) {
	found, readErr, err := r.list(func(e Entry) bool { return e.Incarnation != 0 && e.process.local() }) // a claim has no incarnation
	return found, errors.Join(err, readErr)
}

// list returns the matching entries whose processes are not known to have exited. readErr reports a file that may be valid
// but could not be read, and err reports an unreadable directory.
func (r *Registry) list(match func(Entry) bool) (out []Entry, readErr, err error) {
	d, err := platform.Open(r.dir) // another node may be trying to remove the directory
	if err != nil {
		return nil, nil, fmt.Errorf("registry: list: %w", err)
	}
	defer d.Close()
	names, err := d.Readdirnames(maxFiles)
	if err != nil && err != io.EOF {
		return nil, nil, fmt.Errorf("registry: list: %w", err)
	}
	slices.Sort(names)
	for _, name := range names {
		if strings.HasPrefix(name, tempPrefix) {
			r.removeIfAbandoned(name)
			continue
		}
		if name == r.self.String() {
			continue
		}
		f, err := r.read(name)
		switch {
		case errors.Is(err, errInvalid), errors.Is(err, fs.ErrNotExist):
		case err != nil:
			readErr = fmt.Errorf("registry: list: %w", err)
		case f.process.exited():
			os.Remove(r.file(f.Addr.ID))
		case match(f):
			out = append(out, f)
		}
	}
	return out, readErr, nil
}

// Find returns the entry of a peer, or false if the peer has no valid file.
func (r *Registry) Find(p id.PeerID) (Entry, bool) {
	f, err := r.read(p.String())
	return f, err == nil
}

// errInvalid reports a file that does not describe a node.
var errInvalid = errors.New("not a valid registry file")

// errReplaced reports that a file was replaced while it was opened.
var errReplaced = errors.New("the file changed while it was opened")

// maxReadAttempts limits the attempts to read a file that its node keeps replacing.
const maxReadAttempts = 100

// read reads and validates one file. It retries, because a node that is publishing must not appear to be absent.
func (r *Registry) read(name string) (e Entry, err error) {
	for range maxReadAttempts {
		if e, err = r.readOnce(name); !errors.Is(err, errReplaced) {
			break
		}
	}
	return e, err
}

func (r *Registry) readOnce(name string) (Entry, error) {
	peer, err := id.ParsePeerID(name)
	if err != nil {
		return Entry{}, errInvalid
	}
	path := filepath.Join(r.dir, name)
	before, err := os.Lstat(path)
	if err != nil {
		return Entry{}, err
	}
	if !before.Mode().IsRegular() || !owned(before) || before.Size() > maxFileSize {
		return Entry{}, errInvalid
	}
	f, err := platform.Open(path) // allows the owner to replace or remove the file while it is open
	if err != nil {
		return Entry{}, err
	}
	defer f.Close()
	if after, err := f.Stat(); err != nil || !os.SameFile(before, after) {
		return Entry{}, errReplaced
	}
	data, err := io.ReadAll(io.LimitReader(f, maxFileSize+1))
	if err != nil {
		return Entry{}, err
	}
	entry := Entry{touched: before.ModTime()}
	var rec record
	if err := json.Unmarshal(data, &rec); err != nil {
		return Entry{}, errInvalid
	}
	if rec.Addr.ID != peer || len(rec.Addr.Addrs) > maxAddrs || len(data) > maxFileSize {
		return Entry{}, errInvalid
	}
	entry.Addr, entry.Incarnation, entry.process, entry.groups = rec.Addr, rec.Incarnation, rec.Process, rec.Groups
	return entry, nil
}

// Unreachable reports that the peer did not respond at its listed addresses. The peer's file is removed if it is older
// than orphanAge, unless it belongs to another process that still exists. That process may only be stopped, and Running
// must keep listing it.
func (r *Registry) Unreachable(p id.PeerID) {
	f, err := r.read(p.String())
	if err != nil || time.Since(f.touched) <= orphanAge {
		return
	}
	if mayResume := f.Watchable() && f.process.mayBeRunning(); !mayResume {
		os.Remove(r.file(p))
	}
}

// removeIfAbandoned removes a temporary file that is older than tempMaxAge.
func (r *Registry) removeIfAbandoned(name string) {
	path := filepath.Join(r.dir, name)
	if info, err := os.Lstat(path); err == nil && time.Since(info.ModTime()) > tempMaxAge {
		os.Remove(path)
	}
}
