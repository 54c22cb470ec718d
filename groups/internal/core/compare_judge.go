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
}

// judge returns the members that differ from the majority or could not be compared.
//
// Equal hashes always mean equal states. Different hashes mean different states only within one encoding, and only if no
// member has found the encoding unstable. The majority is taken among the members whose hashes can be compared.
func judge(members []memberHash) (exceptions []wire.Exception) {
	votes := comparableHashes(members)
	total := 0
	most := 0
	for _, m := range members {
		if n, ok := votes[m.hash]; ok && m.finding == wire.Equal {
			votes[m.hash] = n + 1
			most = max(most, n+1)
			total++
		}
	}
	unstable := slices.ContainsFunc(members, func(m memberHash) bool { return m.finding == wire.Unstable })
	for _, m := range members {
		f := m.finding
		switch n := votes[m.hash]; {
		case f != wire.Equal:
		case n == 0 || (unstable && n < total):
			f = wire.Incomparable
		case 2*most <= total:
			f = wire.Disputed
		case n < most:
			f = wire.Differs
		}
		if f != wire.Equal {
			exceptions = append(exceptions, wire.Exception{Peer: m.peer, Finding: f})
		}
	}
	return exceptions
}

// comparableHashes returns the hashes of one encoding, as keys with the value zero. It prefers an encoding with different
// hashes, and then the encoding with the most members.
func comparableHashes(members []memberHash) map[id.ID]int {
	hashes := make(map[id.ID]map[id.ID]int)
	users := make(map[id.ID]int)
	var best id.ID
	for _, m := range members {
		if m.finding != wire.Equal {
			continue
		}
		if hashes[m.encoding] == nil {
			hashes[m.encoding] = make(map[id.ID]int)
		}
		hashes[m.encoding][m.hash] = 0
		users[m.encoding]++
		if cmp.Or(len(hashes[m.encoding])-len(hashes[best]), users[m.encoding]-users[best]) > 0 {
			best = m.encoding
		}
	}
	return hashes[best]
}
