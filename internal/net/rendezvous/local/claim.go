package local

import (
	"os"
	"sync"

	"github.com/mosaik-go/mosaik/id"
)

// claims maps each file that a node of this process has claimed to its owner. The pid in a file cannot distinguish two
// nodes in one process.
var claims struct {
	mu sync.Mutex
	by map[string]*Registry
}

// Claim reserves the node's identity in the registry until Release. If a live node in any process already holds the
// identity, Claim returns that process's pid and false. Call Claim before Publish. Until Publish, the node's file has
// no addresses and List skips it.
func (r *Registry) Claim() (holder int, ok bool) {
	claims.mu.Lock()
	defer claims.mu.Unlock()
	path := r.file(r.self)
	if o := claims.by[path]; o != nil && o != r {
		return os.Getpid(), false
	}
	defer lock(r.base)() // two processes that start simultaneously must not both succeed
	if f, err := r.read(r.self.String()); err == nil && f.process != thisProcess() && f.process.running() {
		return f.process.PID, false
	}
	r.Publish(id.PeerAddr{ID: r.self}, 0) // the caller's next Publish reports any error
	if claims.by == nil {
		claims.by = make(map[string]*Registry)
	}
	claims.by[path] = r
	return 0, true
}

// Release releases the claim if r holds it. It does not remove the file; see Withdraw.
func (r *Registry) Release() {
	claims.mu.Lock()
	defer claims.mu.Unlock()
	if path := r.file(r.self); claims.by[path] == r {
		delete(claims.by, path)
	}
}
