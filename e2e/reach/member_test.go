//go:build linux

package reach

import (
	"encoding/json"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/status"
)

// onLAN, inNetwork and withPeers configure a member through environment variables.
const onLAN = "MOSAIK_REACH=lan"

func inNetwork(name string) string     { return networkEnv + "=" + name }
func withPeers(addrs ...string) string { return "MOSAIK_PEERS=" + strings.Join(addrs, ",") }

// member is a process that runs memberMain.
type member struct {
	*daemon
	name string
	id   id.PeerID
}

// member starts a node with the name of the host. By default it is in the network "lab", with reach internet.
func (h *host) member(settings ...string) *member {
	h.t.Helper()
	self, err := os.Executable()
	h.must(err)
	cmd := h.command(self)
	cmd.Env = slices.Concat(cmd.Env, []string{memberEnv + "=" + h.name, inNetwork("lab")}, settings)
	m := &member{daemon: h.start("member", cmd), name: h.name}
	m.id = m.status().ID
	h.members = append(h.members, m)
	return m
}

// try sends a request and returns the response, which may have an error.
func (m *member) try(req request) (resp response) {
	m.lab.t.Helper()
	text, err := json.Marshal(req)
	m.lab.must(err)
	m.lab.must(json.Unmarshal([]byte(m.Ask(string(text))), &resp))
	return resp
}

// do sends a request that must succeed.
func (m *member) do(req request) response {
	m.lab.t.Helper()
	resp := m.try(req)
	if resp.Err != "" {
		m.lab.t.Fatalf("%s: %s %s: %s", m.name, req.Op, req.Name, resp.Err)
	}
	return resp
}

func (m *member) status() status.Node { return m.do(request{Op: opStatus}).Status }
func (m *member) tallies() response   { return m.do(request{Op: opTallies}) }
func (m *member) group() status.Group { return m.status().Groups[0] }

// call calls the function of another member, which must succeed.
func (m *member) call(other *member) {
	m.lab.t.Helper()
	m.do(request{Op: opCall, Name: other.name})
}

// stop shuts the node down gracefully.
func (m *member) stop() {
	m.lab.t.Helper()
	m.Signal(syscall.SIGTERM)
	m.Finish()
}

// connection returns the connection to another member, or the zero value.
func (m *member) connection(other *member) status.Connection {
	for _, c := range m.status().Connections {
		if c.Peer == other.id {
			return c
		}
	}
	return status.Connection{}
}

// path returns tcp, quic or relay, or nothing if there is no connection to the other member.
func (m *member) path(other *member) string {
	c := m.connection(other)
	if !c.Relay.IsZero() {
		return "relay"
	}
	return c.Transport
}

// dialable reports whether the node has found that others can dial it.
func (m *member) dialable() bool {
	return strings.HasPrefix(m.status().Reach, "others can reach this node directly")
}

// relayed reports whether others reach the node through a relay.
func (m *member) relayed() bool {
	return strings.HasPrefix(m.status().Reach, "others reach this node through")
}

// awaitNote waits until the node's status has a note that contains the string.
func (m *member) awaitNote(text string) {
	m.lab.t.Helper()
	m.lab.await(shortTimeout, m.name+" notes "+text, func() bool { return strings.Contains(strings.Join(m.status().Notes, "\n"), text) })
}

// connected reports whether all members are connected to each other.
func connected(members ...*member) bool {
	for _, a := range members {
		for _, b := range members {
			if a != b && a.path(b) == "" {
				return false
			}
		}
	}
	return true
}

// awaitConnected waits until all members are connected to each other.
func (l *lab) awaitConnected(timeout time.Duration, members ...*member) {
	l.t.Helper()
	var names []string
	for _, m := range members {
		names = append(names, m.name)
	}
	l.await(timeout, strings.Join(names, ", ")+" are connected", func() bool { return connected(members...) })
}

// formGroup makes three members join a group, and waits until all of them are voters.
func (l *lab) formGroup(members ...*member) {
	l.t.Helper()
	for _, m := range members {
		m.do(request{Op: opJoin})
	}
	l.await(shortTimeout, "the group has three voters", func() bool {
		return !slices.ContainsFunc(members, func(m *member) bool { g := m.group(); return !g.Online || g.Voters != 3 })
	})
}

// stream starts a stream and waits for its first item.
func (l *lab) stream(from, to *member) {
	l.t.Helper()
	from.do(request{Op: opProduce})
	to.do(request{Op: opConsume})
	l.await(shortTimeout, to.name+" receives items", func() bool { return to.tallies().Items.Succeeded > 0 })
}

// checkSteady fails the test if an activity had no success, a failure, or a gap of more than 7 s. A dead connection is closed
// after 6 s.
func (l *lab) checkSteady(what string, got tally) {
	l.t.Helper()
	l.t.Logf("%s: %+v", what, got)
	if got.Succeeded == 0 || got.Failed > 0 || got.LongestGap > 7*time.Second {
		l.t.Errorf("%s: interrupted", what)
	}
}
