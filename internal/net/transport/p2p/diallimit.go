package p2p

import (
	"reflect"

	"github.com/libp2p/go-libp2p/p2p/net/swarm"
)

// maxDialsPerPeer is the number of concurrent dials to one peer. It covers the known addresses, and as many again for the
// addresses of a hole punch and for DNS names with several IP addresses.
//
// A dial to an address that does not respond counts against the limit until it times out. With libp2p's limit of eight, four
// unreachable interfaces with TCP and QUIC would delay all other dials by dialTimeoutLocal. No order of the dials avoids that,
// because any address may be the one that works.
const maxDialsPerPeer = 2 * maxAddrs

// raiseDialLimit lets a swarm that has not dialed yet run maxDialsPerPeer dials to one peer.
//
// The swarm has no option for this limit, and [swarm.DefaultPerPeerRateLimit] would also affect the program's other swarms, so
// raiseDialLimit sets the unexported field. If the program selects a release of libp2p without that field, the swarm keeps its
// default limit.
func raiseDialLimit(s *swarm.Swarm) {
	v := reflect.ValueOf(s)
	for _, name := range []string{"limiter", "perPeerLimit"} {
		v = reflect.Indirect(v)
		if v.Kind() != reflect.Struct {
			return
		}
		v = v.FieldByName(name)
	}
	if v.Kind() == reflect.Int {
		*(*int)(v.Addr().UnsafePointer()) = maxDialsPerPeer
	}
}
