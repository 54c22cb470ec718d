package tdxcmd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/cli"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/guest"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/tickets/attest"
)

func tdxBuildCommand() *cobra.Command {
	var s guest.Spec
	var out, key, acpi string
	var files []string
	cmd := &cobra.Command{
		Use:   "build PROGRAM",
		Short: "Build a guest image that runs one program, and its profile",
		Long: `Builds an image that runs PROGRAM in a TDX guest under QEMU. The output directory contains the
kernel, the initrd, the firmware, the profile for other nodes to require, and the start script
run.sh. PROGRAM is a Go package such as ./cmd/orders, or a static executable. The kernel and the
firmware come from packages of Debian 13 or later; a newer kernel also works:

  apt-get download ovmf linux-image-6.12.117+deb13-cloud-amd64
  mosaik tdx build ./cmd/orders --name "orders 1.4.2" --out image --acpi confined \
    --kernel linux-image-*.deb --firmware ovmf_*.deb

The host supplies the ACPI tables, and Linux normally runs the code in them. With --acpi confined
the kernel finds its interrupt controllers in the tables, but does not start the interpreter for
that code. Without the flag the kernel runs with acpi=off, and the image boots only under emulation.

The build is reproducible on any host with the same versions of Go and mosaik. It needs the Go
module proxy, or a module cache from an earlier build, for the DHCP library of the guest's init.

The guest gets its address by DHCP, has no disk, and shuts down when the program exits. To test the
image under emulation, run EMULATE=1 image/run.sh.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			for flag, value := range map[string]string{"name": s.Name, "kernel": s.Kernel, "firmware": s.Firmware, "out": out} {
				if value == "" {
					return fmt.Errorf("--%s is missing", flag)
				}
			}
			switch attest.ACPI(acpi) {
			case "":
			case attest.ACPIConfined:
				s.Confined = true
				if !cmd.Flags().Changed("append") {
					s.CommandLine = guest.BaseCommandLine
				}
			default:
				return fmt.Errorf("--acpi: unknown policy %q: want confined", acpi)
			}
			s.Files = make(map[string][]byte)
			for _, f := range files {
				guestPath, hostPath, ok := strings.Cut(f, "=")
				if !ok {
					return fmt.Errorf("--file: %q is not PATH=FILE", f)
				}
				data, err := input.ReadFile(hostPath, maxImageBytes)
				if err != nil {
					return err
				}
				s.Files[guestPath] = data
			}
			var err error
			if s.Program, err = loadOrCompile(cmd.Context(), cmd.ErrOrStderr(), args[0]); err != nil {
				return err
			}
			fmt.Fprintln(cmd.ErrOrStderr(), "compiling the guest's init process")
			if s.Init, err = compileInit(cmd.Context()); err != nil {
				return err
			}
			fmt.Fprintln(cmd.ErrOrStderr(), "unpacking the kernel and the firmware, and building the initrd")
			image, err := guest.Build(s)
			if err != nil {
				return err
			}
			warnWithoutACPI(cmd, image.Profile, "use --acpi confined")
			warnACPIOff(cmd, image.Profile)
			profile, err := marshalProfile(image.Profile, key)
			if err != nil {
				return err
			}
			if err := image.Write(out, profile, map[string][]byte{"program": s.Program, "init": s.Init}); err != nil {
				return err
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s: image of %s; its profile is %s\n", out, s.Name, filepath.Join(out, "profile.json"))
			return err
		},
	}
	cmd.Flags().StringVar(&s.Name, "name", "", "`name` and version of the program, for the profile")
	cmd.Flags().StringVar(&out, "out", "", "output `directory`")
	cmd.Flags().StringVar(&s.Kernel, "kernel", "", "kernel `file`: a Debian package linux-image-*-cloud-amd64, or a kernel that needs no modules")
	cmd.Flags().StringVar(&s.Firmware, "firmware", "", "firmware `file`: the Debian package ovmf, or its OVMF.fd")
	cmd.Flags().StringArrayVar(&s.Args, "arg", nil, "`argument` of the program; may be repeated")
	cmd.Flags().StringArrayVar(&s.Env, "env", nil, "environment variable for the program, as `NAME=VALUE`; may be repeated")
	cmd.Flags().StringArrayVar(&files, "file", nil, "additional file for the guest, as `PATH=FILE`; may be repeated")
	cmd.Flags().StringVar(&s.CommandLine, "append", guest.CommandLine, "kernel command line")
	cmd.Flags().StringVar(&acpi, "acpi", "", "ACPI `policy`: confined replaces acpi=off, so that the image boots in a TDX guest")
	cli.AllowEmpty(cmd, "append", "arg")
	cmd.Flags().StringVar(&key, "key", "", "`file` with the publisher's private key, to sign the profile")
	return cmd
}

// loadOrCompile returns the executable for program. It reads an executable file, and compiles a Go package or source
// file.
func loadOrCompile(ctx context.Context, progress io.Writer, program string) ([]byte, error) {
	if info, err := os.Stat(program); err == nil && info.Mode().IsRegular() && !strings.HasSuffix(program, ".go") {
		return input.ReadFile(program, maxImageBytes)
	}
	fmt.Fprintf(progress, "compiling %s for the guest; the first build can take minutes\n", program)
	return compile(ctx, ".", program)
}

// compileInit compiles the guest's init process from its embedded source. The go command downloads the pinned DHCP
// library unless it is in the module cache.
func compileInit(ctx context.Context) (binary []byte, err error) {
	dir, err := os.MkdirTemp("", "mosaik-init-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if err := guest.WriteInitModule(dir); err != nil {
		return nil, err
	}
	return compile(ctx, dir, ".", "GOWORK=off", "GOFLAGS=-mod=readonly")
}

// compile compiles a Go package for the guest. The build is reproducible: the result depends only on the source and the
// Go version.
func compile(ctx context.Context, dir, program string, env ...string) (binary []byte, err error) {
	out, err := os.MkdirTemp("", "mosaik-build-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(out)) }()
	file := filepath.Join(out, "program")
	cmd := exec.CommandContext(ctx, "go", "build", "-trimpath", "-buildvcs=false", "-ldflags=-s -w -buildid=", "-o", file, program)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOOS=linux", "GOARCH=amd64", "GOAMD64=v1", "GOFLAGS=", "GOEXPERIMENT=")
	cmd.Env = append(cmd.Env, env...)
	if output, err := cmd.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("compile %s: %w\n%s", program, err, bytes.TrimSpace(output))
	}
	return input.ReadFile(file, maxImageBytes)
}
