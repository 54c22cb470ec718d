package monitor

import "strings"

// Nodes say in text why something does not work. What an operator can do about it is decided here, by phrases that those
// texts have: a test sees to it that each of them is in the code that writes the text.

// advice is what to do when a node says something.
type advice struct {
	phrase string
	todo   string // {network} stands for the network's name, as commands take it
}

const (
	waitTodo    = "Wait: this ends by itself."
	secretTodo  = "Start all nodes with the same network secret, or all without one: see MOSAIK_SECRET."
	doctorTodo  = "Run “mosaik doctor {network}” on both machines: it finds what is in the way. Firewalls must let TCP and UDP through to the ports of the nodes."
	ticketTodo  = "Give the node a ticket that is accepted. “mosaik ticket inspect” says why one is refused."
	programTodo = "Start the same version of the program on all nodes."
	diskTodo    = "Look at the disk of this machine: free space, the kernel's log, the load. If it does not recover, replace the machine."
	storeTodo   = "Make room on the disk, or replace it, and restart the program. If the store is damaged, move its directory away and start with an empty one: the other members send the state."
)

// reasons are for groups and members that take no commands. The first phrase that fits counts.
var reasons = []advice{
	{"history conflict", conflictTodo},
	{"an election is in progress", "Wait: an election takes one to three seconds. If it does not end, the voters cannot reach each other: run “mosaik doctor {network}” on their machines."},
	{"waiting for a majority to confirm the new term", waitTodo},
	{"another network secret", secretTodo},
	{"the group's validators refuse this node", ticketTodo},
	{"need the same type of commands", programTodo},
	{"is not reachable from this node", doctorTodo},
	{"contradicts the leader's", "Keep a copy of the store of this member. Then delete its log with “mosaik group delete”, and start the node again."},
	{"the group continues when enough voters", "Start the missing voters again, with their keys and data. If they are lost for good, stop the member with the most commands and run “mosaik group recover DIR” there: it says what can be lost."},
	{"recovery in progress", waitTodo},
	{"those cannot come back", "Start the other members: the group continues when all of them are here."},
	{"the group soon continues without them", waitTodo},
	{"waiting for the disk of this member", diskTodo},
	{"confirm no writes", diskTodo},
	{"when the disk of this member works again", diskTodo},
	{"expected members to see each other", "Start the other members: the group begins when more than half of the expected ones see each other."},
	{"since there may be one already", "Start the nodes that the reason names, or correct their settings. If they are gone for good, start one node with groups.FoundAlone()."},
	{"until then the nodes with the earlier program take commands", "Restart the next node with the new program."},
	{"from before its id changed", "Restart the next node like this one."},
	{"cannot join: the group has", "Start the missing voters of the group again."},
	{"cannot join", programTodo},
	{"the state machine's Restore has been", "Look at the load of this machine, and at what Restore does."},
	{"the state machine has been applying", "Look at what the program does in Apply: it must not wait for anything. If it hangs, restart the program."},
	{"has got no further", "Correct what the reason names: the state cannot be fetched from the other members."},
	{"the state machine panicked", "Correct Apply for the command that the log of this node names, and start all nodes with that."},
	{"the store is corrupt", storeTodo},
	{"no space left", storeTodo},
	{"input/output error", storeTodo},
	{"joining: waiting for the leader", waitTodo},
	{"catching up with the leader's log", waitTodo},
	{"is founded after", waitTodo},
	{"a vote on founding the group is under way", waitTodo},
	{"the group begins in a moment", waitTodo},
	{"that are here to found the group", waitTodo},
	{"waiting for a member that is not an observer", "Start a member that may vote: observers do not found groups."},
}

// remark is what to make of a note, which a node has of itself or of its part in a group.
type remark struct {
	phrase string
	kind   string
	level  Level
	text   string // {who} stands for the nodes that say it, {group} for the group
	todo   string
}

// nodeRemarks are for notes of nodes.
var nodeRemarks = []remark{
	{"ticket validator", "validator", Warn, "a ticket validator of {who} needs attention", "Correct the option or the file that the reason names, as docs/tickets.md describes."},
	{"the clock of peer", "clock", Warn, "the clocks of nodes differ", "Set the clocks of both machines with NTP, for instance with chrony."},
	{"another node runs with this node's key", "duplicate", Error, "two nodes run with the key of {who}", "Stop the one that was started from a copy of the other's directory, and give it a directory of its own."},
	{"refused: another network secret", "secret", Warn, "{who} refuses nodes that have another network secret", secretTodo},
	{"has another network secret", "secret", Warn, "{who} and another node have different network secrets", secretTodo},
	{"is in another network", "contact", Warn, "{who} has the address of a node of another network", "Correct the address in the list of peers: each network of a machine has a port of its own."},
	{"announces itself on the LAN", "unreachable", Warn, "{who} cannot reach a node on the LAN", "Open the port that the reason names for TCP and UDP in the firewall of that host."},
	{"the DHT lists a node", "unreachable", Warn, "{who} cannot reach a node that the DHT lists", "Start the node at the address that the reason names. Open its port for TCP and UDP in the firewall, or forward it in the NAT router."},
	{"other announced node", "unreachable", Info, "{who} cannot reach further announced nodes", doctorTodo},
	{"no DHT node responds", "dht", Warn, "{who} cannot use the DHT", "Let UDP out to any address, or give the node the address of another one in MOSAIK_PEERS."},
	{"no DHT router resolves", "dht", Warn, "{who} cannot resolve the routers of the DHT", "Check the name server of the host, or give the IP address of a DHT node in MOSAIK_DHT_ROUTERS."},
	{"no node of the DHT accepts", "dht", Warn, "{who} is not announced in the DHT", "Run “mosaik dht {network}” on the host, or give the other nodes its address in MOSAIK_PEERS."},
	{"no node listens at", "contact", Warn, "{who} finds no node at an address that it was given", "Start the node there, or take the address out of the list of peers."},
	{"cannot be looked up", "contact", Warn, "{who} was given the name of a host that does not exist", "Correct the name in the list of peers, or the DNS of the machine."},
	{"another node answers at the address", "contact", Warn, "{who} finds another node at an address that it was given", "Correct the address or the id in the list of peers."},
	{"refuses this node", "contact", Warn, "{who} is refused by a node", "Correct what the reason names."},
	{"does not answer", "contact", Warn, "{who} gets no answer at an address that it was given", "Start the node there, or take the address out of the list of peers. " + doctorTodo},
	{"the addresses of this machine are not known", "address", Warn, "others cannot connect to {who}", "Name an address with mosaik.WithAdvertise, or --advertise."},
	{"others cannot reach this node", "address", Warn, "others cannot connect to {who}", "Open the port of the node in the firewall or router for TCP and UDP, or start a node elsewhere that all can reach: it relays."},
	{"same-host registry not used", "registry", Warn, "{who} does not find nodes on its own machine by itself", "Correct the permissions of the directory that the reason names, or give the node the address of another one."},
	{"no sign of life from", "alone", Warn, "{who} finds no other node", "Start the others. " + doctorTodo},
	{"last comparison failed", "comparison", Info, "{who} could not compare its list of nodes", waitTodo},
}

const conflictTodo = "Give each installation its own network name. If the histories belong together, back up both and run “mosaik merge”."

// groupRemarks are for notes of members.
var groupRemarks = []remark{
	{"history conflict", "history-conflict", Error, "{group} was bootstrapped more than once", conflictTodo},
	{"cannot get the state of the group", "member-stuck", Error, "{who} cannot get the state of {group}", "Correct what the reason names: this member's Restore, or the Snapshot of the others. If the log outruns the fetch, raise the option of Retention that the reason names."},
	{"state may have diverged from the group", "state-differs", Error, "the state of {group} on {who} differs from the others'", "Take no answers from this member. The state machine is not deterministic, or writes equal states as different bytes: correct that, and let the member join again."},
	{"cannot write a snapshot", "snapshot", Warn, "{who} cannot write out the state of {group} for new members", "Correct what the reason names: Snapshot of the state machine fails."},
	{"the group's validators refuse", "ticket", Warn, "the ticket of {who} is refused in {group}", ticketTodo},
	{"does not take all commands of the newest program yet", "outdated", Info, "{group} waits for nodes with the earlier program", "Restart the nodes that the reason names with the new program."},
	{"the state machine", "machine-slow", Warn, "the state machine of {group} is slow on {who}", "Look at what the program does in Apply, Query and Snapshot, and at the load of the machine."},
	{"Configure changes it", "settings", Info, "{who} was started with other settings than {group} has", "Change the group with Group.Configure, or start the node with the settings of the group."},
	{"is too short for the heartbeats", "settings", Info, "the ElectionTimeout of {who} is too short for {group}", "Start the node with an ElectionTimeout of more than two heartbeats of the leader."},
	{"that this node has not joined", "orphans", Info, "the store of {who} has groups that it has not joined", "Nothing, if the program has not come that far. Else look at them with “mosaik group list” while the node is stopped."},
	{"orphaned: other histories", "histories", Warn, "a part of {group} on {who} waits to be merged", "Start the missing members of this part. If they are lost for good, recover it with “mosaik group recover DIR”."},
	{"other histories of the group are in sight", "merging", Info, "{group} merges with another part", waitTodo},
	{"merging into history", "merging", Info, "{group} merges with another part", waitTodo},
	{"refused: another network secret", "secret", Warn, "{who} refuses nodes that have another network secret", secretTodo},
	{"another node runs with this node's key", "duplicate", Error, "two nodes run with the key of {who}", "Stop the one that was started from a copy of the other's directory."},
}

// remarkOn returns what to make of a note.
func remarkOn(all []remark, note string) remark {
	for _, r := range all {
		if strings.Contains(note, r.phrase) {
			return r
		}
	}
	return remark{"", "note", Info, "{who} has a note", "See the log of the node for more."}
}

// notAllowed is in the reason of a subscription that is rejected, for instance for a ticket.
const notAllowed = "not allowed"

// streamAdvice is for producers and consumers that wait, and for refused subscriptions.
var streamAdvice = []advice{
	{"no consumer is connected", "Start a consumer. If items may be dropped while there is none, produce with OnlineWhen(AtLeast(0))."},
	{"no producer is connected", "Start a node that produces the stream."},
	{"its online condition is not met", "Start more nodes at the other end, or change the OnlineWhen of this one."},
	{"which has taken nothing for", "Look at the program that consumes: it must take items faster. A producer with OnLag(streams.DropOldest) does not wait."},
	{notAllowed, ticketTodo},
	{"schema mismatch", "Start the same version of the program at both ends, or give the stream types that are versions of one another."},
	{"no capacity", "Raise MaxConsumers of the producer, or stop consumers that are not needed."},
	{"too slow", "Look at the program that consumes: it must take items faster."},
	{"no keys", "Produce the stream with WithKey, or consume it without Keys."},
	{"another network secret", secretTodo},
}

// functionAdvice is for callers whose calls wait, and for refusals.
var functionAdvice = []advice{
	{"no node serves the function", "Start a node that serves it."},
	{"all handlers are busy or out of reach", "Start more nodes that serve it, or raise their Concurrency."},
	{"schema mismatch", "Start the same version of the program on the nodes that call and serve it."},
	{"ticket", ticketTodo},
	{"is allowed", ticketTodo},
	{"not allowed", ticketTodo},
}

// todoOf returns the advice of the first phrase that fits.
func (v *view) todoOf(all []advice, why string) string {
	for _, a := range all {
		if strings.Contains(why, a.phrase) {
			return v.fill(a.todo)
		}
	}
	return v.fill("Look at the log of the node. " + doctorTodo)
}

func (v *view) fill(todo string) string {
	return strings.ReplaceAll(todo, "{network}", v.network)
}
