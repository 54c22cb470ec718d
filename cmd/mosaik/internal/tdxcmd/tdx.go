// Package tdxcmd implements "mosaik tdx".
package tdxcmd

import (
	"bytes"
	"crypto/ed25519"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/cli"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/tickets/attest"
	"github.com/mosaik-go/mosaik/tickets/jwt"
	"github.com/mosaik-go/mosaik/tickets/tdx"
	"github.com/mosaik-go/mosaik/tickets/tdx/image"
)

// maxEvidenceBytes limits the size of a quote, event log or profile file.
const maxEvidenceBytes = 1 << 20

// maxImageBytes limits the size of a kernel, initrd or firmware file.
const maxImageBytes = 1 << 30

// tdxHost is the host that the commands examine when QUOTE is omitted. Tests substitute a fake.
type tdxHost struct {
	newAttester func() (attest.Attester, error)
	cmdlinePath string // path of the file that contains the kernel command line
}

// Command returns "mosaik tdx".
func Command() *cobra.Command { return tdxCommandOn(tdxHost{tdx.NewAttester, "/proc/cmdline"}) }

func tdxCommandOn(host tdxHost) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "tdx",
		Short: "Build images and check quotes for Intel TDX attestation (experimental)",
		Long: `A node in an Intel TDX guest can prove which program it runs. Attestation is experimental: it has
never run on real hardware.

  mosaik tdx build ./cmd/orders ...           build an image that runs one program
  mosaik tdx inspect                          show the measurements of this host
  mosaik tdx collateral FILE --from URL ...   fetch the collateral for verifying quotes

A profile lists the expected measurements of a program, and other nodes can require a match. See
docs/operate/attestation.md.`,
	}
	cmd.AddCommand(tdxInspectCommand(host), tdxLearnCommand(host), tdxCheckCommand(host), tdxCollateralCommand(time.Now), tdxMeasureCommand(), tdxBuildCommand())
	return cmd
}

// evidenceFlags select the source of the evidence and how it is verified.
type evidenceFlags struct {
	host            tdxHost
	log, collateral string
}

func (f *evidenceFlags) add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.log, "log", "", "`file` with the event log that belongs to QUOTE")
	cmd.Flags().StringVar(&f.collateral, "collateral", "", "collateral `file` or directory; enables the checks of firmware and revoked keys")
}

// load reads the quote from the file args[0], or requests a quote from this host if args is empty.
func (f *evidenceFlags) load(cmd *cobra.Command, args []string) (e attest.Evidence, q tdx.Quote, err error) {
	if len(args) == 0 {
		a, err := f.host.newAttester()
		if err == nil {
			e, err = a.Attest(cmd.Context(), [64]byte{})
		} else if !errors.Is(err, fs.ErrPermission) {
			err = fmt.Errorf("this host is not a TDX guest, or its kernel cannot attest; specify a QUOTE file\n%w", err)
		}
		if err != nil {
			return e, q, err
		}
	} else {
		e.Kind = tdx.Kind
		data, err := input.ReadFile(args[0], maxEvidenceBytes)
		if err != nil {
			return e, q, err
		}
		e.Quote = data
	}
	if f.log != "" {
		if e.Log, err = input.ReadFile(f.log, maxEvidenceBytes); err != nil {
			return e, q, err
		}
	}
	if q, err = tdx.Read(e.Quote); err != nil && len(args) > 0 {
		if looksLikeSNP(e.Quote) {
			err = errors.New("it looks like an AMD SEV-SNP report; this command reads only Intel TDX quotes")
		}
		err = fmt.Errorf("%s: %w", args[0], err)
	}
	return e, q, err
}

// looksLikeSNP reports whether b has the size, version and signature algorithm of an SEV-SNP report.
func looksLikeSNP(b []byte) bool {
	const size, algorithmOffset = 1184, 0x34
	if len(b) < size {
		return false
	}
	version := binary.LittleEndian.Uint32(b)
	return version >= 2 && version <= 5 && binary.LittleEndian.Uint32(b[algorithmOffset:]) == 1
}

// verify verifies the evidence as a node would, except that it accepts any report data.
func (f *evidenceFlags) verify(e attest.Evidence, q *tdx.Quote) (attest.Claims, error) {
	opt := tdx.ChainOnly()
	if f.collateral != "" {
		opt = tdx.Collateral(f.collateral)
	}
	v, err := tdx.NewVerifier(opt)
	if err != nil {
		return attest.Claims{}, err
	}
	return v.Verify(e, q.Report, time.Now())
}

// checkLog checks the --log file against the verified claims, which contain events only for the registers that the log
// reproduces. It returns an error if the log matches no register, and prints a warning if it matches only some.
func (f *evidenceFlags) checkLog(cmd *cobra.Command, c attest.Claims) error {
	if f.log == "" {
		return nil
	}
	if len(c.Events) == 0 {
		return fmt.Errorf("--log: %s is not the event log of this quote: it is from another boot, corrupt, or not an event log", f.log)
	}
	for _, name := range []string{"rtmr0", "rtmr1", "rtmr2", "rtmr3"} {
		if !allZero(c.Registers[name]) && !slices.ContainsFunc(c.Events, func(e attest.Event) bool { return e.Register == name }) {
			tdxWarn(cmd, "the event log does not match %s: it is from another boot, or the guest has extended the register since", name)
		}
	}
	return nil
}

func allZero(d attest.Digest) bool { return bytes.Equal(d, make([]byte, len(d))) }

// chainOnlyWarning lists the checks that are skipped without collateral.
const chainOnlyWarning = "firmware and revoked keys are not checked; specify the collateral with --collateral"

func tdxWarn(cmd *cobra.Command, format string, args ...any) {
	fmt.Fprintln(cmd.ErrOrStderr(), "warning:", fmt.Sprintf(format, args...))
}

// warnWithoutACPI prints a warning if the profile has no ACPI policy.
func warnWithoutACPI(cmd *cobra.Command, p attest.Profile, remedy string) {
	if p.ACPI == "" {
		tdxWarn(cmd, `the profile has no "acpi", so attest.Require rejects it without attest.AllowAnyACPI: %s`, remedy)
	}
}

// warnACPIOff prints a warning if the profile has acpi=off, because such an image cannot boot under TDX. A TDX guest
// has no 8259 interrupt controller, and Linux sets up the local APIC timer only if it finds the APIC in the ACPI
// tables.
func warnACPIOff(cmd *cobra.Command, p attest.Profile) {
	if p.ACPI == attest.ACPIOff {
		tdxWarn(cmd, `with acpi=off the image does not boot in a TDX guest, which then has no interrupt controller: build it with --acpi confined; see "mosaik tdx build --help"`)
	}
}

// inspection is the output of "mosaik tdx inspect --json".
type inspection struct {
	Version    int                      `json:"version"`
	Registers  map[string]attest.Digest `json:"registers"`
	Report     attest.Digest            `json:"report"`
	Model      string                   `json:"model"`
	Authority  string                   `json:"authority"`
	Machine    string                   `json:"machine"`
	Events     []attest.Event           `json:"events,omitempty"`
	Level      string                   `json:"level,omitempty"`
	Advisories []string                 `json:"advisories,omitempty"`
	Until      *time.Time               `json:"until,omitempty"`
	Refused    string                   `json:"refused,omitempty"`
}

func tdxInspectCommand(host tdxHost) *cobra.Command {
	flags := evidenceFlags{host: host}
	var asJSON bool
	cmd := &cobra.Command{
		Use:   "inspect [QUOTE]",
		Short: "Show a quote's measurements and platform, and whether nodes accept it",
		Long: `Shows the measurements and platform of a quote, and whether nodes accept it. QUOTE is a file; if it
is omitted, this host generates a quote. With --collateral, the command also checks the firmware and
revoked keys. The exit code is 0 even if the quote is rejected, so use "mosaik tdx check" in
scripts.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			e, q, err := flags.load(cmd, args)
			if err != nil {
				return err
			}
			i := inspection{Version: q.Version, Registers: q.Registers, Report: q.Report[:], Model: q.Model, Authority: q.Authority, Machine: q.Machine}
			if c, err := flags.verify(e, &q); err != nil {
				i.Refused = err.Error()
			} else if err := flags.checkLog(cmd, c); err != nil {
				return err
			} else {
				i.Events, i.Level, i.Advisories, i.Until = c.Events, c.Level, c.Advisories, &c.Until
			}
			if asJSON {
				enc := json.NewEncoder(cmd.OutOrStdout())
				enc.SetIndent("", "  ")
				return enc.Encode(i)
			}
			i.print(cmd.OutOrStdout(), flags.collateral != "")
			return nil
		},
	}
	flags.add(cmd)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

// print writes the inspection in human-readable form. It quotes strings from the evidence, which are untrusted.
func (i *inspection) print(out io.Writer, withCollateral bool) {
	line := func(name, format string, args ...any) {
		fmt.Fprintf(out, "%-15s "+format+"\n", append([]any{name}, args...)...)
	}
	line("quote", "version %d", i.Version)
	line("machine", "%s", i.Machine)
	line("processor", "model %s, with a key of %q", i.Model, i.Authority)
	for _, name := range slices.Sorted(maps.Keys(i.Registers)) {
		if r := i.Registers[name]; !allZero(r) {
			line(name, "%s", r)
		}
	}
	for _, e := range i.Events {
		line("  "+e.Register, "%s %q", e.Digest, e.Name)
	}
	switch {
	case i.Refused != "":
		line("rejected", "%s", i.Refused)
	case !withCollateral:
		line("accepted", "signed by Intel; %s", chainOnlyWarning)
	default:
		line("accepted", "the firmware is %s; valid until %s", i.Level, i.Until.UTC().Format(time.RFC3339))
	}
}

func tdxLearnCommand(host tdxHost) *cobra.Command {
	flags := evidenceFlags{host: host}
	var acpi, key string
	cmd := &cobra.Command{
		Use:   "learn NAME [QUOTE]",
		Short: "Print the profile of the program that is measured on this host or in QUOTE",
		Long: `Prints a profile that other nodes can require. NAME identifies the program and its version.

Run the command in a guest that you control and that you know has booted the right program. Use
--acpi to state what prevents the operator of another host from altering the program through ACPI
tables:

  off        The kernel command line has acpi=off. This is checked only if QUOTE is omitted.
  confined   The kernel does not run the code in the tables, or denies it access to its memory.
  measured   The tables become part of the profile. The profile then matches only guests whose
             memory size, processor count and devices produce the same tables.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			e, q, err := flags.load(cmd, args[1:])
			if err != nil {
				return err
			}
			c, err := flags.verify(e, &q)
			if err == nil {
				err = flags.checkLog(cmd, c)
			}
			if err == nil && attest.ACPI(acpi) == attest.ACPIOff {
				err = host.checkACPIOff(cmd, c, len(args) > 1)
			}
			if err != nil {
				return err
			}
			p := attest.Profile{Name: args[0], Kind: e.Kind, ACPI: attest.ACPI(acpi), Registers: make(map[string]attest.Digest)}
			for _, name := range []string{"mrtd", "rtmr1", "rtmr2"} {
				p.Registers[name] = c.Registers[name]
			}
			if p.ACPI == attest.ACPIMeasured {
				p.Steps = acpiTableSteps(c.Events)
				if p.Steps == nil {
					return errors.New("--acpi measured: there is no event log that lists the ACPI tables; with QUOTE, specify the log with --log")
				}
			}
			for _, event := range c.Events {
				if p.Registers[event.Register] != nil {
					p.Parts = append(p.Parts, event)
				}
			}
			warnWithoutACPI(cmd, p, "use --acpi off, confined or measured")
			return printProfile(cmd, p, key)
		},
	}
	flags.add(cmd)
	cmd.Flags().StringVar(&acpi, "acpi", "", "ACPI `policy`: off, confined or measured")
	cmd.Flags().StringVar(&key, "key", "", "`file` with the publisher's private key from \"mosaik ticket keygen\", to sign the profile")
	return cmd
}

// checkACPIOff returns an error if the guest is known to run without acpi=off. It prints a warning if the guest's
// command line is unavailable.
func (h tdxHost) checkACPIOff(cmd *cobra.Command, c attest.Claims, fromFile bool) error {
	if len(c.Events) > 0 {
		return errors.New("--acpi off: the guest has an event log, which the kernel gets from an ACPI table, so it does not run with acpi=off")
	}
	if fromFile {
		tdxWarn(cmd, "--acpi off is not checked: a quote does not show the kernel's command line; look for acpi=off in /proc/cmdline of the guest")
		return nil
	}
	line, err := input.ReadFile(h.cmdlinePath, maxEvidenceBytes)
	if err != nil {
		tdxWarn(cmd, "--acpi off is not checked: %v", err)
	} else if !image.IgnoresACPI(string(line)) {
		return fmt.Errorf("--acpi off: the command line in %s does not have acpi=off", h.cmdlinePath)
	}
	return nil
}

// acpiTableSteps returns the events in rtmr0 that measure ACPI tables. The other events in that register differ between
// hosts.
func acpiTableSteps(events []attest.Event) (steps []attest.Step) {
	index := 0
	for _, e := range events {
		if e.Register != "rtmr0" {
			continue
		}
		if e.Name == "ACPI tables" {
			steps = append(steps, attest.Step{Event: e, Place: index})
		}
		index++
	}
	return steps
}

// printProfile prints p as JSON. If key is not empty, the profile is signed with the key in that file.
func printProfile(cmd *cobra.Command, p attest.Profile, key string) error {
	data, err := marshalProfile(p, key)
	if err == nil {
		_, err = cmd.OutOrStdout().Write(data)
	}
	return err
}

// marshalProfile encodes p as JSON, signed with the key in the file key unless key is empty.
func marshalProfile(p attest.Profile, key string) ([]byte, error) {
	if key != "" {
		private, err := readPublisherKey(key)
		if err != nil {
			return nil, fmt.Errorf("--key: %w", err)
		}
		if p, err = p.Sign(private); err != nil {
			return nil, err
		}
	}
	data, err := json.MarshalIndent(p, "", "  ")
	if err == nil {
		_, err = attest.ParseProfile(data)
	}
	return append(data, '\n'), err
}

// readPublisherKey reads an Ed25519 private key in any format that package jwt supports.
func readPublisherKey(path string) (ed25519.PrivateKey, error) {
	data, err := input.ReadFile(path, maxEvidenceBytes)
	if err != nil {
		return nil, err
	}
	key, err := jwt.ParseKey(data)
	if err != nil {
		return nil, err
	}
	private, ok := key.Crypto().(ed25519.PrivateKey)
	if !ok {
		return nil, errors.New("not an EdDSA private key")
	}
	return private, nil
}

func tdxMeasureCommand() *cobra.Command {
	var firmware, kernel, initrd, commandLine, acpi, key string
	cmd := &cobra.Command{
		Use:   "measure NAME",
		Short: "Compute the profile of a program from its boot files",
		Long: `Computes the profile of a guest that QEMU boots from the given files, without running the guest.
NAME identifies the program and its version. The firmware must be OVMF.fd from the ovmf package of
Debian 13 or later.

With acpi=off in the command line, the profile states that ACPI tables cannot alter the program, but
the guest receives no timer interrupts under TDX. See "mosaik tdx build --help".`,
		RunE: func(cmd *cobra.Command, args []string) error {
			switch attest.ACPI(acpi) {
			case "", attest.ACPIOff, attest.ACPIConfined:
			case attest.ACPIMeasured:
				return errors.New("--acpi: the ACPI tables are unknown until the guest runs; create the profile in the guest; see \"mosaik tdx learn --help\"")
			default:
				return fmt.Errorf("--acpi: unknown policy %q: want confined", acpi)
			}
			f := image.Files{CommandLine: commandLine}
			for _, file := range []struct {
				flag, path string
				to         *[]byte
			}{{"firmware", firmware, &f.Firmware}, {"kernel", kernel, &f.Kernel}, {"initrd", initrd, &f.Initrd}} {
				if file.path == "" {
					return fmt.Errorf("--%s is missing", file.flag)
				}
				data, err := input.ReadFile(file.path, maxImageBytes)
				if err != nil {
					return err
				}
				*file.to = data
			}
			p, err := image.Measure(args[0], f)
			if err != nil {
				return err
			}
			if acpi == string(attest.ACPIOff) && p.ACPI != attest.ACPIOff {
				return errors.New("--acpi off: the command line does not have acpi=off")
			}
			if acpi != "" {
				p.ACPI = attest.ACPI(acpi)
			}
			warnWithoutACPI(cmd, p, "use --acpi confined if the kernel does not run the code in ACPI tables")
			warnACPIOff(cmd, p)
			return printProfile(cmd, p, key)
		},
	}
	cmd.Flags().StringVar(&firmware, "firmware", "", "`file` for QEMU's -bios")
	cmd.Flags().StringVar(&kernel, "kernel", "", "`file` for QEMU's -kernel")
	cmd.Flags().StringVar(&initrd, "initrd", "", "`file` for QEMU's -initrd")
	cmd.Flags().StringVar(&commandLine, "append", "", "`string` for QEMU's -append: the kernel command line")
	cli.AllowEmpty(cmd, "append")
	cmd.Flags().StringVar(&acpi, "acpi", "", "ACPI `policy`: confined, if the kernel denies code in ACPI tables access to its memory")
	cmd.Flags().StringVar(&key, "key", "", "`file` with the publisher's private key, to sign the profile")
	return cmd
}

func tdxCheckCommand(host tdxHost) *cobra.Command {
	flags := evidenceFlags{host: host}
	cmd := &cobra.Command{
		Use:   "check PROFILE [QUOTE]",
		Short: "Compare the measurements of this host or of QUOTE with a profile",
		Long: `Compares the measurements of this host, or the measurements in QUOTE, with the profile in the file
PROFILE. If they differ, the command reports the first difference and exits with code 1.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			data, err := input.ReadFile(args[0], maxEvidenceBytes)
			if err != nil {
				return err
			}
			p, err := attest.ParseProfile(data)
			if err != nil {
				return fmt.Errorf("%s: %w", args[0], err)
			}
			e, q, err := flags.load(cmd, args[1:])
			if err != nil {
				return err
			}
			c, err := flags.verify(e, &q)
			if err == nil {
				err = flags.checkLog(cmd, c)
			}
			if err == nil {
				err = p.Compare(e.Kind, c)
			}
			if err != nil {
				return err
			}
			warnWithoutACPI(cmd, p, `regenerate it with --acpi; see "mosaik tdx learn --help"`)
			if flags.collateral == "" {
				tdxWarn(cmd, chainOnlyWarning)
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "the program is %s\n", p.Name)
			return err
		},
	}
	flags.add(cmd)
	return cmd
}
