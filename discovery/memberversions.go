package discovery

import (
	"cmp"
	"encoding/json"
	"sync"
)

// maxMemberVersions limits a memberVersions, which starts empty again when it is full.
const maxMemberVersions = 4096

// memberVersions holds the latest protocol version of each peer that has shared a group with this node. The address books store
// it. The zero value is ready to use, and it is safe for concurrent use.
type memberVersions struct {
	mu     sync.Mutex
	byPeer map[PeerID]uint8
}

// bookVersions is the part of an address book that stores memberVersions. Earlier releases ignore it, and drop it when they save.
type bookVersions struct {
	Protocols map[PeerID]uint8 `json:"protocols,omitempty"`
}

// ObserveVersion implements [agent.Agent].
func (na nodeAgent) ObserveVersion(p PeerID, version uint8) {
	v := &na.books.versions
	v.mu.Lock()
	defer v.mu.Unlock()
	v.setLocked(p, version)
}

// LastVersion implements [agent.Agent].
func (na nodeAgent) LastVersion(p PeerID) uint8 {
	v := &na.books.versions
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.byPeer[p]
}

func (v *memberVersions) setLocked(p PeerID, version uint8) {
	if v.byPeer == nil || len(v.byPeer) == maxMemberVersions {
		v.byPeer = make(map[PeerID]uint8)
	}
	v.byPeer[p] = version
}

// load adds the versions of an encoded book, unless they are invalid. If a peer already has a version, the lower one applies.
func (v *memberVersions) load(book []byte) {
	var stored bookVersions
	if err := json.Unmarshal(book, &stored); err != nil {
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	for p, version := range stored.Protocols {
		v.setLocked(p, min(version, cmp.Or(v.byPeer[p], version)))
	}
}

// of returns the known versions of the peers in a book.
func (v *memberVersions) of(peers []bookEntry) map[PeerID]uint8 {
	v.mu.Lock()
	defer v.mu.Unlock()
	out := make(map[PeerID]uint8)
	for _, e := range peers {
		if version, ok := v.byPeer[e.Peer.ID]; ok {
			out[e.Peer.ID] = version
		}
	}
	return out
}
