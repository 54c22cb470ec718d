package wire

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// Parts of messages stand in records and snapshots, too. These describe such a part to a cursor.

// Histories is a list of histories that are over.
func GoneList(c *wirefmt.Cursor, list *[]Gone) { gone(c, list) }

// Conf is a configuration of voters and learners. Equal configurations have equal encodings.
func Conf(c *wirefmt.Cursor, s **raftpb.ConfState) {
	x := conf{*s}
	x.Fields(c)
	*s = x.ConfState
}

// AppendConf appends an encoded configuration.
func AppendConf(b []byte, s *raftpb.ConfState) []byte { return wirefmt.Append(b, &conf{s}) }

// AppendPolicy appends an encoded policy.
func AppendPolicy(b []byte, p *Policy) []byte { return wirefmt.Append(b, p) }

// DecodePolicy reads what AppendPolicy wrote and returns what follows it.
func DecodePolicy(b []byte) (p Policy, rest []byte, err error) {
	rest, err = wirefmt.DecodeFirst(b, &p)
	return p, rest, err
}
