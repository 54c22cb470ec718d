package doctor

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/internal/humanize"
	"github.com/mosaik-go/mosaik/internal/transport"
)

// What a node wants of its machine.
const (
	filesWanted  = 4096    // descriptors: 2,048 connections, and the files of a store
	bufferWanted = 7 << 20 // bytes, of a socket for QUIC
	mtuWanted    = 1328    // bytes: a first packet of QUIC has 1,280, and up to 48 for IPv6 and UDP
)

// built is when this was written: no clock that is right shows an earlier time.
var built = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// machine looks at what is the same for all nodes of this machine.
func machine() []Result {
	return append([]Result{files(fileLimit()), buffers(udpBuffers()), clock(time.Now(), clockError())}, loopback()...)
}

// loopback returns a problem if programs of this machine cannot connect to each other, as in a new network namespace.
func loopback() []Result {
	all, _ := net.Interfaces()
	for _, i := range all {
		if i.Flags&net.FlagLoopback != 0 && i.Flags&net.FlagUp == 0 {
			return []Result{{Problem, "interface " + i.Name, "it is down, so that programs on this machine cannot connect to each other", "as root: ip link set dev " + i.Name + " up"}}
		}
	}
	return nil
}

func files(limit uint64) Result {
	r := Result{OK, "file descriptors", "a process may have " + humanize.Number(limit), ""}
	if limit < filesWanted {
		r.State = Warning
		r.Remedy = fmt.Sprintf("raise the limit to %d: LimitNOFILE=65536 in a systemd unit, ulimit -n in a shell", filesWanted)
	}
	return r
}

// udpBuffers returns how many bytes a socket may buffer, the smaller of both directions.
func udpBuffers() (int, error) {
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	u := conn.(*net.UDPConn)
	if err := errors.Join(u.SetReadBuffer(bufferWanted), u.SetWriteBuffer(bufferWanted)); err != nil {
		return 0, err
	}
	return bufferSizes(u)
}

func buffers(size int, err error) Result {
	const check = "UDP buffers"
	switch {
	case errors.Is(err, errors.ErrUnsupported):
		return Result{OK, check, "this system does not tell their size", ""}
	case err != nil:
		return Result{Problem, check, "no UDP socket can be opened: " + err.Error(), "allow the process to open UDP sockets, or use TCP alone: --listen /ip4/0.0.0.0/tcp/4001"}
	case size < bufferWanted:
		return Result{Warning, check, fmt.Sprintf("%s KiB, so that QUIC loses packets under load", humanize.Number(size>>10)),
			fmt.Sprintf("on the host, as root: sysctl -w net.core.rmem_max=%d net.core.wmem_max=%[1]d", bufferWanted)}
	default:
		return Result{OK, check, humanize.Number(size>>10) + " KiB", ""}
	}
}

// clock judges the time of this machine; unsynchronized says why it may go wrong.
func clock(now time.Time, unsynchronized error) Result {
	r := Result{OK, "clock", "it is " + now.UTC().Format(time.DateTime) + " UTC", ""}
	const remedy = "run a time service, such as chronyd or systemd-timesyncd"
	if now.Before(built) {
		r.State, r.Remedy = Problem, remedy
		r.Found += ", which is in the past: tickets and certificates are refused"
	} else if unsynchronized != nil {
		r.State, r.Remedy = Warning, remedy
		r.Found += ", and " + unsynchronized.Error()
	}
	return r
}

// host looks at this machine with the settings of the node.
func (p *patient) host(ctx context.Context) []Result {
	out := []Result{p.registry()}
	if p.opened.Reach == transport.ReachHost {
		return append(out, p.reach())
	}
	return append(append(out, p.reach()), append(interfaces(), p.ports(ctx)...)...)
}

func (p *patient) registry() Result {
	const check = "registry"
	s := p.net.Discovery().Status().Registry
	if s.Err != nil {
		return Result{Problem, check, "programs on this machine do not find each other: " + s.Err.Error(),
			"make the directory readable for its owner alone (chmod 700), or set MOSAIK_REGISTRY to another one for all programs"}
	}
	return Result{OK, check, "programs of this user find each other through " + strings.Join(s.Dirs, ", "), ""}
}

func (p *patient) reach() Result {
	r := Result{OK, "reach", p.opened.Reach.String(), ""}
	if p.opened.Reach != transport.ReachHost {
		return r
	}
	r.Found = "host: programs on other machines cannot connect to those of this one"
	if slices.ContainsFunc(p.contacts(), func(a string) bool { return !isLocal(a) }) {
		r.State, r.Remedy = Problem, "set MOSAIK_REACH=lan for all programs of the network, or pass mosaik.WithReach(mosaik.LAN)"
	}
	return r
}

// isLocal reports whether a contact is an address of this machine alone.
func isLocal(contact string) bool {
	if strings.HasPrefix(contact, "/") {
		return strings.HasPrefix(contact, "/ip4/127.") || strings.HasPrefix(contact, "/ip6/::1/")
	}
	host, _, err := transport.SplitAddress(contact)
	ip := net.ParseIP(host)
	return err == nil && (host == "localhost" || ip != nil && ip.IsLoopback())
}

// interfaces looks at those that lead to other machines.
func interfaces() (out []Result) {
	all, err := net.Interfaces()
	if err != nil {
		return []Result{{Warning, "interfaces", "they cannot be listed: " + err.Error(), "name the node's address with --advertise or mosaik.WithAdvertise"}}
	}
	for _, i := range all {
		addrs, _ := i.Addrs()
		if i.Flags&net.FlagUp == 0 || i.Flags&net.FlagLoopback != 0 || len(addrs) == 0 {
			continue
		}
		var texts []string
		for _, a := range addrs {
			texts = append(texts, a.String())
		}
		r := Result{OK, "interface " + i.Name, strings.Join(texts, ", "), ""}
		if i.MTU < mtuWanted {
			r.State = Warning
			r.Found += fmt.Sprintf("; its packets have %s bytes at most, too few for QUIC: connections use TCP", humanize.Number(i.MTU))
			r.Remedy = fmt.Sprintf("if the network carries larger ones: ip link set dev %s mtu 1500; at least %d are needed", i.Name, mtuWanted)
		}
		out = append(out, r)
	}
	if len(out) == 0 {
		return []Result{{Problem, "interfaces", "none but loopback is up and has an address", "connect this machine to a network, and give it an address (ip addr)"}}
	}
	return out
}

// ports looks whether the port is free at which others look for a node without one in its address.
func (p *patient) ports(ctx context.Context) (out []Result) {
	if len(p.opened.Advertise) > 0 {
		return nil // which have a port
	}
	address := fmt.Sprintf(":%d", transport.DefaultPort)
	var taken []string
	if l, err := net.Listen("tcp", address); err == nil {
		l.Close()
	} else {
		taken = append(taken, "TCP")
	}
	if l, err := net.ListenPacket("udp", address); err == nil {
		l.Close()
	} else {
		taken = append(taken, "UDP")
	}
	check := fmt.Sprintf("port %d", transport.DefaultPort)
	if len(taken) == 0 {
		return []Result{{OK, check, "free for a node", ""}}
	}
	here := fmt.Sprintf("/ip4/127.0.0.1/tcp/%d", transport.DefaultPort)
	if who, ok := p.answers(ctx, here); ok {
		r := Result{OK, check, "node " + who.Short() + " has it", ""}
		if p.cfg.Network != "" && p.foreign(ctx, who, here) {
			r.State = Warning
			r.Found += ", which is in another network, so that a node of this one takes a free port, which other nodes do not know"
			r.Remedy = otherPort
		}
		return []Result{r}
	}
	return []Result{{Problem, check, "another program has it (" + strings.Join(taken, ", ") + "), so that a node takes a free port, which other nodes do not know",
		"stop that program, or " + otherPort}}
}

// otherPort is what to do where two nodes of one machine, or a node and another program, want the same port.
const otherPort = "give the node another port (--listen :4002) and write it behind its address for others (--peer host:4002)"
