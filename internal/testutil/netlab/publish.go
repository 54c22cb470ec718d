//go:build linux

package netlab

import (
	"fmt"
	"net/netip"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// statusDstNAT is IPS_DST_NAT, the conntrack status bit of connections to published ports.
const statusDstNAT = 1 << 5

// Publish forwards a TCP and UDP port on the NAT router of host i to the same port on the host. It models a published
// container port or port forwarding on a home router. AddNAT must have been called.
func (n *Network) Publish(i int, port uint16) error {
	n.mu.Lock()
	router := n.routers[i]
	n.mu.Unlock()
	nft, err := nftables.New(nftables.WithNetNSFd(int(router.file.Fd())))
	if err != nil {
		return fmt.Errorf("%w: %w", ErrNoNAT, err)
	}
	table := nft.AddTable(&nftables.Table{Name: "published", Family: nftables.TableFamilyIPv4})
	chain := nft.AddChain(&nftables.Chain{
		Name: "in", Table: table, Type: nftables.ChainTypeNAT, Hooknum: nftables.ChainHookPrerouting, Priority: nftables.ChainPriorityNATDest,
	})
	at, to := binaryutil.BigEndian.PutUint16(port), netip.MustParseAddr(lanPrefix+".2").As4()
	for _, protocol := range []byte{unix.IPPROTO_TCP, unix.IPPROTO_UDP} {
		nft.AddRule(&nftables.Rule{Table: table, Chain: chain, Exprs: []expr.Any{
			&expr.Meta{Key: expr.MetaKeyIIFNAME, Register: 1},
			&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte("eth0\x00")},
			&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1},
			&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{protocol}},
			&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: 2, Len: 2},
			&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: at},
			&expr.Immediate{Register: 1, Data: to[:]},
			&expr.Immediate{Register: 2, Data: at},
			&expr.NAT{Type: expr.NATTypeDestNAT, Family: unix.NFPROTO_IPV4, RegAddrMin: 1, RegProtoMin: 2},
		}})
	}
	if err := nft.Flush(); err != nil {
		return fmt.Errorf("%w: %w", ErrNoNAT, err)
	}
	return nil
}
