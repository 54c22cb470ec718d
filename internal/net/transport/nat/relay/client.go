package relay

import (
	"context"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
)

// Reserve requests a reservation on a stream of [ServerProtocol], and returns the addresses at which peers can dial the
// relay. The reservation lasts until either side closes the stream. On failure, Reserve aborts the stream.
func Reserve(ctx context.Context, s link.Stream) (addrs []string, err error) {
	defer context.AfterFunc(ctx, func() { s.Abort(link.CodeCancelled) })()
	setTimeout(s, messageTimeout)
	var resp reserveResponse
	if err = link.Send(s, &request{reserve: true}); err == nil {
		err = link.Receive(s, maxMessageSize, &resp)
	}
	if err == nil {
		err = ctx.Err()
	}
	if err != nil {
		s.Abort(codeOf(err))
		return nil, err
	}
	setTimeout(s, 0)
	return resp.addrs, nil
}

// RequestCircuit asks the relay for a circuit to a peer, on a stream of [ServerProtocol]. The stream can then carry a
// [Conn] to that peer. The relay rejects the request by aborting the stream.
func RequestCircuit(s link.Stream, peer id.PeerID) error {
	return link.Send(s, &request{target: peer})
}

// PrepareDirect prepares a direct stream of [CarrierProtocol] for [Conn.Migrate].
func PrepareDirect(s link.Stream, self id.PeerID) error {
	return link.Send(s, &carrierHeader{self})
}
