package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/guest"
	"github.com/mosaik-go/mosaik/internal/input"
	"github.com/mosaik-go/mosaik/tickets/attest"
)

func tdxBuildCommand() *cobra.Command {
	var s guest.Spec
	var out, key, acpi string
	var files []string
	cmd := &cobra.Command{
		Use:   "build PROGRAM",
		Short: "Build an image that runs one program and can prove it, with its profile",
		Long: `Builds what QEMU boots to run PROGRAM in a guest with TDX: kernel, initrd and firmware, with the
profile that other nodes require, and run.sh to start it. PROGRAM is a Go package such as
./cmd/orders, or a static executable. The kernel and the firmware are packages of Debian 13 or
later:

  apt-get download ovmf linux-image-6.12.117+deb13-cloud-amd64   # or a newer one
  mosaik tdx build ./cmd/orders --name "orders 1.4.2" --out image --acpi confined \
    --kernel linux-image-*.deb --firmware ovmf_*.deb

The host supplies the ACPI tables, and Linux normally runs the code in them. With --acpi confined
the kernel finds its interrupt controllers in the tables, but does not start the interpreter for
that code. Without the flag the kernel runs with acpi=off, and the image boots only under emulation.

The same input gives the same bytes, on every machine with the same version of Go. In the guest
the program has an address by DHCP and no disk. The machine ends with the program. EMULATE=1
image/run.sh tries it.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			for flag, value := range map[string]string{"name": s.Name, "kernel": s.Kernel, "firmware": s.Firmware, "out": out} {
				if value == "" {
					return fmt.Errorf("--%s is missing", flag)
				}
			}
			switch attest.ACPI(acpi) {
			case "":
			case attest.ACPIConfined:
				if s.Confined = true; !cmd.Flags().Changed("append") {
					s.CommandLine = guest.BaseCommandLine
				}
			default:
				return fmt.Errorf("--acpi: %q is not confined", acpi)
			}
			s.Files = make(map[string][]byte)
			for _, f := range files {
				inside, from, ok := strings.Cut(f, "=")
				if !ok {
					return fmt.Errorf("--file: %q is not PATH=FILE", f)
				}
				text, err := input.ReadFile(from, maxImage)
				if err != nil {
					return err
				}
				s.Files[inside] = text
			}
			var err error
			if s.Program, err = executable(cmd.Context(), cmd.ErrOrStderr(), args[0]); err != nil {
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
			warnWithoutACPI(cmd, image.Profile, "give --acpi confined")
			warnACPIOff(cmd, image.Profile)
			profile, err := profileText(image.Profile, key)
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
	cmd.Flags().StringVar(&s.Name, "name", "", "`name` of the program and its version, for the profile")
	cmd.Flags().StringVar(&out, "out", "", "`folder` for the image")
	cmd.Flags().StringVar(&s.Kernel, "kernel", "", "`file`: a Debian package linux-image-*-cloud-amd64, or a kernel that needs no modules")
	cmd.Flags().StringVar(&s.Firmware, "firmware", "", "`file`: the Debian package ovmf, or its OVMF.fd")
	cmd.Flags().StringArrayVar(&s.Args, "arg", nil, "`argument` of the program; may be repeated")
	cmd.Flags().StringArrayVar(&s.Env, "env", nil, "variable for the program, as `NAME=VALUE`; may be repeated")
	cmd.Flags().StringArrayVar(&files, "file", nil, "another file for the guest, as `PATH=FILE`; may be repeated")
	cmd.Flags().StringVar(&s.CommandLine, "append", guest.CommandLine, "`text`: the kernel's command line")
	cmd.Flags().StringVar(&acpi, "acpi", "", "\"`confined`\" replaces acpi=off, so that the image boots in a TDX guest")
	mayBeEmpty(cmd, "append", "arg")
	cmd.Flags().StringVar(&key, "key", "", "`file` with the publisher's private key: sign the profile")
	return cmd
}

// executable reads a program, or compiles it if it is a Go package.
func executable(ctx context.Context, progress io.Writer, program string) ([]byte, error) {
	if info, err := os.Stat(program); err == nil && info.Mode().IsRegular() && !strings.HasSuffix(program, ".go") {
		return input.ReadFile(program, maxImage)
	}
	fmt.Fprintf(progress, "compiling %s for the guest; the first build can take minutes\n", program)
	return compile(ctx, ".", program)
}

// compileInit compiles the first process of a guest.
func compileInit(ctx context.Context) (text []byte, err error) {
	dir, err := os.MkdirTemp("", "mosaik-init-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	source, err := fs.Sub(guest.InitSource, "init")
	if err == nil {
		err = os.CopyFS(dir, source)
	}
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, "go.mod"), []byte("module init\n\ngo 1.26\n"), 0o644)
	}
	if err != nil {
		return nil, err
	}
	return compile(ctx, dir, ".", "GOWORK=off")
}

// compile compiles a Go package for the guest, so that the result depends on the source and the version of Go only.
func compile(ctx context.Context, dir, program string, env ...string) (text []byte, err error) {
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
	if said, err := cmd.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("compile %s: %w\n%s", program, err, bytes.TrimSpace(said))
	}
	return input.ReadFile(file, maxImage)
}
