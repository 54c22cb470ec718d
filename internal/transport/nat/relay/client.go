package relay

import (
	"context"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/link"
)

// Reserve requests a reservation on a stream of [ServerProtocol], and returns the addresses at which peers can dial the
// relay. The reservation lasts until either side closes the stream. On failure, Reserve aborts the stream.
func Hold(ctx context.Context, s link.Stream) (addrs []string, err error) {
	defer context.AfterFunc(ctx, func() { s.Abort(link.CodeCancelled) })()
	limit(s, messageTime)
	var answer place
	if err = link.Send(s, &request{hold: true}); err == nil {
		err = link.Receive(s, messageMax, &answer)
	}
	if err == nil {
		err = ctx.Err()
	}
	if err != nil {
		s.Abort(codeOf(err))
		return nil, err
	}
	limit(s, 0)
	return answer.addrs, nil
}

// RequestCircuit asks the relay for a circuit to a peer, on a stream of [ServerProtocol]. The stream can then carry a
// [Conn] to that peer. The relay rejects the request by aborting the stream.
func Call(s link.Stream, peer id.PeerID) error {
	return link.Send(s, &request{target: peer})
}

// PrepareDirect prepares a direct stream of [CarrierProtocol] for [Conn.Migrate].
func Direct(s link.Stream, self id.PeerID) error {
	return link.Send(s, &caller{self})
}
