package host

import (
	"context"
	"fmt"
	"slices"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/policy/bootstrap"
	"github.com/mosaik-go/mosaik/status"
)

// namesakesProtocol asks a peer for its groups that have the key and the name of a group, another signature, and writes. A release
// that has changed the signature would start empty beside them. The request has the client's proof and its signature. The response
// has the server's proof and the IDs of those groups, or is empty. Without the proofs, any peer could block any bootstrap.
const namesakesProtocol = "namesakes/1"

// namesakeProof shows one peer that another knows the key of a group with this name.
func (c *GroupConfig) namesakeProof(prover, verifier id.PeerID) id.ID {
	return c.Bond.Secret.Derive([]byte(namesakesProtocol), []byte(c.Name), prover[:], verifier[:])
}

// proveNamesakes returns the response to a request of namesakesProtocol.
func (s *Service) proveNamesakes(peer id.PeerID, request []id.ID) (response []id.ID, _ error) {
	for _, g := range s.allGroups() {
		state := g.State()
		hasWrites := state.Committed > 0 || !wire.SeedOf(state.Ancestry.Parents).IsZero()
		if !hasWrites || *g.cfg.Signature == request[1] || g.cfg.namesakeProof(peer, s.node.ID()) != request[0] {
			continue
		}
		if response == nil {
			response = append(response, g.cfg.namesakeProof(s.node.ID(), peer))
		}
		response = append(response, g.cfg.ID)
	}
	return response, nil
}

// requestNamesakes returns the namesakes that a peer has proved.
func (g *Group) requestNamesakes(ctx context.Context, peer id.PeerID) ([]id.ID, error) {
	self := g.svc.node.ID()
	response, err := g.svc.node.RequestIDs(ctx, peer, namesakesProtocol, g.cfg.namesakeProof(self, peer), *g.cfg.Signature)
	if len(response) == 0 || response[0] != g.cfg.namesakeProof(peer, self) {
		return nil, err
	}
	return response[1:], nil
}

// askForNamesakes adds the namesakes of the peers to the result of a roll call.
func (l *loop) askForNamesakes(s *core.Survey) {
	if l.cfg.StartFrom || l.hasBackup { // the group does not start empty
		return
	}
	for _, x := range l.svc.groupNames.lookup(l.cfg.Name, l.svc.node.Disc.Catalog(), l.svc.now(), 0) {
		peer := x.peer.ID()
		isForeign := func(group id.ID) bool { return !l.svc.hasGroup(group) }
		if x.peer.HasGroup(l.cfg.ID) || !slices.ContainsFunc(x.groups, isForeign) { // a node that has joined both groups means it
			continue
		}
		s.Complete = false // the delay gives checkNameClash the time to warn
		r, ok := l.ask(question{peer, l.cfg.ID}, l.requestNamesakes)
		if i := slices.IndexFunc(r.groups, isForeign); ok && i >= 0 {
			s.Obstacles = append(s.Obstacles, core.Obstacle{Kind: bootstrap.RejectedMember, Code: status.CodeNameReused, Text: fmt.Sprintf(
				"%s, which has the same key, another signature, and writes, so this group would start empty beside that data: %s",
				l.describeNameClash(nameClash{peer, r.groups[i]}), namesakeAdvice)})
		} else if !ok && l.svc.node.Host.Connected(peer) {
			s.Obstacles = append(s.Obstacles, l.pendingResponse(peer))
		}
	}
}
