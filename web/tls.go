package web

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/internal/base/fileutil"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/node"
)

// certificate is a TLS certificate that follows the changes of its two files. It is safe for concurrent use.
type certificate struct {
	certFile, keyFile fileutil.Reloader[string]
	log               *slog.Logger

	mu        sync.Mutex // guards the following fields
	current   *tls.Certificate
	candidate *tls.Certificate // the last pair that the files formed
	tried     [2]string        // the contents of the files at the last attempt to combine them
	err       error            // the result of that attempt
	logged    string           // the last error that was logged
}

// TLSConfig returns the TLS configuration for an [http.Server], with a certificate chain and its private key from PEM
// files, which may be the same file. New connections use a changed certificate within a second. While the files do not
// form a valid pair, for example because only one of them has been replaced, the previous certificate remains in use and
// the reason is logged once. A valid certificate also remains in use while its replacement is expired or not valid yet. A
// nil logger means [slog.Default].
func TLSConfig(certFile, keyFile string, log *slog.Logger) (*tls.Config, error) {
	c := &certificate{
		certFile: fileutil.Reloader[string]{Path: certFile, Parse: fileutil.ParseSingle(cleanPEM), Quiet: true},
		keyFile:  fileutil.Reloader[string]{Path: keyFile, Parse: fileutil.ParseSingle(cleanPEM), Quiet: true},
		log:      cmp.Or(log, slog.Default()),
	}
	if err := c.reload(time.Now()); err != nil {
		return nil, fmt.Errorf("web: TLSConfig: %w", err)
	}
	return &tls.Config{MinVersion: tls.VersionTLS12, GetCertificate: func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
		pair, err := c.get(time.Now())
		if hello != monitorHello {
			return pair, nil
		}
		return pair, err
	}}, nil
}

// monitorHello identifies the calls of [MonitorCertificate], which also receive the reason why a reload has failed.
var monitorHello = new(tls.ClientHelloInfo)

// maxRenewalPeriod limits how long before its expiry a certificate is due for renewal.
const maxRenewalPeriod = 30 * 24 * time.Hour

// MonitorCertificate exports the expiry of a certificate in the node's metrics until the node closes. In the last fifth of the
// certificate's lifetime, but at most 30 days before its expiry, the node's status also gets a note, as it does while the
// files are unusable. config must be a result of [TLSConfig] or nil, and name identifies the certificate to the operator,
// for example by its file.
func MonitorCertificate(net *mosaik.Network, config *tls.Config, name string) {
	if config == nil || config.GetCertificate == nil {
		return
	}
	node.Of(net).ReportCredentials(func() []node.Credential {
		pair, err := config.GetCertificate(monitorHello)
		if pair == nil || pair.Leaf == nil {
			return nil
		}
		c := node.Credential{Kind: "certificate", Name: name, Expires: pair.Leaf.NotAfter}
		left, verb := time.Until(c.Expires), "expires"
		if left < 0 {
			verb = "expired"
		}
		c.Due = left <= min(node.RenewalPeriod(pair.Leaf.NotBefore, c.Expires), maxRenewalPeriod)
		if c.Due || err != nil {
			c.Note = fmt.Sprintf("the TLS certificate %s %s at %s", name, verb, c.Expires.Format(time.RFC3339))
		}
		if err != nil {
			c.Note += "; its replacement cannot be used: " + err.Error()
		}
		return []node.Credential{c}
	})
}

// get returns the latest valid certificate, and the reason if the files have no usable one.
func (c *certificate) get(now time.Time) (*tls.Certificate, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	err := c.reload(now)
	if err == nil {
		c.logged = ""
	} else if err.Error() != c.logged {
		c.logged = err.Error()
		c.log.Warn("cannot reload the TLS certificate; the previous certificate remains in use", "err", err)
	}
	return c.current, err
}

// reload replaces c.current if the files have changed and form a valid pair. The caller must hold c.mu if c is shared.
func (c *certificate) reload(now time.Time) error {
	chain, err := c.certFile.Load(now)
	if err != nil {
		return err
	}
	key, err := c.keyFile.Load(now)
	if err != nil {
		return err
	}
	if c.tried != [2]string{chain, key} {
		c.tried = [2]string{chain, key}
		c.candidate, c.err = parsePair(chain, key)
	}
	if c.err != nil {
		return fmt.Errorf("%s and %s: %s", c.certFile.Path, c.keyFile.Path, strings.TrimPrefix(c.err.Error(), "tls: "))
	}
	if c.candidate == c.current {
		return nil
	}
	switch leaf := c.candidate.Leaf; {
	case !validAt(leaf, now) && c.current != nil && validAt(c.current.Leaf, now):
		return fmt.Errorf("%s: the certificate is valid only from %s to %s", c.certFile.Path, leaf.NotBefore.Format(time.RFC3339), leaf.NotAfter.Format(time.RFC3339))
	case now.After(leaf.NotAfter):
		c.log.Warn("the TLS certificate has expired", "file", c.certFile.Path, "expired", leaf.NotAfter)
	case c.current != nil:
		c.log.Info("reloaded the TLS certificate", "file", c.certFile.Path, "expires", leaf.NotAfter)
	}
	c.current = c.candidate
	return nil
}

// parsePair returns a certificate whose Leaf is set, regardless of GODEBUG.
func parsePair(chain, key string) (*tls.Certificate, error) {
	pair, err := tls.X509KeyPair([]byte(chain), []byte(key))
	if err == nil {
		pair.Leaf, err = x509.ParseCertificate(pair.Certificate[0])
	}
	return &pair, err
}

func validAt(c *x509.Certificate, now time.Time) bool {
	return !now.Before(c.NotBefore) && !now.After(c.NotAfter)
}

// cleanPEM returns the PEM blocks of a file in the canonical form that crypto/tls needs.
func cleanPEM(file []byte) (string, error) {
	blocks, err := input.PEM(file)
	var out strings.Builder
	for _, block := range blocks {
		if strings.Contains(block.Type, "ENCRYPTED") || block.Headers["DEK-Info"] != "" {
			return "", errors.New(`the private key is encrypted; remove its passphrase with "openssl pkey"`)
		}
		out.Write(pem.EncodeToMemory(block))
	}
	return out.String(), err
}
