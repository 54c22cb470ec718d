package core

import (
	"cmp"
	"slices"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// memberHash is the response of one member in a comparison.
type memberHash struct {
	peer           id.PeerID
	waiting        bool         // it was asked and has not responded
	finding        wire.Finding // Equal if hash is valid
	hash, encoding id.ID
	suspect        bool // see comparer.suspects
}

// judge returns the members that differ from the majority or could not be compared.
//
// Equal hashes always mean equal states. Different hashes mean different states only within one encoding, and only if no
// member has found the encoding unstable.
func judge(members []memberHash) (exceptions []wire.Exception) {
	hashes := comparableHashes(members)
	compared := slices.DeleteFunc(slices.Clone(members), func(m memberHash) bool { return m.finding != wire.Equal || !hashes[m.hash] })
	majority, found := majorityHash(compared, len(members))
	if !found { // The absence of correct members must not shift the blame to the remaining ones.
		trusted := slices.DeleteFunc(compared, func(m memberHash) bool { return m.suspect })
		majority, found = majorityHash(trusted, len(trusted))
	}
	unstable := slices.ContainsFunc(members, func(m memberHash) bool { return m.finding == wire.Unstable })
	for _, m := range members {
		f := m.finding
		switch {
		case f != wire.Equal:
		// A hash of another encoding proves nothing, and an unstable encoding can produce different hashes for equal states.
		case !hashes[m.hash] || (unstable && len(hashes) > 1):
			f = wire.Incomparable
		case len(hashes) == 1:
		case !found:
			f = wire.Disputed
		case m.hash != majority:
			f = wire.Differs
		}
		if f != wire.Equal {
			exceptions = append(exceptions, wire.Exception{Peer: m.peer, Finding: f})
		}
	}
	return exceptions
}

// majorityHash returns the hash that more than total/2 of the members have.
func majorityHash(members []memberHash, total int) (hash id.ID, found bool) {
	votes := make(map[id.ID]int)
	for _, m := range members {
		votes[m.hash]++
		if 2*votes[m.hash] > total {
			return m.hash, true
		}
	}
	return id.ID{}, false
}

// comparableHashes returns the hashes of one encoding. It prefers an encoding with different
// hashes, and then the encoding with the most members.
func comparableHashes(members []memberHash) map[id.ID]bool {
	hashes := make(map[id.ID]map[id.ID]bool)
	users := make(map[id.ID]int)
	var best id.ID
	for _, m := range members {
		if m.finding != wire.Equal {
			continue
		}
		if hashes[m.encoding] == nil {
			hashes[m.encoding] = make(map[id.ID]bool)
		}
		hashes[m.encoding][m.hash] = true
		users[m.encoding]++
		if cmp.Or(len(hashes[m.encoding])-len(hashes[best]), users[m.encoding]-users[best]) > 0 {
			best = m.encoding
		}
	}
	return hashes[best]
}
