package doctor

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/status"
)

// These are the resources that a node needs from its host.
const (
	minFiles      = 4096    // file descriptors: 2,048 connections, and the files of a store
	minBufferSize = 7 << 20 // bytes of socket buffer for QUIC
	minMTU        = 1328    // bytes: QUIC's initial packet has 1,280, plus up to 48 for IPv6 and UDP
)

// minValidTime precedes this code, so a clock that shows an earlier time is wrong.
var minValidTime = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// checkSystem runs the checks that do not depend on the node's settings. It omits those that this system cannot answer.
func checkSystem() (out []Result) {
	if limit, known := fileLimit(); known {
		out = append(out, checkFiles(limit))
	}
	if size, err := udpBuffers(); !errors.Is(err, errors.ErrUnsupported) {
		out = append(out, checkBuffers(size, err))
	}
	clock := checkClock(time.Now(), clockError())
	if _, known := clockState(); !known && clock.State == OK {
		clock.Found += "; its synchronization was not checked"
	}
	return append(append(out, clock), checkLoopback()...)
}

// checkLoopback returns a problem if the loopback interface is down, as it is in a new network namespace.
func checkLoopback() []Result {
	all, _ := net.Interfaces()
	for _, i := range all {
		if i.Flags&net.FlagLoopback != 0 && i.Flags&net.FlagUp == 0 {
			return []Result{{Problem, "interface " + i.Name, "it is down, so programs on this host cannot connect to each other",
				"Run as root: ip link set dev " + i.Name + " up"}}
		}
	}
	return nil
}

func checkFiles(limit uint64) Result {
	r := Result{OK, "file descriptors", "the limit per process is " + humanize.Number(limit), ""}
	if limit < minFiles {
		r.State = Warning
		r.Remedy = fmt.Sprintf("Raise the limit to at least %d, with LimitNOFILE=65536 in a systemd unit or ulimit -n in a shell.", minFiles)
	}
	return r
}

// udpBuffers returns the buffer size that a UDP socket can get, in bytes. It is the smaller size of the two directions.
func udpBuffers() (int, error) {
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	u := conn.(*net.UDPConn)
	if err := errors.Join(u.SetReadBuffer(minBufferSize), u.SetWriteBuffer(minBufferSize)); err != nil {
		return 0, err
	}
	return bufferSizes(u)
}

func checkBuffers(size int, err error) Result {
	const check = "UDP buffers"
	switch {
	case err != nil:
		return Result{Problem, check, "cannot open a UDP socket: " + err.Error(),
			"Allow the process to open UDP sockets, or use only TCP: --listen /ip4/0.0.0.0/tcp/4001"}
	case size < minBufferSize:
		return Result{Warning, check, fmt.Sprintf("%s KiB, so QUIC loses packets under load", humanize.Number(size>>10)),
			fmt.Sprintf("Run as root on the host: sysctl -w net.core.rmem_max=%d net.core.wmem_max=%[1]d", minBufferSize)}
	default:
		return Result{OK, check, humanize.Number(size>>10) + " KiB", ""}
	}
}

// checkClock evaluates the time of this host. unsynchronized is the reason why the clock may drift, or nil.
func checkClock(now time.Time, unsynchronized error) Result {
	r := Result{OK, "clock", "it is " + now.UTC().Format(time.DateTime) + " UTC", ""}
	const remedy = "Run an NTP service, such as chronyd or systemd-timesyncd."
	if now.Before(minValidTime) {
		r.State, r.Remedy = Problem, remedy
		r.Found += ", which is in the past: tickets and certificates are rejected"
	} else if unsynchronized != nil {
		r.State, r.Remedy = Warning, remedy
		r.Found += ", and " + unsynchronized.Error()
	}
	return r
}

// checkHost runs the checks of this host that depend on the node's settings.
func (chk *checker) checkHost(ctx context.Context) []Result {
	out := []Result{chk.checkRegistry()}
	if chk.nodeConfig.Reach == transport.ReachHost {
		return append(out, chk.checkReach())
	}
	return append(append(out, chk.checkReach()), append(checkInterfaces(), chk.checkPort(ctx)...)...)
}

func (chk *checker) checkRegistry() Result {
	const check = "registry"
	s := chk.net.Discovery().Status().Registry
	if s.Err != nil {
		return Result{Problem, check, "programs on this host cannot find each other: " + s.Err.Error(),
			remedy(status.CodeRegistryUnusable)}
	}
	return Result{OK, check, "programs of this user find each other through " + strings.Join(s.Dirs, ", "), ""}
}

func (chk *checker) checkReach() Result {
	r := Result{OK, "reach", chk.nodeConfig.Reach.String(), ""}
	if chk.nodeConfig.Reach != transport.ReachHost {
		return r
	}
	r.Found = "host: programs on other hosts cannot connect to this host"
	if slices.ContainsFunc(chk.contacts(), func(a string) bool { return !isLocal(a) }) {
		r.State, r.Remedy = Problem, "Set MOSAIK_REACH=lan for all programs of the network, or pass mosaik.WithReach(mosaik.LAN)."
	}
	return r
}

// isLocal reports whether a contact is a loopback address.
func isLocal(contact string) bool {
	if strings.HasPrefix(contact, "/") {
		return strings.HasPrefix(contact, "/ip4/127.") || strings.HasPrefix(contact, "/ip6/::1/")
	}
	host, _, err := transport.SplitAddress(contact)
	ip := net.ParseIP(host)
	return err == nil && (host == "localhost" || ip != nil && ip.IsLoopback())
}

// checkInterfaces checks the interfaces that lead to other hosts.
func checkInterfaces() (out []Result) {
	all, err := net.Interfaces()
	if err != nil {
		return []Result{{Warning, "interfaces", "they cannot be listed: " + err.Error(), remedy(status.CodeNoAddress)}}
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
		if i.MTU < minMTU {
			r.State = Warning
			r.Found += fmt.Sprintf("; its MTU of %s bytes is too small for QUIC, so connections use TCP", humanize.Number(i.MTU))
			r.Remedy = fmt.Sprintf("If the network allows it, raise the MTU to at least %d: ip link set dev %s mtu 1500", minMTU, i.Name)
		}
		out = append(out, r)
	}
	if len(out) == 0 {
		return []Result{{Problem, "interfaces", "only loopback is up and has an address",
			"Connect this host to a network, and give it an address (ip addr)."}}
	}
	return out
}

// checkPort checks whether the default port is free. Other nodes use it for an address without a port.
func (chk *checker) checkPort(ctx context.Context) (out []Result) {
	if len(chk.nodeConfig.Advertise) > 0 {
		return nil // Advertised addresses include a port.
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
	if peerID, ok := chk.identify(ctx, here); ok {
		r := Result{OK, check, "node " + peerID.Short() + " uses it", ""}
		if chk.cfg.Network != "" && chk.inOtherNetwork(ctx, peerID, here) {
			r.State = Warning
			r.Found += "; that node is in another network, so a node of this network takes a free port that its peers do not know"
			r.Remedy = otherPort
		}
		return []Result{r}
	}
	return []Result{{Problem, check, "another program uses it (" + strings.Join(taken, ", ") + "), so a node takes a free port that its peers do not know",
		otherPort + " Alternatively, stop that program."}}
}

// otherPort is the remedy if another node or program on this host uses the default port.
const otherPort = "Give the node another port (--listen :4002), and add that port to its address on the other nodes (--peer host:4002)."
