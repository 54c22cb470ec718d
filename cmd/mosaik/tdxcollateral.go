package main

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
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik/internal/input"
	"github.com/mosaik-go/mosaik/internal/platform"
	"github.com/mosaik-go/mosaik/tickets/tdx"
)

// fetchTimeout bounds one request for a part of the collateral.
const fetchTimeout = 30 * time.Second

func tdxCollateralCommand(now func() time.Time) *cobra.Command {
	s := &collateralService{client: &http.Client{Timeout: fetchTimeout}}
	var model, authority string
	var insecure bool
	cmd := &cobra.Command{
		Use:   "collateral FILE",
		Short: "Fetch what Intel says about a model of processor, for nodes that check proofs",
		Long: `Writes to FILE which firmware is current and which keys are revoked, for one model of processor.
"mosaik tdx inspect" shows the model, and so do nodes that have no collateral for it. From Intel:

  mosaik tdx collateral collateral.json --model 00a06f000000 \
    --from https://api.trustedservices.intel.com \
    --root-crl https://certificates.trustedservices.intel.com/IntelSGXRootCA.der

From a caching service (PCCS) of your own, --root-crl is not needed. Run it each day: the content
is valid for 30 days. FILE is replaced only if Intel has signed the new content, and it has not
expired.

Intel publishes two lists of current firmware. The early list changes when a vulnerability is
published, and the standard list follows it months later.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if s.from == "" || model == "" {
				return errors.New("--from and --model are needed")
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
			text, err := s.fetch(cmd.Context(), strings.ToUpper(model), authority)
			if err != nil {
				return err
			}
			if err := replaceCollateral(args[0], text, now()); err != nil {
				return err
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s: collateral for model %s\n", args[0], strings.ToLower(model))
			return err
		},
	}
	cmd.Flags().StringVar(&s.from, "from", "", "`URL` of the service")
	cmd.Flags().StringVar(&s.rootCRL, "root-crl", "", "`URL` of the keys that Intel's root has revoked, if the service has no copy")
	cmd.Flags().StringVar(&model, "model", "", "`model` of the processor (FMSPC), 12 digits")
	cmd.Flags().StringVar(&authority, "ca", "platform", "`authority` that issued the processor's key: platform, or processor")
	cmd.Flags().StringVar(&s.update, "update", "standard", "`list` of current firmware: standard or early")
	cmd.Flags().BoolVar(&insecure, "insecure", false, "accept any TLS certificate of the service; Intel's signatures are checked all the same")
	return cmd
}

// replaceCollateral writes a file if its content can be used, and leaves the old one otherwise.
func replaceCollateral(path string, text []byte, now time.Time) error {
	fresh := filepath.Join(filepath.Dir(path), "."+filepath.Base(path)+".new") // nodes that read the folder ignore it
	if err := os.WriteFile(fresh, text, 0o644); err != nil {
		return err
	}
	v, err := tdx.NewVerifier(tdx.Collateral(fresh))
	if err == nil {
		err = v.(interface{ CheckCollateral(time.Time) error }).CheckCollateral(now)
	}
	if err == nil {
		err = platform.RenameSynced(fresh, path)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("%s stays as it was: %w", path, err), os.Remove(fresh))
	}
	return nil
}

// collateralService is Intel's service, or a cache with the same interface.
type collateralService struct {
	from, rootCRL string
	update        string // "standard" or "early"
	client        *http.Client
}

// fetch returns the collateral as one JSON text.
func (s *collateralService) fetch(ctx context.Context, model, authority string) ([]byte, error) {
	base := strings.TrimSuffix(s.from, "/")
	out := make(map[string]string)
	tcb, identity := "/tdx/certification/v4/tcb?fmspc="+model, "/tdx/certification/v4/qe/identity"
	if s.update == "early" { // The services default to standard.
		tcb, identity = tcb+"&update=early", identity+"?update=early"
	}
	for _, part := range []struct{ name, path, in, header string }{
		{"tcb_info", tcb, "tcbInfo", "TCB-Info-Issuer-Chain"},
		{"qe_identity", identity, "enclaveIdentity", "SGX-Enclave-Identity-Issuer-Chain"},
	} {
		text, header, err := s.get(ctx, base+part.path)
		if err != nil {
			return nil, err
		}
		var answer map[string]json.RawMessage
		var signature string
		if err = json.Unmarshal(text, &answer); err == nil {
			err = json.Unmarshal(answer["signature"], &signature)
		}
		if err != nil {
			return nil, fmt.Errorf("%s%s: the answer is not %s with a signature: %w", base, part.path, part.in, err)
		}
		out[part.name], out[part.name+"_signature"] = string(answer[part.in]), signature
		if out[part.name+"_issuer_chain"], err = chainIn(header, part.header, "SGX-"+part.header); err != nil {
			return nil, fmt.Errorf("%s%s: %w", base, part.path, err)
		}
	}
	text, header, err := s.get(ctx, base+"/sgx/certification/v4/pckcrl?encoding=der&ca="+authority)
	if err == nil {
		out["pck_crl"] = digits(text)
		out["pck_crl_issuer_chain"], err = chainIn(header, "SGX-PCK-CRL-Issuer-Chain")
	}
	if err != nil {
		return nil, err
	}
	root := cmp.Or(s.rootCRL, base+"/sgx/certification/v4/rootcacrl")
	if text, _, err = s.get(ctx, root); err != nil && s.rootCRL == "" {
		err = fmt.Errorf("%w; Intel's own service does not have it: use --root-crl", err)
	}
	if err != nil {
		return nil, err
	}
	out["root_ca_crl"] = digits(text)
	return json.MarshalIndent(out, "", "  ")
}

func (s *collateralService) get(ctx context.Context, from string) ([]byte, http.Header, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, from, nil)
	if err != nil {
		return nil, nil, err
	}
	answer, err := s.client.Do(req)
	if err != nil {
		return nil, nil, err
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		return nil, nil, fmt.Errorf("%s: %s", from, answer.Status)
	}
	text, err := input.ReadAll(answer.Body, maxEvidence)
	if err != nil {
		err = fmt.Errorf("%s: %w", from, err)
	}
	return text, answer.Header, err
}

// chainIn returns the certificates in the first of these headers that there is.
func chainIn(h http.Header, names ...string) (string, error) {
	for _, name := range names {
		if text := h.Get(name); text != "" {
			return url.PathUnescape(text)
		}
	}
	return "", fmt.Errorf("the answer has no header %s", names[0])
}

// digits returns a list of revoked keys as hexadecimal digits, which some services use themselves.
func digits(text []byte) string {
	if plain := strings.TrimSpace(string(text)); plain != "" {
		if _, err := hex.DecodeString(plain); err == nil {
			return plain
		}
	}
	return hex.EncodeToString(text)
}
