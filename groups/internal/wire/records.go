package wire

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// This file exports the encodings that stored records and snapshots share with messages.

// GoneList encodes or decodes a list of histories that have ended.
func GoneList(c *wirefmt.Coder, list *[]Gone) { goneList(c, list) }

// Conf encodes or decodes a raft configuration. Equal configurations have equal encodings.
func Conf(c *wirefmt.Coder, s **raftpb.ConfState) {
	x := conf{*s}
	x.Fields(c)
	*s = x.ConfState
}

// AppendConf appends an encoded configuration.
func AppendConf(b []byte, s *raftpb.ConfState) []byte { return wirefmt.Append(b, &conf{s}) }

// AppendPolicy appends an encoded policy.
func AppendPolicy(b []byte, p *Policy) []byte { return wirefmt.Append(b, p) }

// DecodePolicy decodes the output of AppendPolicy and returns the remaining bytes.
func DecodePolicy(b []byte) (p Policy, rest []byte, err error) {
	rest, err = wirefmt.DecodeFirst(b, &p)
	return p, rest, err
}
