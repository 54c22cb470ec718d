package mosaik

import (
	"fmt"
	"strconv"

	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/node"
)

// MembersEnv is the environment variable that sets the number of members. It applies without [WithMembers], unless it is empty.
const MembersEnv = "MOSAIK_MEMBERS"

// maxMembers is the largest number that groups.ExpectMembers accepts.
const maxMembers = 1 << 20

// WithMembers sets the number of members that each group and collection of this node expects, unless it has its own
// ExpectMembers option. More than half of them must be connected to bootstrap a group. Use the same number on all nodes that can
// vote. With 1, the node bootstraps groups alone, even if a host that it has never heard of already has them.
//
// The default is the value of MOSAIK_MEMBERS. Without a number, a node that can have peers on other hosts bootstraps a group only
// after it has asked all hosts in its list of peers; see [WithPeers]. Without such a list, it only joins existing groups.
// docs/operate/split-brain.md has the rules.
//
// [New] fails unless n is from 1 to 1048576.
func WithMembers(n int) Option {
	return func(c *node.Config) error {
		if err := setMembers(c, n); err != nil {
			return fmt.Errorf("WithMembers: %w", err)
		}
		return nil
	}
}

// applyMembersEnv applies the value of MembersEnv, unless an option has set the number.
func applyMembersEnv(c *node.Config, value string) error {
	value = input.Setting(value)
	if value == "" || c.Members != 0 {
		return nil
	}
	n, err := strconv.Atoi(value)
	if err != nil {
		return fmt.Errorf("%.100q is not a number of members, such as 3", value)
	}
	return setMembers(c, n)
}

func setMembers(c *node.Config, n int) error {
	if n < 1 || n > maxMembers {
		return fmt.Errorf("the number of members is %d, must be from 1 to %d", n, maxMembers)
	}
	c.Members = n
	return nil
}
