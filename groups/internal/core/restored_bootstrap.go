package core

import (
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/genesis"
	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// The groups of a service bootstrap independently, and must all start from the same backup. Unjoined members therefore announce
// the backups in their stores. If the backups differ, only a backup that a quorum has may be used. At most one backup has a
// quorum, so the choice does not depend on the ranks of the members or on the order in which they start. A member remembers
// that the backups differ until it restarts, so a holder that disconnects does not settle the choice.

// RepeatRestoreAdvice tells an operator how to start all groups from one backup.
const RepeatRestoreAdvice = "stop all hosts, including old hosts and those that started empty, move their data directories away, " +
	"and restore the same backup on all hosts"

// maxNamedPeers limits the number of peers that the reason for a blocked restore names.
const maxNamedPeers = 5

// Backup describes the backup in a member's store.
type Backup struct {
	wire.Backup
	// Source is a prefix of the ID of the history that was backed up, in hexadecimal. If it is empty, the member discards the
	// backup for any history.
	Source string
}

// ownBackup returns the backup from which this member can bootstrap a history, or nil.
func (j *joiner) ownBackup() *wire.Backup {
	// A removed member waits to be admitted again, and an observer never bootstraps. Their peers must not wait for their backups.
	mayBootstrap := j.historyID.IsZero() && !j.removed && j.cfg.Preference != Observer
	if j.cfg.Backup == nil || !mayBootstrap {
		return nil
	}
	return &j.cfg.Backup.Backup
}

// backupOf returns the backup of this member or of a bonded peer, or nil.
func (j *joiner) backupOf(peerID id.PeerID) *wire.Backup {
	if peerID == j.cfg.Self {
		return j.ownBackup()
	}
	if h := j.peers[peerID].hello; h != nil {
		return h.Backup
	}
	return nil
}

// backupHolders returns the connected members that have a backup, including this member.
func (j *joiner) backupHolders() []id.PeerID {
	holders := j.bondedIf(func(p *peer) bool { return p.introduced() && p.hello.Backup != nil })
	if j.ownBackup() != nil {
		holders = append(holders, j.cfg.Self)
	}
	return holders
}

// compareBackups records whether the backup of a peer differs from the backup of another connected member. b may be nil.
func (j *joiner) compareBackups(b *wire.Backup) {
	if b != nil && slices.ContainsFunc(j.backupHolders(), func(p id.PeerID) bool { return j.backupOf(p).ID != b.ID }) {
		j.disputed = true
	}
}

// backupQuorum returns the number of members that must have a backup for it to win against a different backup.
func (j *joiner) backupQuorum() int { return max(2, genesis.Quorum(j.r.bootstrapper.expected())) }

// awaitsBackup reports whether the group may start only from a backup.
func (j *joiner) awaitsBackup(holders []id.PeerID) bool {
	// A dispute outlasts the bonds to the holders, or the group would start empty. It is settled once this member has been in a history.
	return len(holders) > 0 || (j.disputed && j.lastHistory.IsZero())
}

// chooseBackup returns the backup from which the group must start, or nil if the holders do not agree on one. If only one member
// is expected, quorums do not overlap, so all holders must agree.
func (j *joiner) chooseBackup(holders []id.PeerID) *wire.Backup {
	need := len(holders)
	if expect := j.r.bootstrapper.expected(); expect > 1 {
		need = min(need, genesis.Quorum(max(expect, need)))
	}
	if j.disputed {
		need = max(need, j.backupQuorum())
	}
	copies := make(map[wire.HistoryID]int)
	for _, peerID := range holders {
		b := j.backupOf(peerID)
		copies[b.ID]++
		if copies[b.ID] == need {
			return b
		}
	}
	return nil
}

// mayPropose reports whether the backups of the connected members allow this member or a bonded peer to propose a history.
func (j *joiner) mayPropose(proposer id.PeerID) bool {
	holders := j.backupHolders()
	if !j.awaitsBackup(holders) {
		return true
	}
	own, chosen := j.backupOf(proposer), j.chooseBackup(holders)
	// The new history starts from the backup in the store of its proposer, so only a holder of the chosen backup may propose.
	return own != nil && chosen != nil && own.ID == chosen.ID
}

// lacksBackup reports whether the history of a peer started empty or from another backup that no quorum had, and is not known to
// continue the history that was backed up. Joining it would discard the restored data.
func (j *joiner) lacksBackup(h *wire.Hello) bool {
	if j.ownBackup() == nil || !j.lastHistory.IsZero() {
		return false // a member that has been in a history has already used or given up its backup
	}
	if seed := wire.SeedOf(h.Parents); !seed.IsZero() && (seed == j.cfg.Backup.ID || j.quorumHad(seed)) {
		return false // the history started from this backup, or from one that wins against it
	}
	isSource := func(g wire.HistoryID) bool { return strings.HasPrefix(hex.EncodeToString(g[:]), j.cfg.Backup.Source) }
	// The history that was backed up continues under its own ID, in a history that has absorbed it, or in a fork.
	continuesSource := isSource(h.HistoryID) || slices.ContainsFunc(h.Gone, func(g wire.Gone) bool { return isSource(g.From) }) ||
		slices.ContainsFunc(h.Parents, func(p wire.Parent) bool { return isSource(p.HistoryID) })
	return !continuesSource
}

// quorumHad reports whether a quorum of connected peers has started with a backup in their stores.
func (j *joiner) quorumHad(backup wire.HistoryID) bool {
	return len(j.bondedIf(func(p *peer) bool {
		if !p.introduced() {
			return false
		}
		// A peer announces its backup only while it is unjoined. After that, HadBackup refers to the seed of its history.
		h := p.hello
		has := h.Backup != nil && h.Backup.ID == backup
		had := h.Condition&wire.HadBackup != 0 && wire.SeedOf(h.Parents) == backup
		return has || had
	})) >= j.backupQuorum()
}

// whyRestoreBlocked explains why an operator must act before the group can start from a backup, or returns an empty string.
func (j *joiner) whyRestoreBlocked() string {
	holders := j.backupHolders()
	if !j.awaitsBackup(holders) {
		return ""
	}
	old := j.bondedIf(func(p *peer) bool {
		h := p.hello
		// A peer may still announce a history that has ended, but such a history does not block the restore.
		inLiveHistory := p.introduced() && !p.unjoined() && !j.hasEnded(h.HistoryID)
		return inLiveHistory && h.Condition&wire.Stranded == 0 // a stranded member follows the restore without an operator
	})
	lacking := len(old) > 0 && !slices.ContainsFunc(old, func(p id.PeerID) bool { return !j.lacksBackup(j.peers[p].hello) })
	switch {
	case lacking && !wire.SeedOf(j.peers[old[0]].hello.Parents).IsZero():
		return "restore blocked: " + j.describeBackup(j.cfg.Self) + ", but the group has started from another backup on " +
			listPeers(old, j.cfg.PeerName) + "; " + RepeatRestoreAdvice + "; to keep the group's data instead, start " +
			j.cfg.PeerName(j.cfg.Self) + " with an empty data directory"
	case lacking:
		return "restore blocked: the group was bootstrapped without the backup on " + listPeers(old, j.cfg.PeerName) +
			"; to start from the backup, stop all of those nodes, remove the group from their stores with " +
			j.cfg.Target.Command("store delete DIR GROUP --yes") + " or with their own directories, and start them again; to keep their data instead, do that on the restored hosts"
	case len(old) > 0 && j.reportedQuorumLoss() != nil && j.hasUnjoinedQuorum():
		// The old history cannot admit the restored members, and keeps them from bootstrapping although they are enough.
		return "restore blocked: the old group still runs without a quorum on " + listPeers(old, j.cfg.PeerName) +
			"; to start from the backup, stop each old host and move its data directory away; " +
			"to keep the old group's data instead, stop the new hosts, recover an old host, and start the new hosts empty"
	case len(old) == 0 && j.overdue && j.chooseBackup(holders) == nil:
		// Until the bootstrap is overdue, more holders may connect and give one backup a quorum. If a peer is in a live history, this
		// member waits to join it, so the choice of a backup is not the cause.
		backups := "a host with another backup was connected earlier"
		if slices.ContainsFunc(holders, func(p id.PeerID) bool { return j.backupOf(p).ID != j.backupOf(holders[0]).ID }) {
			backups = listPeers(holders, j.describeBackup)
		}
		return "restore blocked: the hosts have different backups: " + backups + "; " + RepeatRestoreAdvice
	}
	return ""
}

// hasUnjoinedQuorum reports whether enough unjoined members are connected to bootstrap a history. With fewer of them, a history
// without a quorum may be the restored one, whose members must keep their data.
func (j *joiner) hasUnjoinedQuorum() bool {
	return j.unjoinedVoters() >= genesis.Quorum(j.r.bootstrapper.expected())
}

// unjoinedVoters returns the number of connected members that could vote in a bootstrap, including this member.
func (j *joiner) unjoinedVoters() int {
	voters := len(j.bondedIf(func(p *peer) bool {
		return p.unjoined() && p.hello.Preference != member.Observer
	}))
	if j.cfg.Preference != Observer {
		voters++
	}
	return voters
}

func (j *joiner) describeBackup(holder id.PeerID) string {
	return j.cfg.PeerName(holder) + " has the backup of " + j.backupOf(holder).Taken.UTC().Format(time.RFC3339)
}

// listPeers joins the descriptions of up to maxNamedPeers peers.
func listPeers(peers []id.PeerID, describe func(id.PeerID) string) string {
	var texts []string
	for _, peerID := range peers[:min(len(peers), maxNamedPeers)] {
		texts = append(texts, describe(peerID))
	}
	if more := len(peers) - len(texts); more > 0 {
		texts = append(texts, fmt.Sprintf("and %d more", more))
	}
	return strings.Join(texts, ", ")
}
