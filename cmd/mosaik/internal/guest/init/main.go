//go:build linux && amd64

// Command init is the first process of a guest that "mosaik tdx build" makes. It loads the kernel's modules, gets an address
// for the network, runs the program, and ends the machine when the program ends. It uses the standard library only, because
// the builder compiles it without a module.
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"unsafe"
)

// config is the file /config.json of the guest.
type config struct {
	Args []string `json:"args"` // of the program
	Env  []string `json:"env"`  // NAME=VALUE

	Confined bool `json:"confined"` // the kernel must not have started its ACPI interpreter
}

// Package syscall does not have these numbers.
const (
	sysFinitModule = 313
	drainTerminal  = 0x5409 // TCSBRK; with the argument 1 it waits until all output has been sent
)

func main() {
	if os.Getpid() != 1 {
		fmt.Fprintln(os.Stderr, "init: this is the first process of a guest, see \"mosaik tdx build --help\"")
		os.Exit(2)
	}
	if err := run(); err != nil {
		logf("%v", err)
	}
	syscall.Syscall(syscall.SYS_IOCTL, os.Stdout.Fd(), drainTerminal, 1)
	// Where the kernel ignores ACPI tables it cannot turn the machine off. QEMU ends with -no-reboot.
	syscall.Sync()
	if err := syscall.Reboot(syscall.LINUX_REBOOT_CMD_RESTART); err != nil {
		logf("restart: %v", err)
	}
	select {}
}

func logf(format string, args ...any) { fmt.Printf("init: "+format+"\n", args...) }

func run() error {
	for _, m := range []struct{ kind, path string }{
		{"devtmpfs", "/dev"}, {"proc", "/proc"}, {"sysfs", "/sys"}, {"tmpfs", "/run"}, {"tmpfs", "/tmp"},
	} {
		if err := mount(m.kind, m.path); err != nil && !errors.Is(err, syscall.EBUSY) {
			return err
		}
	}
	text, err := os.ReadFile("/config.json")
	if err != nil {
		return err
	}
	var c config
	if err := json.Unmarshal(text, &c); err != nil {
		return fmt.Errorf("/config.json: %w", err)
	}
	if c.Confined {
		if err := pollConsole(); err != nil {
			logf("console: %v", err)
		}
		if err := checkConfined(); err != nil {
			return err
		}
	}
	loadModules()
	if err := mount("configfs", "/sys/kernel/config"); err != nil {
		logf("no attestation: %v", err)
	}
	if err := startNetwork(); err != nil {
		logf("no network: %v", err)
	}
	const most = 1 << 20 // files and connections
	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: most, Max: most}); err != nil {
		logf("limit of open files: %v", err)
	}
	return supervise(&c)
}

func mount(kind, path string) error {
	if err := os.MkdirAll(path, 0o755); err != nil {
		return err
	}
	if err := syscall.Mount(kind, path, kind, 0, ""); err != nil {
		return fmt.Errorf("mount %s: %w", path, err)
	}
	return nil
}

// loadModules loads the modules in /modules in the order of their names. Modules for devices that are not there fail.
func loadModules() {
	const compressed = 4 // flag: the kernel decompresses the file
	files, _ := filepath.Glob("/modules/*")
	slices.Sort(files)
	none := []byte{0}
	for _, path := range files {
		f, err := os.Open(path)
		if err != nil {
			logf("%v", err)
			continue
		}
		_, _, code := syscall.Syscall(sysFinitModule, f.Fd(), uintptr(unsafe.Pointer(&none[0])), compressed)
		f.Close()
		if code != 0 && code != syscall.EEXIST && code != syscall.ENODEV {
			logf("module %s: %v", filepath.Base(path), code)
		}
	}
}

// supervise runs the program, and waits for it and for processes that it leaves behind.
func supervise(c *config) error {
	env := append([]string{"PATH=/", "HOME=/run", "TMPDIR=/tmp"}, c.Env...)
	program, err := os.StartProcess("/program", append([]string{"/program"}, c.Args...), &os.ProcAttr{Env: env, Files: []*os.File{os.Stdin, os.Stdout, os.Stderr}})
	if err != nil {
		return err
	}
	for {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, 0, nil)
		switch {
		case err == syscall.EINTR:
		case err != nil:
			return fmt.Errorf("wait for the program: %w", err)
		case pid == program.Pid:
			logf("the program ended with code %d", status.ExitStatus())
			return nil
		}
	}
}
