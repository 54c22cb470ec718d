package tdxcmd

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik/internal/base/fileutil"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/tickets/tdx"
)

// fetchTimeout is the timeout of each request to the collateral service.
const fetchTimeout = 30 * time.Second

func tdxCollateralCommand(now func() time.Time) *cobra.Command {
	s := &collateralService{client: &http.Client{Timeout: fetchTimeout}}
	var model, authority string
	var insecure bool
	cmd := &cobra.Command{
		Use:   "collateral FILE",
		Short: "Fetch Intel's collateral for a processor model, for nodes that verify quotes",
		Long: `Writes the collateral for one processor model to FILE. Collateral lists the current firmware and the
revoked keys. "mosaik tdx inspect" shows the model, and nodes report it if they lack its collateral.
To fetch the collateral from Intel:

  mosaik tdx collateral collateral.json --model 00a06f000000 \
    --from https://api.trustedservices.intel.com \
    --root-crl https://certificates.trustedservices.intel.com/IntelSGXRootCA.der

With your own caching service (PCCS), --root-crl is not needed. Collateral is valid for 30 days, so
run the command daily. FILE is replaced only if the new collateral is signed by Intel and has not
expired.

Intel publishes two lists of current firmware. The early list changes when a vulnerability is
published, and the standard list follows months later.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if s.baseURL == "" || model == "" {
				return errors.New("--from and --model are required")
			}
			if b, err := hex.DecodeString(model); err != nil || len(b) != 6 {
				return fmt.Errorf("--model: %q is not 12 hexadecimal digits", model)
			}
			if authority != "platform" && authority != "processor" {
				return fmt.Errorf("--ca: %q is neither platform nor processor", authority)
			}
			if s.update != "standard" && s.update != "early" {
				return fmt.Errorf("--update: %q is neither standard nor early", s.update)
			}
			if insecure {
				s.client.Transport = &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
			}
			data, err := s.fetch(cmd.Context(), strings.ToUpper(model), authority)
			if err != nil {
				return err
			}
			if err := replaceCollateral(args[0], data, now()); err != nil {
				return err
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s: collateral for model %s\n", args[0], strings.ToLower(model))
			return err
		},
	}
	cmd.Flags().StringVar(&s.baseURL, "from", "", "`URL` of the service")
	cmd.Flags().StringVar(&s.rootCRL, "root-crl", "", "`URL` of the revocation list of Intel's root CA, if the service does not provide it")
	cmd.Flags().StringVar(&model, "model", "", "processor `model` (FMSPC), as 12 hexadecimal digits")
	cmd.Flags().StringVar(&authority, "ca", "platform", "certificate `authority` that issued the processor's key: platform or processor")
	cmd.Flags().StringVar(&s.update, "update", "standard", "`list` of current firmware: standard or early")
	cmd.Flags().BoolVar(&insecure, "insecure", false, "do not verify the service's TLS certificate; Intel's signatures are still verified")
	return cmd
}

// replaceCollateral atomically replaces the file at path with data if data is valid collateral. Otherwise it leaves the
// file unchanged.
func replaceCollateral(path string, data []byte, now time.Time) error {
	// Verifiers ignore dot files in a collateral directory.
	tmp := filepath.Join(filepath.Dir(path), "."+filepath.Base(path)+".new")
	validate := func(tmp string) error {
		v, err := tdx.NewVerifier(tdx.Collateral(tmp))
		if err != nil {
			return err
		}
		return v.(interface{ CheckCollateral(time.Time) error }).CheckCollateral(now)
	}
	file := fileutil.AtomicFile{Path: path, TempPath: tmp, Perm: 0o644, Validate: validate}
	if err := file.WriteBytes(data); err != nil {
		return fmt.Errorf("%s was not changed: %w", path, err)
	}
	return nil
}

// collateralService is a client for Intel's collateral service or for a cache with the same API.
type collateralService struct {
	baseURL, rootCRL string
	update           string // "standard" or "early"
	client           *http.Client
}

// fetch downloads all parts of the collateral and returns them as one JSON object.
func (s *collateralService) fetch(ctx context.Context, model, authority string) ([]byte, error) {
	base := strings.TrimSuffix(s.baseURL, "/")
	out := make(map[string]string)
	tcb, identity := "/tdx/certification/v4/tcb?fmspc="+model, "/tdx/certification/v4/qe/identity"
	if s.update == "early" { // The services default to standard.
		tcb, identity = tcb+"&update=early", identity+"?update=early"
	}
	for _, part := range []struct{ name, path, in, header string }{
		{"tcb_info", tcb, "tcbInfo", "TCB-Info-Issuer-Chain"},
		{"qe_identity", identity, "enclaveIdentity", "SGX-Enclave-Identity-Issuer-Chain"},
	} {
		body, header, err := s.get(ctx, base+part.path)
		if err != nil {
			return nil, err
		}
		var response map[string]json.RawMessage
		var signature string
		if err = json.Unmarshal(body, &response); err == nil {
			err = json.Unmarshal(response["signature"], &signature)
		}
		if err != nil {
			return nil, fmt.Errorf("%s%s: the response is not %s with a signature: %w", base, part.path, part.in, err)
		}
		out[part.name], out[part.name+"_signature"] = string(response[part.in]), signature
		if out[part.name+"_issuer_chain"], err = issuerChain(header, part.header, "SGX-"+part.header); err != nil {
			return nil, fmt.Errorf("%s%s: %w", base, part.path, err)
		}
	}
	body, header, err := s.get(ctx, base+"/sgx/certification/v4/pckcrl?encoding=der&ca="+authority)
	if err == nil {
		out["pck_crl"] = crlToHex(body)
		out["pck_crl_issuer_chain"], err = issuerChain(header, "SGX-PCK-CRL-Issuer-Chain")
	}
	if err != nil {
		return nil, err
	}
	root := cmp.Or(s.rootCRL, base+"/sgx/certification/v4/rootcacrl")
	if body, _, err = s.get(ctx, root); err != nil && s.rootCRL == "" {
		err = fmt.Errorf("%w; Intel's own service does not provide it; use --root-crl", err)
	}
	if err != nil {
		return nil, err
	}
	out["root_ca_crl"] = crlToHex(body)
	return json.MarshalIndent(out, "", "  ")
}

func (s *collateralService) get(ctx context.Context, from string) ([]byte, http.Header, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, from, nil)
	if err != nil {
		return nil, nil, err
	}
	response, err := s.client.Do(req)
	if err != nil {
		return nil, nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, nil, fmt.Errorf("%s: %s", from, response.Status)
	}
	body, err := input.ReadAll(response.Body, maxEvidenceBytes)
	if err != nil {
		err = fmt.Errorf("%s: %w", from, err)
	}
	return body, response.Header, err
}

// issuerChain returns the certificate chain from the first of the named headers that is present.
func issuerChain(h http.Header, names ...string) (string, error) {
	for _, name := range names {
		if text := h.Get(name); text != "" {
			return url.PathUnescape(text)
		}
	}
	return "", fmt.Errorf("the response has no header %s", names[0])
}

// crlToHex returns a certificate revocation list in hexadecimal. Some services already return it in that encoding.
func crlToHex(crl []byte) string {
	if plain := strings.TrimSpace(string(crl)); plain != "" {
		if _, err := hex.DecodeString(plain); err == nil {
			return plain
		}
	}
	return hex.EncodeToString(crl)
}
