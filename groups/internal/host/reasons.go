package host

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/groups/internal/bond"
	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/base/sentinel"
	"github.com/mosaik-go/mosaik/internal/net/agent"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/reason"
	"github.com/mosaik-go/mosaik/status"
)

// maxListed limits the number of peers that one message lists.
const maxListed = 3

// OfflineReason explains why the group is offline in state s. It returns an empty string if the group is online.
func (g *Group) OfflineReason(s *State) string { return g.offlineReason(s).Text }

// offlineReason extends the engine's reason with facts that only the driver knows, such as rejected peers and slow
// state machine calls. The code of the result identifies the root cause.
func (g *Group) offlineReason(s *State) reason.Reason {
	if s.Err != nil {
		return reason.New(g.supervisor.failureCode(s.Err), s.Reason)
	}
	if s.Blocked != 0 {
		return reason.New(s.Code, s.describeBlocked(g.svc.now()))
	}
	if s.Online || s.Fenced {
		return reason.New(s.Code, s.Reason)
	}
	if s.namesObstacle() { // The reason already names the rejected peers.
		return reason.New(s.Code, strings.Join(append([]string{s.Reason}, g.copies.restoreAdvice(s)...), "; "))
	}
	rejected := g.Rejections()
	var primary reason.Reason
	upgradePending := g.predecessor().delaysStart(s)
	if upgradePending {
		primary = s.upgradeReason(g.cfg.Engine.Expect)
	} else {
		primary = g.quorumReason(s, rejected)
	}
	if primary.Code == status.CodeHistoryConflict {
		primary.Text += g.conflictRemedies(s)
	}
	if load := g.snapshots.DescribeLoad(); load != "" {
		primary.Text += "; " + load
	}
	var faults reason.List // of this member
	if s.SeedError != "" && s.Role == core.RoleUnjoined {
		faults.Add(status.CodeInitialStateUnreadable,
			"this member cannot read the initial state of the group: "+strings.TrimPrefix(s.SeedError, "groups: "))
	}
	if s.Stuck != nil {
		faults.Add(status.CodeTransferStalled, s.Stuck.Describe(s.Reason))
	}
	if s.TicketRejection != "" {
		faults.Add(status.CodeNotAllowed, s.ownTicketNote())
	}
	faults.Add(status.CodeStateMachineSlow, g.DescribeSlowCalls(s))
	if s.DiskStalled != 0 {
		faults.Addf(status.CodeDiskStalled, "the disk has confirmed no write for %s", humanize.Duration(g.svc.now()-s.DiskStalled))
	}
	parts := append([]string{primary.Text}, faults.Texts()...)
	for i, r := range rejected {
		if i == maxListed {
			parts = append(parts, fmt.Sprintf("and no bond to %d more", len(rejected)-i))
			break
		}
		parts = append(parts, fmt.Sprintf("no bond to %s: %s", g.Names().Describe(r.Peer), r))
	}
	parts = append(parts, g.copies.restoreAdvice(s)...)
	if s.AwaitsRollout {
		parts = append(parts, "the group is new, and starts when more nodes have opened it")
	} else if alone := len(s.Bonds) == 0 && len(rejected) == 0; alone && s.Role == core.RoleUnjoined && !upgradePending {
		if n := g.svc.peersInOtherGroups(g.cfg.ID); n > 0 {
			parts = append(parts, fmt.Sprintf("no peer is in this group, and %s in others: "+
				"members need the same key, state machine signature and validators", humanize.Count(n, "peer")))
		}
	}
	return reason.New(rootCause(primary.Code, faults.Codes(), rejected), strings.Join(parts, "; "))
}

// namesObstacle reports whether the reason names what blocks the bootstrap. A member that only joins knows no more than that it
// has not found the group.
func (s *State) namesObstacle() bool {
	return s.BootstrapBlocked && s.Code != status.CodeMembersUnknown
}

// rootCause chooses the code of a reason that has several parts. A code that only describes what the member is waiting
// for yields to a fault that explains the wait.
func rootCause(primary status.Code, faults []status.Code, rejected []bond.PeerRejection) status.Code {
	if primary != status.CodeHistoryConflict && slices.Contains(faults, status.CodeNotAllowed) {
		return status.CodeNotAllowed // A member with a rejected ticket has no bonds at all.
	}
	switch primary {
	case status.CodeTooFewMembers, status.CodeBootstrapping:
		if i := slices.IndexFunc(rejected, bond.PeerRejection.Permanent); i >= 0 && len(faults) == 0 {
			return reason.FromLink(rejected[i].Code)
		}
		fallthrough
	case status.CodeJoining, status.CodeCatchingUp, status.CodeTransferStalled:
		for _, code := range []status.Code{
			status.CodeInitialStateUnreadable, status.CodeDiskStalled, status.CodeStateMachineSlow, status.CodeTransferStalled,
		} {
			if slices.Contains(faults, code) {
				return code
			}
		}
	}
	return primary
}

// failureCode returns the status code for the error with which the group has stopped on this node.
func (s *supervisor) failureCode(err error) status.Code {
	_, outdated := errors.AsType[*core.OutdatedProgramError](err)
	_, system := errors.AsType[syscall.Errno](err)
	switch {
	case outdated:
		return status.CodeSchemaMismatch
	case system, errors.Is(err, logstore.ErrCorrupt):
		return status.CodeStoreFailed
	case sentinel.IsExactly(err, ErrClosed):
		return status.CodeClosed
	case s.failed.Load():
		return status.CodeStateMachineFailed
	default:
		return status.CodeGroupFailed
	}
}

// quorumReason extends the engine's reason with the names of the missing voters, except for rejected voters. Known
// causes that separate this node from the voters come first. They replace the advice to recover the group, which would
// be wrong while the voters are running.
func (g *Group) quorumReason(s *State, rejected []bond.PeerRejection) reason.Reason {
	var causes reason.List
	if g.store.awaitsIDChange(s) {
		causes.Add(status.CodeIDChanged, idChangedReason)
	}
	if len(s.Missing) > 0 && s.Role != core.RoleUnjoined {
		causes = append(causes, g.svc.separationCauses(s.Missing)...)
	}
	next := g.quorumNextStep(s, rejected)
	if len(causes) > 0 {
		next = reason.Reason{Code: causes[0].Code}
	}
	var b strings.Builder
	b.WriteString(strings.Join(append(causes.Texts(), s.Reason), "; "))
	listed := 0
	for i, m := range s.Missing {
		if !m.Dead && slices.ContainsFunc(rejected, func(r bond.PeerRejection) bool { return r.Peer == m.Peer }) {
			continue
		}
		if listed == maxListed {
			fmt.Fprintf(&b, "; and %d more", len(s.Missing)-i)
			break
		}
		b.WriteString([]string{"; missing: ", "; "}[min(listed, 1)])
		listed++
		if g.svc.inOtherGroupsOnly(g.cfg.ID, m.Peer) && !g.store.awaitsIDChange(s) {
			fmt.Fprintf(&b, "%s, which is running but is only in other groups", g.svc.node.Names.Describe(m.Peer))
			next = reason.New(status.CodeVersionMismatch,
				"a later version of the program may have replaced this group: start the same version on all nodes")
			continue
		}
		fmt.Fprintf(&b, "%s, %s", g.svc.node.Names.Describe(m.Peer), m.Reason)
		if m.LastContact > 0 {
			fmt.Fprintf(&b, ", last seen %s ago", humanize.Duration(g.svc.now()-m.LastContact))
		}
	}
	if next.Text != "" {
		b.WriteString("; " + next.Text)
	}
	return reason.New(cmp.Or(next.Code, s.Code), b.String())
}

// quorumNextStep explains how the group will regain its quorum. It does not advise a recovery while voters are running
// and are rejected because of a ticket or a secret. The code is empty unless such a rejection is the cause.
func (g *Group) quorumNextStep(s *State, rejected []bond.PeerRejection) reason.Reason {
	if s.Code != status.CodeQuorumLost {
		return reason.Reason{Text: s.NextStep}
	}
	if s.TicketRejection != "" {
		return reason.Reason{Code: status.CodeNotAllowed} // The note about this node's ticket has the remedy.
	}
	for _, r := range rejected {
		if !slices.ContainsFunc(s.Missing, func(m core.Missing) bool { return m.Peer == r.Peer }) {
			continue
		}
		switch r.Code {
		case link.CodeGroupNotAllowed:
			return reason.New(status.CodeNotAllowed, "the group continues when enough voters have a valid ticket")
		case link.CodeGroupInvalidProof:
			return reason.New(status.CodeGroupSecretMismatch, remedy(r.Code))
		}
	}
	return reason.Reason{Text: s.NextStep + " or run " + g.cfg.Engine.Target.Command("recover NETWORK GROUP")}
}

// inOtherGroupsOnly reports whether a peer is connected and is in some groups, but not in the given group.
func (s *Service) inOtherGroupsOnly(group id.ID, peer id.PeerID) bool {
	p, known := s.node.Disc.Catalog().Get(peer)
	onlyOthers := known && !p.HasGroup(group) && len(p.Groups()) > 0
	return onlyOthers && s.node.Host.Connected(peer)
}

// Note returns the notes of the group in state s as one message. It is usually empty.
func (g *Group) Note(s *State) string { return g.notes(s).String() }

// notes returns the operations in progress and the problems that do not keep the group offline.
func (g *Group) notes(s *State) reason.List {
	if s.Err != nil {
		return nil
	}
	var notes reason.List
	older := g.olderHistoryNote(s)
	notes.Add(status.CodeOlderHistory, older)
	notes.Add(status.CodeWritesDropped, cmp.Or(g.copies.dropNote(s), g.copies.keptCopyNote(s)))
	notes.Add(status.CodeMemberLagging, s.lagNote(g.store.syncLatency()))
	notes.Add(status.CodeCatchingUp, g.firstSyncNote())
	notes.Add(status.CodeVotePending, s.voteNote(g.svc.now()))
	for _, n := range s.Notes {
		if older != "" && n.Code == status.CodeHistoryConflict { // the advice for separate installations does not apply
			n.Text = "history conflict: this history does not merge with " + strings.Join(s.ConflictNames(), ", ")
		} else if n.Code == status.CodeHistoryConflict {
			n.Text += g.conflictRemedies(s)
		}
		notes = append(notes, n)
	}
	if s.Stuck != nil && s.Online {
		notes.Add(status.CodeTransferStalled, "this member lags and cannot fetch the state of the group: "+s.Stuck.String())
	}
	if n := s.DamagedParts; n > 0 {
		notes.Addf(status.CodeTransferStalled, "this member has lost %s of the state to damaged or missing files, and needs another member with an intact copy",
			humanize.Count(n, "part"))
	}
	notes = append(notes, s.damageNote(g.cfg.Engine.Snapshots, g.cfg.Engine.Target)...)
	notes.Add(status.CodeRestoreDiscarded, s.discardedBackupNote(g.cfg.Engine.Backup))
	notes.Add(status.CodeUnjoinedGroups, g.store.orphanNote())
	if s.Mismatch != "" {
		notes.Add(status.CodeStateDiverged, "this member's state may have diverged from the group: "+s.Mismatch)
	} else {
		notes.Add(status.CodeMemberDiverged, s.LastFaults)
	}
	if s.Online {
		notes.Add(status.CodeCatchingUp, g.snapshots.DescribeLoad())
		notes.Add(status.CodeStateMachineSlow, g.DescribeSlowCalls(s))
		notes.Add(status.CodeOverloaded, g.OverloadNote())
	}
	if s.TicketRejection != "" && s.Online {
		notes.Add(status.CodeNotAllowed, s.ownTicketNote())
	}
	if u := s.SnapshotFailure; u != nil {
		notes.Addf(status.CodeSnapshotFailed, "this member cannot write a snapshot (failing for %s): %v",
			humanize.Duration(g.svc.now()-u.Since), u.Err)
	}
	ahead, _ := reportedOffset(g, s)
	if r := timeNote(ahead); !r.IsZero() {
		notes = append(notes, r)
	}
	placed := placement{s, &g.cfg}
	notes.Add(status.CodeZoneHoldsQuorum, placed.zoneNote())
	notes.Add(status.CodeZoneMissing, placed.missingZoneNote())
	notes.Add(status.CodeNoPreferredLeader, placed.preferredLeaderNote(g.svc.node))
	notes.Add(status.CodeNameReused, g.clashWarning.Load().textAt(g.svc.now()))
	notes.Add(status.CodeMembersOutdated, g.Types.note(s))
	if parts, diff := g.requested.diff(s); parts != core.PartExpect { // A roll-out of another number is no mistake.
		notes.Add(status.CodeSettingsDiffer, diff)
	}
	notes.Add(status.CodeElectionTimeoutShort, describeExtendedTimeout(g.cfg.Engine.ElectionTimeout, s.ExtendedTimeout))
	if r := g.svc.discoveryNote(); !r.IsZero() && !s.BootstrapBlocked {
		notes = append(notes, r)
	}
	return notes
}

// discoveryNote reports that another node uses this node's key, or that the network secret keeps peers away.
func (s *Service) discoveryNote() reason.Reason {
	r := reason.New(status.CodeSecretMismatch, s.secretMismatchNote())
	if !r.IsZero() && s.node.Agent.HasDuplicate() {
		r.Code = status.CodeDuplicateKey
	}
	return r
}

var preferenceNames = map[core.Preference]string{core.Normal: "Normal", core.Reluctant: "Reluctant", core.Observer: "Observer"}

// ownTicketNote explains that the group's validators reject this node's ticket.
func (s *State) ownTicketNote() string {
	return "this node has no bonds, because the group's validators reject its ticket: " + s.TicketRejection + "; " + remedy(link.CodeGroupNotAllowed)
}

// peersInOtherGroups returns the number of peers that are only in other groups. It returns zero if any peer is in the
// given group.
func (s *Service) peersInOtherGroups(group id.ID) int {
	n := 0
	for p := range s.node.Disc.Catalog().Peers() {
		switch {
		case p.HasGroup(group):
			return 0
		case len(p.Groups()) > 0:
			n++
		}
	}
	return n
}

// discoveryCache caches discovery's reports about peers that should be connected but are not. Every unjoined group
// reads them on each tick.
type discoveryCache struct {
	mu         sync.Mutex
	at         time.Duration
	mismatches []agent.Mismatch
	unanswered []discovery.ContactStatus
	seedsAt    time.Duration
	seeds      agent.Seeds

	seedsAreSettled bool // seeds was read after the first round of discovery
}

func (s *Service) missingPeers() (mismatches []agent.Mismatch, unanswered []discovery.ContactStatus) {
	a, now := &s.discoveryCache, s.now()
	a.mu.Lock()
	defer a.mu.Unlock()
	if now-a.at >= Tick/2 {
		a.at, a.mismatches, a.unanswered = now, s.node.Agent.Mismatches(), s.node.Disc.Unanswered()
	}
	return a.mismatches, a.unanswered
}

func (s *Service) seeds() agent.Seeds {
	a, now := &s.discoveryCache, s.now()
	a.mu.Lock()
	defer a.mu.Unlock()
	// During the first round, a name counts as one host. No bootstrap may rely on such a result once that round is over.
	if now-a.seedsAt >= Tick/2 || !a.seedsAreSettled {
		a.seedsAreSettled = s.node.Agent.FirstRoundPending() == ""
		a.seedsAt, a.seeds = now, s.node.Agent.Seeds()
	}
	return a.seeds
}

// separationCauses returns the known causes that separate this node from running voters.
func (s *Service) separationCauses(missing []core.Missing) (out reason.List) {
	isMissing := func(p id.PeerID) bool {
		return slices.ContainsFunc(missing, func(m core.Missing) bool { return m.Peer == p })
	}
	mismatches, unanswered := s.missingPeers()
	otherSecret := slices.ContainsFunc(mismatches, func(x agent.Mismatch) bool { return x.Release == "" && isMissing(x.Peer) })
	lacksSecret := slices.ContainsFunc(missing, func(m core.Missing) bool { return s.node.Agent.NotDialed(m.Peer) != nil })
	if s.node.Agent.HasDuplicate() || otherSecret || lacksSecret {
		r := s.discoveryNote()
		out.Add(r.Code, r.Text)
	}
	for _, c := range unanswered {
		refused := c.Refusal() != "" && link.CodeOf(c.Err) != link.CodeBadProof // discoveryNote covers bad proofs
		if refused && isMissing(c.Addr.ID) && len(out) < maxListed {
			out.Add(c.ProblemCode(), c.Problem())
		}
	}
	return out
}

// forEachUnbonded calls do for each peer that lists the group and has no bond to this node. The rejection is nil if
// none is known.
func (l *loop) forEachUnbonded(do func(discovery.PeerInfo, *bond.PeerRejection)) {
	var rejections map[id.PeerID]*bond.PeerRejection
	for p := range l.svc.node.Disc.Catalog().InGroup(l.cfg.ID) {
		if l.bonds[p.ID()] != nil {
			continue
		}
		if rejections == nil {
			rejections = make(map[id.PeerID]*bond.PeerRejection)
			for _, r := range l.Rejections() {
				rejections[r.Peer] = &r
			}
		}
		do(p, rejections[p.ID()])
	}
}

// remedy returns the advice for a rejection code.
func remedy(code link.Code) string {
	switch code {
	case link.CodeGroupNotAllowed:
		return "this node needs a valid ticket"
	case link.CodeGroupSchemaMismatch:
		return "all members need the same type of commands"
	case link.CodeGroupInvalidProof:
		return "members need a secret in common: to change it, first restart all nodes with both the old and the new secret"
	default:
		return "all members need the same version of the program"
	}
}
