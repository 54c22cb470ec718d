package relay

import (
	"context"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/link"
)

// Hold asks for a place at a relay, on a stream of [ServerProtocol] to it. It returns the addresses at which others reach
// the relay. The place lasts until the stream ends, by either side. When Hold fails it has aborted the stream.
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

// Call asks the relay at the end of a stream of [ServerProtocol] for a circuit to a peer. The stream can then carry a
// connection to it. A relay that refuses aborts the stream.
func Call(s link.Stream, peer id.PeerID) error {
	return link.Send(s, &request{target: peer})
}

// Direct makes a stream of [CarrierProtocol] to a peer ready to carry a connection that there is.
func Direct(s link.Stream, self id.PeerID) error {
	return link.Send(s, &caller{self})
}
