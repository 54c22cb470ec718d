package mosaik

import (
	"fmt"
	"os"
	"slices"

	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/node"
)

// SecretEnv is the environment variable that sets the network secret if [WithSecret] is not used. [New] fails if it
// is set but empty, which is the result of reading a file that is missing.
const SecretEnv = "MOSAIK_SECRET"

// FormerSecretEnv is the environment variable that sets a former secret if [WithFormerSecret] is not used. It may be empty.
const FormerSecretEnv = "MOSAIK_FORMER_SECRET"

// SecretOptionalEnv is the environment variable that has the effect of [WithSecretOptional] if it is "on". It also
// accepts off, true, false, yes, no, 1 and 0; [New] fails for any other value.
const SecretOptionalEnv = "MOSAIK_SECRET_OPTIONAL"

// WithSecretOptional also accepts peers that have no secret, so that a running open network can get its first secret:
// restart the nodes one at a time with [WithSecret] and this option, and then once more without this option. In reverse
// order, and with [WithOpenNetwork] at the end, the same steps remove the secret.
//
// The network is open to everyone while any node has this option, and the node logs a warning. The option counts as one of
// the three uses of [WithFormerSecret]. [New] fails if the node has no secret.
func WithSecretOptional() Option {
	return func(c *node.Config) error {
		if transport.SecretOptional(c.FormerSecrets) {
			return nil
		}
		if len(c.FormerSecrets) >= transport.MaxFormerSecrets {
			return fmt.Errorf("WithSecretOptional: the node already has %d former secrets", transport.MaxFormerSecrets)
		}
		c.FormerSecrets = append(c.FormerSecrets, transport.NoSecret)
		return nil
	}
}

// applySecretEnv reads the secret settings that no option has set from the environment, and validates the result.
func applySecretEnv(c *node.Config) error {
	invalid := func(name string, err error) error { return fmt.Errorf("environment variable %s: %w", name, err) }
	if secret, set := os.LookupEnv(SecretEnv); set && c.Secret == "" {
		if err := WithSecret(secret)(c); err != nil {
			return fmt.Errorf("environment variable %s is set but empty: check the file or variable that it comes from, or unset it", SecretEnv)
		}
	}
	hasFormer := slices.ContainsFunc(c.FormerSecrets, func(s string) bool { return s != transport.NoSecret })
	if secret := os.Getenv(FormerSecretEnv); !hasFormer && input.Setting(secret) != "" {
		if err := WithFormerSecret(secret)(c); err != nil {
			return invalid(FormerSecretEnv, err)
		}
	}
	optional, err := parseSwitch(os.Getenv(SecretOptionalEnv), false)
	if err == nil && optional {
		err = WithSecretOptional()(c)
	}
	switch {
	case err != nil:
		return invalid(SecretOptionalEnv, err)
	case c.Secret != "" || len(c.FormerSecrets) == 0:
		return nil
	case transport.SecretOptional(c.FormerSecrets):
		return fmt.Errorf("the secret is optional, but the node has none: set it with WithSecret or %s", SecretEnv)
	default:
		return fmt.Errorf("the node has a former secret but no current secret: set it with WithSecret or %s", SecretEnv)
	}
}

// warnIfSecretOptional logs a warning, because the node has a secret but its network is still open.
func warnIfSecretOptional(c *node.Config) {
	if transport.SecretOptional(c.FormerSecrets) {
		c.Logger.Warn("the network is open to all: this node also accepts peers without a secret; " +
			"when all nodes have the secret, restart them without WithSecretOptional and " + SecretOptionalEnv)
	}
}
