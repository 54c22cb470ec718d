package mosaik

import (
	"errors"
	"fmt"
	"strings"

	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/base/names"
	"github.com/mosaik-go/mosaik/internal/node"
)

// ZoneEnv is the environment variable that names the node's zone. It applies without [WithZone], unless it is empty.
const ZoneEnv = "MOSAIK_ZONE"

// WithZone sets the node's failure domain, such as an availability zone or a rack. Groups and collections spread their
// voters so that the loss of any one zone leaves a quorum, even if that means fewer voters. That needs members that can
// vote in at least three zones. Set a zone on all of them; see docs/operate/members.md.
//
// The name is converted to lower case, and surrounding white space and quotes are removed. [New] fails unless the result is
// a single line of 1 to 64 bytes without a dollar sign, a comma or a leading hyphen.
// The default is the value of MOSAIK_ZONE, or else no zone.
func WithZone(name string) Option {
	return func(c *node.Config) error {
		if err := setZone(c, name); err != nil {
			return fmt.Errorf("WithZone: %w", err)
		}
		return nil
	}
}

func setZone(c *node.Config, name string) error {
	name = input.Setting(name)
	zone := strings.ToLower(name)
	switch {
	case zone == "":
		return errors.New("the zone is empty")
	case max(len(name), len(zone)) > names.Max:
		return fmt.Errorf("the zone %.100q is longer than %d bytes", name, names.Max)
	case strings.ContainsAny(zone, "$,") || zone[0] == '-':
		return fmt.Errorf("the zone %q looks like an unexpanded variable, a list or a flag", name)
	case !names.Valid(name):
		return fmt.Errorf("the zone %q contains a line break or an unprintable character", name)
	}
	c.Zone = zone
	return nil
}
