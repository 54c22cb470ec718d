package main

import (
	"bytes"
	"crypto/ed25519"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik/internal/input"
	"github.com/mosaik-go/mosaik/tickets/attest"
	"github.com/mosaik-go/mosaik/tickets/jwt"
	"github.com/mosaik-go/mosaik/tickets/tdx"
	"github.com/mosaik-go/mosaik/tickets/tdx/image"
)

// maxEvidence bounds the files of quotes, event logs and profiles, in bytes.
const maxEvidence = 1 << 20

// maxImage bounds a kernel, an initrd and a firmware, in bytes.
const maxImage = 1 << 30

// tdxMachine is the machine that commands examine if they get no QUOTE. Tests replace it.
type tdxMachine struct {
	newAttester func() (attest.Attester, error)
	commandLine string // path of the file with the kernel's command line
}

func tdxCommand() *cobra.Command { return tdxCommandOn(tdxMachine{tdx.NewAttester, "/proc/cmdline"}) }

func tdxCommandOn(m tdxMachine) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "tdx",
		Short: "Explain and check proofs of Intel TDX: which program a machine runs (experimental)",
		Long: `Nodes in guests with Intel TDX can prove which program they run. Attestation is experimental: it
has never run on real hardware.

  mosaik tdx build ./cmd/orders ...           an image that runs one program and can prove it
  mosaik tdx inspect                          what this machine proves
  mosaik tdx collateral FILE --from URL ...   what Intel says of a processor, for nodes that check

The profile of a program says what it measures, and other nodes require it. docs/attestation.md
has more.`,
	}
	cmd.AddCommand(tdxInspectCommand(m), tdxLearnCommand(m), tdxCheckCommand(m), tdxCollateralCommand(time.Now), tdxMeasureCommand(), tdxBuildCommand())
	return cmd
}

// evidenceFlags say where evidence comes from, and how it is verified.
type evidenceFlags struct {
	machine         tdxMachine
	log, collateral string
}

func (f *evidenceFlags) add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.log, "log", "", "`file` with the event log that belongs to QUOTE")
	cmd.Flags().StringVar(&f.collateral, "collateral", "", "`file` or folder with collateral: check the firmware and revoked keys, too")
}

// evidence reads a quote from a file or, without one, gets it from this machine.
func (f *evidenceFlags) evidence(cmd *cobra.Command, args []string) (e attest.Evidence, q tdx.Quote, err error) {
	if len(args) == 0 {
		a, err := f.machine.newAttester()
		if err == nil {
			e, err = a.Attest(cmd.Context(), [64]byte{})
		} else if !errors.Is(err, fs.ErrPermission) {
			err = fmt.Errorf("this machine is not a TDX guest, or its kernel cannot attest: give a QUOTE file\n%w", err)
		}
		if err != nil {
			return e, q, err
		}
	} else {
		e.Kind = tdx.Kind
		text, err := input.ReadFile(args[0], maxEvidence)
		if err != nil {
			return e, q, err
		}
		e.Quote = decoded(text)
	}
	if f.log != "" {
		if e.Log, err = input.ReadFile(f.log, maxEvidence); err != nil {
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

// looksLikeSNP reports whether a file has the size, a version and the signature algorithm of an SEV-SNP report.
func looksLikeSNP(b []byte) bool {
	const size, atAlgorithm = 1184, 0x34
	if len(b) < size {
		return false
	}
	version := binary.LittleEndian.Uint32(b)
	return version >= 2 && version <= 5 && binary.LittleEndian.Uint32(b[atAlgorithm:]) == 1
}

// decoded returns a quote that is a file of bytes, hexadecimal digits or base64.
func decoded(text []byte) []byte {
	if len(text) > 1 && (text[0] == 4 || text[0] == 5) && text[1] == 0 { // the version
		return text
	}
	digits := strings.Join(strings.Fields(input.Setting(string(text))), "")
	if b, err := hex.DecodeString(strings.TrimPrefix(digits, "0x")); err == nil {
		return b
	}
	if b, err := base64.StdEncoding.DecodeString(digits); err == nil {
		return b
	}
	return text
}

// verify checks evidence as nodes do, but for what it was made for.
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

// checkLog compares the file of --log with verified claims, which have events only for the registers that the log leads to.
// It fails if the log matches no register, and warns if it matches only some.
func (f *evidenceFlags) checkLog(cmd *cobra.Command, c attest.Claims) error {
	if f.log == "" {
		return nil
	}
	if len(c.Events) == 0 {
		return fmt.Errorf("--log: %s is not the event log of this quote: it is from another boot, damaged, or not an event log", f.log)
	}
	for _, name := range []string{"rtmr0", "rtmr1", "rtmr2", "rtmr3"} {
		if !allZero(c.Registers[name]) && !slices.ContainsFunc(c.Events, func(e attest.Event) bool { return e.Register == name }) {
			tdxWarn(cmd, "the event log does not match %s: it is from another boot, or the guest has extended the register since", name)
		}
	}
	return nil
}

func allZero(d attest.Digest) bool { return bytes.Equal(d, make([]byte, len(d))) }

// chainOnly says what a verification without collateral leaves out.
const chainOnly = "firmware and revoked keys are not checked: give the collateral with --collateral"

func tdxWarn(cmd *cobra.Command, format string, args ...any) {
	fmt.Fprintln(cmd.ErrOrStderr(), "warning:", fmt.Sprintf(format, args...))
}

// warnWithoutACPI warns about a profile that says nothing about ACPI tables.
func warnWithoutACPI(cmd *cobra.Command, p attest.Profile, remedy string) {
	if p.ACPI == "" {
		tdxWarn(cmd, `the profile has no "acpi", so attest.Require refuses it without attest.AllowAnyACPI: %s`, remedy)
	}
}

// warnACPIOff warns about the profile of an image that cannot run under TDX. A TDX guest has no 8259 interrupt controller,
// and Linux sets up the timer of the local APIC only if it finds the APIC in the ACPI tables.
func warnACPIOff(cmd *cobra.Command, p attest.Profile) {
	if p.ACPI == attest.ACPIOff {
		tdxWarn(cmd, `with acpi=off the image does not boot in a TDX guest, which then has no interrupt controller: use "mosaik tdx build --acpi confined"`)
	}
}

// inspection is what "mosaik tdx inspect --json" prints.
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

func tdxInspectCommand(m tdxMachine) *cobra.Command {
	flags := evidenceFlags{machine: m}
	var asJSON bool
	cmd := &cobra.Command{
		Use:   "inspect [QUOTE]",
		Short: "Explain a quote: what it measures, on which machine, and why it is refused",
		Long: `Explains a quote: what it measures, on which machine, and why nodes refuse it. QUOTE is a file;
without it this machine makes one. With --collateral the firmware and revoked keys are checked,
too. The exit code is 0 also for a quote that nodes refuse: in scripts use "mosaik tdx check".`,
		RunE: func(cmd *cobra.Command, args []string) error {
			e, q, err := flags.evidence(cmd, args)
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

// print shows a quote as text. Texts in it are untrusted, so they are quoted.
func (i *inspection) print(out io.Writer, checked bool) {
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
		line("refused", "%s", i.Refused)
	case !checked:
		line("accepted", "Intel has signed it; %s", chainOnly)
	default:
		line("accepted", "the firmware is %s; this holds until %s", i.Level, i.Until.UTC().Format(time.RFC3339))
	}
}

func tdxLearnCommand(m tdxMachine) *cobra.Command {
	flags := evidenceFlags{machine: m}
	var acpi, key string
	cmd := &cobra.Command{
		Use:   "learn NAME [QUOTE]",
		Short: "Print the profile of the program that this machine runs, or that QUOTE is of",
		Long: `Prints a profile for nodes that require this program. NAME is of the program and its version.

Run it on a machine of your own, where you know that the right program was booted. Say with --acpi
what keeps the owner of another machine from changing the program through ACPI tables:

  off        the kernel's command line has acpi=off; this is checked only without QUOTE
  confined   the kernel does not run the code in the tables, or keeps that code from its memory
  measured   nothing else does: the tables become part of the profile. It then fits only
             machines whose memory size, number of processors and devices give the same tables`,
		RunE: func(cmd *cobra.Command, args []string) error {
			e, q, err := flags.evidence(cmd, args[1:])
			if err != nil {
				return err
			}
			c, err := flags.verify(e, &q)
			if err == nil {
				err = flags.checkLog(cmd, c)
			}
			if err == nil && attest.ACPI(acpi) == attest.ACPIOff {
				err = m.checkACPIOff(cmd, c, len(args) > 1)
			}
			if err != nil {
				return err
			}
			p := attest.Profile{Name: args[0], Kind: e.Kind, ACPI: attest.ACPI(acpi), Registers: make(map[string]attest.Digest)}
			for _, name := range []string{"mrtd", "rtmr1", "rtmr2"} {
				p.Registers[name] = c.Registers[name]
			}
			if p.ACPI == attest.ACPIMeasured {
				if p.Steps = tables(c.Events); p.Steps == nil {
					return errors.New("--acpi measured: there is no event log that shows the tables; with QUOTE, give it with --log")
				}
			}
			for _, event := range c.Events {
				if p.Registers[event.Register] != nil {
					p.Parts = append(p.Parts, event)
				}
			}
			warnWithoutACPI(cmd, p, "give --acpi off, confined or measured")
			return printProfile(cmd, p, key)
		},
	}
	flags.add(cmd)
	cmd.Flags().StringVar(&acpi, "acpi", "", "`off`, confined or measured, see above")
	cmd.Flags().StringVar(&key, "key", "", "`file` with the publisher's private key, as \"mosaik ticket keygen\" writes it: sign the profile")
	return cmd
}

// checkACPIOff fails if the guest is known to run without acpi=off, and warns if its command line is not known.
func (m tdxMachine) checkACPIOff(cmd *cobra.Command, c attest.Claims, fromFile bool) error {
	if len(c.Events) > 0 {
		return errors.New("--acpi off: the guest has an event log, which the kernel gets from an ACPI table: it does not run with acpi=off")
	}
	if fromFile {
		tdxWarn(cmd, "--acpi off is not checked: a quote does not show the kernel's command line; look for acpi=off in /proc/cmdline of the guest")
		return nil
	}
	line, err := input.ReadFile(m.commandLine, maxEvidence)
	if err != nil {
		tdxWarn(cmd, "--acpi off is not checked: %v", err)
	} else if !image.IgnoresACPI(string(line)) {
		return fmt.Errorf("--acpi off: the command line in %s does not have acpi=off", m.commandLine)
	}
	return nil
}

// tables returns the ACPI tables that a machine has measured. The rest of their register differs between machines.
func tables(events []attest.Event) (steps []attest.Step) {
	place := 0
	for _, e := range events {
		if e.Register != "rtmr0" {
			continue
		}
		if e.Name == "ACPI tables" {
			steps = append(steps, attest.Step{Event: e, Place: place})
		}
		place++
	}
	return steps
}

// printProfile prints a profile, signed if there is a key file.
func printProfile(cmd *cobra.Command, p attest.Profile, key string) error {
	text, err := profileText(p, key)
	if err == nil {
		_, err = cmd.OutOrStdout().Write(text)
	}
	return err
}

func profileText(p attest.Profile, key string) ([]byte, error) {
	if key != "" {
		private, err := readPublisher(key)
		if err != nil {
			return nil, fmt.Errorf("--key: %w", err)
		}
		if p, err = p.Sign(private); err != nil {
			return nil, err
		}
	}
	text, err := json.MarshalIndent(p, "", "  ")
	if err == nil {
		_, err = attest.ParseProfile(text)
	}
	return append(text, '\n'), err
}

// readPublisher reads an Ed25519 private key in any form that package jwt reads.
func readPublisher(path string) (ed25519.PrivateKey, error) {
	text, err := input.ReadFile(path, maxEvidence)
	if err != nil {
		return nil, err
	}
	key, err := jwt.ParseKey(text)
	if err != nil {
		return nil, err
	}
	private, ok := key.Crypto().(ed25519.PrivateKey)
	if !ok {
		return nil, errors.New("want a private key for EdDSA")
	}
	return private, nil
}

func tdxMeasureCommand() *cobra.Command {
	var firmware, kernel, initrd, commandLine, acpi, key string
	cmd := &cobra.Command{
		Use:   "measure NAME",
		Short: "Compute the profile of a program from the files that its machine is booted with",
		Long: `Computes the profile of a machine that QEMU boots with these files, without such a machine. NAME
is of the program and its version. The firmware is OVMF.fd of Debian 13 or later (package ovmf).

With acpi=off in the command line, the profile says that ACPI tables cannot change the program, but
the guest gets no timer interrupts under TDX. See "mosaik tdx build --help".`,
		RunE: func(cmd *cobra.Command, args []string) error {
			switch attest.ACPI(acpi) {
			case "", attest.ACPIOff, attest.ACPIConfined:
			case attest.ACPIMeasured:
				return errors.New("--acpi: the tables are not known before the machine runs: use \"mosaik tdx learn\" there")
			default:
				return fmt.Errorf("--acpi: %q is not confined", acpi)
			}
			f := image.Files{CommandLine: commandLine}
			for _, file := range []struct {
				flag, path string
				to         *[]byte
			}{{"firmware", firmware, &f.Firmware}, {"kernel", kernel, &f.Kernel}, {"initrd", initrd, &f.Initrd}} {
				if file.path == "" {
					return fmt.Errorf("--%s is missing", file.flag)
				}
				text, err := input.ReadFile(file.path, maxImage)
				if err != nil {
					return err
				}
				*file.to = text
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
			warnWithoutACPI(cmd, p, "give --acpi confined if the kernel does not run the code in ACPI tables")
			warnACPIOff(cmd, p)
			return printProfile(cmd, p, key)
		},
	}
	cmd.Flags().StringVar(&firmware, "firmware", "", "`file` for -bios")
	cmd.Flags().StringVar(&kernel, "kernel", "", "`file` for -kernel")
	cmd.Flags().StringVar(&initrd, "initrd", "", "`file` for -initrd")
	cmd.Flags().StringVar(&commandLine, "append", "", "`text` for -append: the kernel's command line")
	mayBeEmpty(cmd, "append")
	cmd.Flags().StringVar(&acpi, "acpi", "", "\"`confined`\" if the kernel keeps code in ACPI tables from its memory")
	cmd.Flags().StringVar(&key, "key", "", "`file` with the publisher's private key: sign the profile")
	return cmd
}

func tdxCheckCommand(m tdxMachine) *cobra.Command {
	flags := evidenceFlags{machine: m}
	cmd := &cobra.Command{
		Use:   "check PROFILE [QUOTE]",
		Short: "Compare this machine, or what QUOTE is of, with a profile",
		Long: `Compares this machine, or the one that QUOTE is of, with the profile in a file, and names the
first part that differs. The exit code is 1 if one does.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			text, err := input.ReadFile(args[0], maxEvidence)
			if err != nil {
				return err
			}
			p, err := attest.ParseProfile(text)
			if err != nil {
				return fmt.Errorf("%s: %w", args[0], err)
			}
			e, q, err := flags.evidence(cmd, args[1:])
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
			warnWithoutACPI(cmd, p, `make it again with "mosaik tdx learn --acpi"`)
			if flags.collateral == "" {
				tdxWarn(cmd, chainOnly)
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "the program is %s\n", p.Name)
			return err
		},
	}
	flags.add(cmd)
	return cmd
}
