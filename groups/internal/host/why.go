package host

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/groups/internal/bond"
	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/agent"
	"github.com/mosaik-go/mosaik/internal/humanize"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/names"
)

// whyMost bounds the refusals that are told in one line.
const whyMost = 3

// Why explains why the group is not online in a state, empty if it is. To what the engine says it adds what that
// cannot know, since it sees only bonds that are up: which peers are refused, and that there are others that may be in
// another group by mistake.
func (g *Group) Why(s *State) string {
	if s.Online || s.Ended != nil || s.Fenced || s.BootstrapBlocked {
		return s.Reason // nothing else matters, or it names all that is refused
	}
	refused := g.Refusals()
	var b strings.Builder
	awaits := g.awaitsProgram(s)
	if awaits {
		b.WriteString(g.whyAwaiting(s))
	} else {
		b.WriteString(g.reason(s, refused))
	}
	if s.NoSeed != "" && s.Role == core.RoleUnjoined {
		b.WriteString("; this member cannot read the state that the group is to begin with: " + strings.TrimPrefix(s.NoSeed, "groups: "))
	}
	if s.Stuck != nil {
		b.WriteString("; " + s.Stuck.Text(s.Reason))
	}
	if s.Refused != "" {
		b.WriteString("; " + s.unwelcome())
	}
	if text := g.Slow(s); text != "" {
		b.WriteString("; " + text)
	}
	if s.DiskStalled != 0 {
		fmt.Fprintf(&b, "; the disk has confirmed no write for %s", humanize.Span(g.svc.now()-s.DiskStalled))
	}
	for i, r := range refused {
		if i == whyMost {
			fmt.Fprintf(&b, "; and no bond to %d more", len(refused)-i)
			break
		}
		fmt.Fprintf(&b, "; no bond to %s: %s", g.Names().Describe(r.Peer), r)
	}
	if s.Role == core.RoleUnjoined && !awaits && len(s.Bonds) == 0 && len(refused) == 0 {
		if n := g.elsewhere(); n > 0 {
			fmt.Fprintf(&b, "; no peer is in this group, and %s in others: "+
				"members need the same key, machine signature and validators", humanize.Count(n, "peer"))
		}
	}
	return b.String()
}

// reason is what the engine says of that, with the voters without which there is no majority by name, but for those
// that are refused. Before it comes what is known to keep this node from them: then they are not lost, and a recovery
// would be wrong.
func (g *Group) reason(s *State, refused []bond.PeerRefusal) string {
	var b strings.Builder
	outlook := outlook(s, refused)
	if g.awaitsMove(s) {
		b.WriteString(whyMoving + "; ")
		outlook = ""
	}
	if len(s.Missing) > 0 && s.Role != core.RoleUnjoined {
		for _, cause := range g.svc.apart(s.Missing) {
			b.WriteString(cause + "; ")
			outlook = ""
		}
	}
	b.WriteString(s.Reason)
	told := 0
	for i, m := range s.Missing {
		if !m.Dead && slices.ContainsFunc(refused, func(r bond.PeerRefusal) bool { return r.Peer == m.Peer }) {
			continue
		}
		if told == whyMost {
			fmt.Fprintf(&b, "; and %d more", len(s.Missing)-i)
			break
		}
		b.WriteString([]string{"; missing: ", "; "}[min(told, 1)])
		told++
		if g.deserted(m.Peer) && !g.awaitsMove(s) {
			fmt.Fprintf(&b, "%s, which runs, and is in other groups", g.svc.node.Names.Describe(m.Peer))
			outlook = "a later version of the program may have replaced this group: start the same version on all nodes"
			continue
		}
		fmt.Fprintf(&b, "%s, %s", g.svc.node.Names.Describe(m.Peer), m.Why)
		if m.Seen > 0 {
			fmt.Fprintf(&b, ", last seen %s ago", humanize.Span(g.svc.now()-m.Seen))
		}
	}
	if outlook != "" {
		b.WriteString("; " + outlook)
	}
	return b.String()
}

// outlook returns that of the engine. It advises no recovery while voters run and are refused for their tickets or secrets.
func outlook(s *State, refused []bond.PeerRefusal) string {
	if !strings.HasSuffix(s.Outlook, core.IfLost) {
		return s.Outlook
	}
	if s.Refused != "" {
		return "" // unwelcome says what to do
	}
	for _, r := range refused {
		if !slices.ContainsFunc(s.Missing, func(m core.Missing) bool { return m.Peer == r.Peer }) {
			continue
		}
		switch r.Code {
		case link.CodeGroupNotAllowed:
			return "the group continues when enough voters have a ticket that passes"
		case link.CodeGroupInvalidProof:
			return remedy(r.Code)
		}
	}
	return s.Outlook
}

// deserted reports whether a peer is connected and in groups, but not in this one.
func (g *Group) deserted(peer id.PeerID) bool {
	p, known := g.svc.node.Disc.Catalog().Get(peer)
	return known && len(p.Groups()) > 0 && !p.HasGroup(g.cfg.ID) && g.svc.node.Host.Connected(peer)
}

// Note says what else is in progress or wrong, empty most of the time.
func (g *Group) Note(s *State) string {
	if s.Ended != nil {
		return ""
	}
	var notes []string
	if s.Note != "" {
		notes = append(notes, s.Note)
	}
	if s.Stuck != nil && s.Online {
		notes = append(notes, "this member lags, and cannot get the state of the group: it "+s.Stuck.String())
	}
	if text := g.orphans(); text != "" {
		notes = append(notes, text)
	}
	if s.Differs != "" {
		notes = append(notes, "this member's state may not be that of the group: "+s.Differs)
	}
	if text := g.Slow(s); text != "" && s.Online {
		notes = append(notes, text)
	}
	if s.Refused != "" && s.Online {
		notes = append(notes, s.unwelcome())
	}
	if u := s.Unwritten; u != nil {
		notes = append(notes, fmt.Sprintf("this member cannot write out its state for those who need it, for %s: %v",
			humanize.Span(g.svc.now()-u.Since), u.Err))
	}
	parts, unmet := g.unmet(s)
	if parts == core.PartExpect { // counts only while a group begins
		unmet = ""
	}
	for _, text := range []string{g.namesakeWarning(), g.upgrading(s), unmet, g.impatient(s.ExtendedTimeout)} {
		if text != "" {
			notes = append(notes, text)
		}
	}
	if text := g.svc.strangers(); text != "" && !s.BootstrapBlocked {
		notes = append(notes, text)
	}
	return strings.Join(notes, "; ")
}

var preferences = map[core.Preference]string{core.Normal: "Normal", core.Reluctant: "Reluctant", core.Observer: "Observer"}

// unwelcome says that the group's validators refuse this node itself.
func (s *State) unwelcome() string {
	return "no member bonds with this node, whose own ticket the group's validators refuse: " + s.Refused + "; " + remedy(link.CodeGroupNotAllowed)
}

// elsewhere returns how many peers are in groups and not in this one, zero if some are in this one.
func (g *Group) elsewhere() int {
	n := 0
	for p := range g.svc.node.Disc.Catalog().Peers() {
		switch {
		case p.HasGroup(g.cfg.ID):
			return 0
		case len(p.Groups()) > 0:
			n++
		}
	}
	return n
}

// absent is what discovery last said of peers that this node should know and does not. All groups that look for members
// ask for it with each tick.
type absent struct {
	mu         sync.Mutex
	at         time.Duration
	strangers  []agent.SecretMismatch
	unanswered []discovery.ContactStatus
}

func (s *Service) absentees() (strangers []agent.SecretMismatch, unanswered []discovery.ContactStatus) {
	a, now := &s.absent, s.now()
	a.mu.Lock()
	defer a.mu.Unlock()
	if now-a.at >= Tick/2 {
		a.at, a.strangers, a.unanswered = now, s.node.Agent.SecretMismatches(), s.node.Disc.Unanswered()
	}
	return a.strangers, a.unanswered
}

// apart says in words what is known to keep this node from voters that run, one sentence each.
func (s *Service) apart(missing []core.Missing) (out []string) {
	lacks := func(p id.PeerID) bool {
		return slices.ContainsFunc(missing, func(m core.Missing) bool { return m.Peer == p })
	}
	strangers, unanswered := s.absentees()
	if s.node.Agent.HasDuplicate() || slices.ContainsFunc(strangers, func(x agent.SecretMismatch) bool { return lacks(x.Peer) }) {
		out = append(out, s.strangers())
	}
	for _, c := range unanswered {
		if c.Refusal() != "" && link.CodeOf(c.Err) != link.CodeBadProof && lacks(c.Addr.ID) && len(out) < whyMost { // strangers has those
			out = append(out, c.Problem())
		}
	}
	return out
}

// visitFor is for how long a node that is refused keeps others from founding groups if it does not come back. Nodes that are
// to stay try again sooner, and a command such as "mosaik status" does not.
const visitFor = 10 * time.Second

// visited reports whether a refused peer was here for a moment only.
func visited(x *agent.SecretMismatch) bool {
	return time.Since(x.Last) > visitFor && x.Last.Sub(x.Since) < visitFor
}

// obstacles returns what speaks against founding the group now, in the words that Status shows.
func (l *loop) obstacles() []core.Obstacle {
	// Discovery is asked first: once it reports that it is done, the catalog lists the members that it has found.
	pending := l.svc.node.Agent.FirstRoundPending()
	list := l.knownObstacles()
	if pending != "" {
		list = append(list, core.Obstacle{Text: "discovery is waiting for " + pending, Discovery: true})
	}
	return list
}

// knownObstacles returns the obstacles that concern this node itself or a particular peer.
func (l *loop) knownObstacles() []core.Obstacle {
	var refused, silent []core.Obstacle
	add := func(isRefused, isListed bool, format string, args ...any) {
		o := core.Obstacle{Text: fmt.Sprintf(format, args...), Rejected: isRefused, Listed: isListed}
		if isRefused {
			refused = append(refused, o)
		} else {
			silent = append(silent, o)
		}
	}
	if own := l.State().Refused; own != "" {
		text := fmt.Sprintf("the group's validators refuse this node's own ticket: %s; %s", own, remedy(link.CodeGroupNotAllowed))
		refused = append(refused, core.Obstacle{Text: text, Rejected: true, Listed: true, Ticket: true})
	} else if l.svc.mesh.Judging(l.cfg.ID) {
		add(true, true, "the group's validators are checking this node's own ticket")
	}
	if text := l.namesakeObstacle(); text != "" {
		add(true, true, "%s", text)
	}
	disc := l.svc.node.Disc
	strangers, unanswered := l.svc.absentees()
	address := make(map[id.PeerID]string) // as this node was told
	for _, c := range unanswered {
		address[c.Addr.ID] = c.Address
	}
	refusedPeers := make(map[id.PeerID]bool)
	for _, x := range strangers {
		refusedPeers[x.Peer] = true
		if visited(&x) {
			continue
		}
		peer := disc.Describe(x.Peer)
		if at := address[x.Peer]; at != "" {
			peer = names.Label(at, x.Peer.Short())
		}
		add(true, false, "peer %s of this network is refused: another network secret; all nodes need the same, or none", peer)
	}
	for _, c := range unanswered {
		peer := c.Address
		if peer == "" {
			peer = disc.Describe(c.Addr.ID)
		}
		c.Address = peer
		switch {
		case refusedPeers[c.Addr.ID]:
		case c.Refusal() != "":
			add(true, false, "%s", c.Problem())
		case l.svc.node.Agent.IsDNSError(c.Err):
			add(false, false, "%s", c.Problem())
		default:
			add(false, false, "bootstrap peer %s has not answered; start it, or take it out of the list", peer)
		}
	}
	l.unbonded(func(p discovery.PeerInfo, r *bond.PeerRefusal) {
		denied := r != nil && r.Code == link.CodeGroupNotAllowed && !r.Remote
		switch {
		case denied && !l.cfg.ValidatorsMayDiffer:
			// All members have the same validators: it is in no group with others, and founds none either.
		case !l.cfg.Engine.Durable && l.svc.node.Agent.ExitedLocally(p.Addr()):
			// What a member in memory had is gone with its process.
		case denied:
			add(true, true, "no bond to %s: %s; it may run the group with the previous validators, and needs a ticket that passes the new ones",
				disc.Describe(p.ID()), r)
		case r != nil && r.Lasting():
			add(true, true, "no bond to %s: %s; %s", disc.Describe(p.ID()), r, remedy(r.Code))
			refused[len(refused)-1].Ticket = r.Code == link.CodeGroupNotAllowed
		default:
			add(false, true, "member %s cannot be reached; if it does not come back it is forgotten at %s",
				disc.Describe(p.ID()), humanize.Moment(disc.ExpiresAt(p)))
		}
	})
	all := append(refused, silent...)
	if len(all) <= whyMost+1 {
		return all
	}
	shown, more := all[:whyMost:whyMost], all[whyMost:]
	return append(shown, core.Obstacle{
		Text: fmt.Sprintf("and %d more peers", len(more)), Rejected: more[0].Rejected,
		Listed: !slices.ContainsFunc(more, func(o core.Obstacle) bool { return !o.Listed }),
	})
}

// unbonded calls do with each peer that says to be in the group and has no bond with this node, and why, if that is
// known.
func (l *loop) unbonded(do func(discovery.PeerInfo, *bond.PeerRefusal)) {
	var refusals map[id.PeerID]*bond.PeerRefusal
	for p := range l.svc.node.Disc.Catalog().InGroup(l.cfg.ID) {
		if l.bonds[p.ID()] != nil {
			continue
		}
		if refusals == nil {
			refusals = make(map[id.PeerID]*bond.PeerRefusal)
			for _, r := range l.Refusals() {
				refusals[r.Peer] = &r
			}
		}
		do(p, refusals[p.ID()])
	}
}

// remedy says what ends a refusal.
func remedy(code link.Code) string {
	switch code {
	case link.CodeGroupNotAllowed:
		return "this node needs a ticket that passes"
	case link.CodeGroupSchemaMismatch:
		return "all members need the same type of commands"
	case link.CodeGroupInvalidProof:
		return "members need a secret in common: to change it, first restart all nodes with both the old and the new one"
	default:
		return "all members need the same version of the program"
	}
}

// A store has groups by ids. So that people need not know those, it keeps a note about each group that the node has
// joined:
//
//	1, whether the group has been online on this node under its present id, that id, name
//
// The first byte is the version. Releases up to v0.2 write no notes.

// Note is what a store says of a group besides its log.
type Note struct {
	Name   string
	ID     id.ID // as which nodes know the group; the store may have it under an id that it had before
	Online bool  // it has been online on this node under that id
}

const noteHead = 1 + 1 + id.Size

func (n *Note) encode() []byte {
	b := make([]byte, 2, noteHead+len(n.Name))
	b[0] = 1
	if n.Online {
		b[1] = 1
	}
	return append(append(b, n.ID[:]...), n.Name...)
}

// ReadNote returns what a store says of a group, the zero value if it says nothing that this version can read.
func ReadNote(store logstore.Store, group id.ID) (n Note, err error) {
	book, ok := store.(logstore.Notebook)
	if !ok {
		return n, nil
	}
	b, err := book.LoadNote(group)
	if err != nil || len(b) < noteHead || b[0] != 1 {
		return n, err
	}
	return Note{Name: string(b[noteHead:]), ID: id.ID(b[2:noteHead]), Online: b[1] == 1}, nil
}

// WriteNote has a store say that, if it can.
func WriteNote(store logstore.Store, group id.ID, n Note) error {
	return saveNote(store, group, n.encode())
}

// ForgetNote removes what a store says of a group.
func ForgetNote(store logstore.Store, group id.ID) error { return saveNote(store, group, nil) }

func saveNote(store logstore.Store, group id.ID, note []byte) error {
	if book, ok := store.(logstore.Notebook); ok && store.Durable() {
		return book.SaveNote(group, note)
	}
	return nil
}

// introduce has the store keep the group's name and id, unless it does.
func (g *Group) introduce() {
	was, err := ReadNote(g.cfg.Storage, g.storedAs)
	if err != nil {
		g.log.Warn("cannot read the note about the group in the store", "err", err)
		return
	}
	now := Note{Name: g.cfg.Name, ID: g.cfg.ID, Online: was.Online && was.ID == g.cfg.ID}
	g.moving.Store(g.storedAs != g.cfg.ID && !now.Online)
	if now != was {
		g.keepNote(now)
	}
}

// keepNote writes in the background, as a disk may be slow.
func (g *Group) keepNote(n Note) {
	g.note.Store(&n)
	g.svc.background(func() {
		g.noting.Lock()
		defer g.noting.Unlock()
		if err := WriteNote(g.cfg.Storage, g.storedAs, *g.note.Load()); err != nil {
			g.log.Info("cannot write the note about the group into the store", "err", err)
		}
	})
}

// While nodes are restarted one after the other with another key, or with a release that makes ids in another way, those
// that have it and those that have not are members of one history and cannot see each other. The first wait until they
// are a majority.

// moved notes that the group is online under its present id.
func (l *loop) moved() {
	if l.moving.CompareAndSwap(true, false) {
		l.keepNote(Note{Name: l.cfg.Name, ID: l.cfg.ID, Online: true})
	}
}

// awaitsMove reports whether the group is offline since most nodes know it by the id that it had before.
func (g *Group) awaitsMove(s *State) bool {
	return g.moving.Load() && !s.Online && s.Ended == nil && len(s.Missing) > 0
}

const whyMoving = "this node has the group from before its id changed, by another key or an earlier release: it continues when most voters are " +
	"restarted like this one, so continue with the next; until then the others take commands"
