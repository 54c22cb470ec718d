package web

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"log/slog"
	"math/big"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// selfSigned returns a certificate with a serial number, and its key.
func selfSigned(t *testing.T, serial int64) (cert, key string) {
	public, private, _ := ed25519.GenerateKey(nil)
	template := &x509.Certificate{SerialNumber: big.NewInt(serial), NotAfter: time.Now().Add(time.Hour)}
	encode := func(kind string, der []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
	}
	return encode("CERTIFICATE", noError[[]byte](t)(x509.CreateCertificate(rand.Reader, template, template, public, private))),
		encode("PRIVATE KEY", noError[[]byte](t)(x509.MarshalPKCS8PrivateKey(private)))
}

func TestCertificateReload(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		certFile, keyFile := filepath.Join(t.TempDir(), "cert.pem"), filepath.Join(t.TempDir(), "key.pem")
		write := func(cert, key string) {
			for file, text := range map[string]string{certFile: cert, keyFile: key} {
				if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}
		}
		cert1, key1 := selfSigned(t, 1)
		cert2, key2 := selfSigned(t, 2)
		write(cert1, key2)
		if _, err := TLSConfig(certFile, keyFile, nil); err == nil || !strings.Contains(err.Error(), "does not match") {
			t.Errorf("a certificate with another key: %v", err)
		}
		write(cert1, key1)
		var log bytes.Buffer
		config := noError[*tls.Config](t)(TLSConfig(certFile, keyFile, slog.New(slog.NewTextHandler(&log, nil))))
		for i, step := range []struct {
			cert, key string
			serial    int64
		}{
			{cert2, key1, 1}, {cert2, key1, 1}, {"", key2, 1}, {cert2 + cert1[:100], key2, 1},
			{"\ufeff" + strings.ReplaceAll(cert2, "\n", " \r\n  "), key2, 2}, {key1 + cert1, key1 + cert1, 1},
		} {
			write(step.cert, step.key)
			time.Sleep(time.Second)
			if got := noError[*tls.Certificate](t)(config.GetCertificate(nil)).Leaf.SerialNumber.Int64(); got != step.serial {
				t.Errorf("step %d: got certificate %d, want %d", i, got, step.serial)
			}
		}
		if n := strings.Count(log.String(), "level=WARN"); n != 3 {
			t.Errorf("got %d warnings, want one for each cause:\n%s", n, &log)
		}
	})
}
