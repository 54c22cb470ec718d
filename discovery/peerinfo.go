package discovery

import "time"

// PeerInfo is a peer's entry together with this node's observations of the peer, as of one [Catalog] snapshot.
type PeerInfo struct {
	PeerEntry
	rtt      time.Duration
	measured bool
	seenAt   int64
	lostAt   int64
}

// RTT returns the smoothed round-trip time to the peer, or false if it has not been measured. It applies TCP's
// estimator (RFC 6298) to samples from live connections.
func (p PeerInfo) RTT() (time.Duration, bool) { return p.rtt, p.measured }

// RTTBelow reports whether the round-trip time is below the limit or unknown.
func (p PeerInfo) RTTBelow(limit time.Duration) bool { return !p.measured || p.rtt < limit }

// SeenAt returns the time of the peer's latest known heartbeat or update, according to this node's clock. The value
// lags by up to about a second.
func (p PeerInfo) SeenAt() time.Time { return time.UnixMilli(p.seenAt) }

// LostSince returns the time at which the peer became unreachable, or false if it is not lost. See [Catalog.Lost].
func (p PeerInfo) LostSince() (time.Time, bool) {
	if p.lostAt == 0 {
		return time.Time{}, false
	}
	return time.UnixMilli(p.lostAt), true
}

// Describe formats a peer as logs and errors do: its name followed by a prefix of its ID, such as "db1/prices
// (4f3a91c20b)". If the name is unknown, it returns only the prefix. The names of departed peers are remembered.
func (d *Discovery) Describe(p PeerID) string { return d.env.Names.Describe(p) }
