//go:build linux

package netlab

import (
	"errors"
	"fmt"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
)

// ErrNoNAT reports that the host's kernel does not support NAT for tests.
var ErrNoNAT = errors.New("NAT is not supported: nftables is unavailable")

// lanPrefix is the subnet behind every NAT. As with home routers, all NATs use the same subnet.
const lanPrefix = "192.168.77"

// AddNAT puts a NAT router in front of host i. Outbound packets get the router's address, which Addr returns, and only
// responses are let in. A symmetric NAT uses an unpredictable port for each destination. Otherwise the NAT preserves
// the host's port.
func (n *Network) AddNAT(i int, symmetric bool) error {
	router, err := newNamespace()
	if err != nil {
		return err
	}
	n.mu.Lock()
	n.routers[i] = router
	outside := n.addrLocked(i)
	n.mu.Unlock()
	host := n.hosts[i]
	if err := errors.Join(host.IP("link set eth0 netns "+router.path()), router.Sysctl("ipv4/ip_forward", "1")); err != nil {
		return err
	}
	err = router.IP(
		"link set lo up",
		"addr add "+outside+"/24 dev eth0",
		"link set eth0 up",
		"route add default via "+n.subnet(i)+".1",
		"link add lan type veth peer name eth0 netns "+host.path(),
		"addr add "+lanPrefix+".1/24 dev lan",
		"link set lan up",
	)
	if err != nil {
		return err
	}
	if err := host.IP("addr add "+lanPrefix+".2/24 dev eth0", "link set eth0 up", "route add default via "+lanPrefix+".1"); err != nil {
		return err
	}
	if err := masquerade(router, symmetric); err != nil {
		return fmt.Errorf("%w: %w", ErrNoNAT, err)
	}
	return nil
}

// masquerade makes a router translate outbound packets on eth0 and drop unsolicited inbound packets.
func masquerade(router *Namespace, symmetric bool) error {
	nft, err := nftables.New(nftables.WithNetNSFd(int(router.file.Fd())))
	if err != nil {
		return err
	}
	table := nft.AddTable(&nftables.Table{Name: "router", Family: nftables.TableFamilyIPv4})
	chain := func(name string, kind nftables.ChainType, hook *nftables.ChainHook, at *nftables.ChainPriority) *nftables.Chain {
		return nft.AddChain(&nftables.Chain{Name: name, Table: table, Type: kind, Hooknum: hook, Priority: at})
	}
	eth0 := func(key expr.MetaKey) []expr.Any {
		return []expr.Any{
			&expr.Meta{Key: key, Register: 1},
			&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte("eth0\x00")},
		}
	}
	out := chain("out", nftables.ChainTypeNAT, nftables.ChainHookPostrouting, nftables.ChainPriorityNATSource)
	nft.AddRule(&nftables.Rule{Table: table, Chain: out, Exprs: append(eth0(expr.MetaKeyOIFNAME),
		&expr.Masq{Random: symmetric, FullyRandom: symmetric})})
	for name, hook := range map[string]*nftables.ChainHook{"in": nftables.ChainHookInput, "through": nftables.ChainHookForward} {
		c := chain(name, nftables.ChainTypeFilter, hook, nftables.ChainPriorityFilter)
		nft.AddRule(&nftables.Rule{Table: table, Chain: c, Exprs: []expr.Any{ // accept packets to a published port
			&expr.Ct{Key: expr.CtKeySTATUS, Register: 1},
			&expr.Bitwise{
				SourceRegister: 1, DestRegister: 1, Len: 4, Xor: make([]byte, 4), Mask: binaryutil.NativeEndian.PutUint32(statusDstNAT),
			},
			&expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: make([]byte, 4)},
			&expr.Verdict{Kind: expr.VerdictAccept}}})
		nft.AddRule(&nftables.Rule{Table: table, Chain: c, Exprs: append(eth0(expr.MetaKeyIIFNAME),
			&expr.Ct{Key: expr.CtKeySTATE, Register: 1},
			&expr.Bitwise{
				SourceRegister: 1, DestRegister: 1, Len: 4, Xor: make([]byte, 4),
				Mask: binaryutil.NativeEndian.PutUint32(expr.CtStateBitESTABLISHED | expr.CtStateBitRELATED),
			},
			&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: make([]byte, 4)},
			&expr.Verdict{Kind: expr.VerdictDrop})})
	}
	return nft.Flush()
}
