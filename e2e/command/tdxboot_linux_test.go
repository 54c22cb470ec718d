package command

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/e2e/internal/build"
	"github.com/mosaik-go/mosaik/internal/testutil/netlab"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/tickets/attest"
	"github.com/mosaik-go/mosaik/tickets/attest/fake"
)

// TestTDXImageBoots boots a built image in an emulated guest that, like a TDX guest, has no 8259 and no SMM. It checks
// that the program joins a network outside the guest, and that the firmware's measurements match the profile. The guest
// has a TPM, into which the firmware writes the same digests as into the TDX registers.
//
// MOSAIK_DEBS names a directory with the Debian 13 packages linux-image-*-cloud-amd64 and ovmf; see .ci/guest.
func TestTDXImageBoots(t *testing.T) {
	t.Parallel()
	debs := os.Getenv("MOSAIK_DEBS")
	tier.Need(t, tier.Long, "it emulates a host")
	switch {
	case debs == "":
		tier.Unavailable(t, "MOSAIK_DEBS is not set, see .ci/guest")
	case !netlab.Private():
		tier.Unavailable(t, "without network namespaces the guest would send Multicast DNS to the network of this host")
	}
	for _, program := range []string{"qemu-system-x86_64", "swtpm", "swtpm_setup"} {
		tier.Tool(t, program)
	}
	find := func(pattern string) string {
		found, err := filepath.Glob(filepath.Join(debs, pattern))
		if err != nil || len(found) == 0 {
			t.Fatalf("there is no %s in %s", pattern, debs)
		}
		return found[0]
	}
	net, err := mosaik.New(t.Context(), "example proven", mosaik.WithoutRegistry(), mosaik.WithListen("127.0.0.1:0"))
	if err != nil {
		t.Fatal(err)
	}
	defer net.Close()
	proven, err := attest.Require(fake.NewVerifier(), attest.Accept(fake.Guest{Program: "from the guest"}.Profile()))
	if err != nil {
		t.Fatal(err)
	}
	out, err := streams.Produce[string](net, streams.RequireTicket(proven))
	if err != nil {
		t.Fatal(err)
	}

	port := regexp.MustCompile(`/tcp/(\d+)`).FindStringSubmatch(strings.Join(net.Addr().Addrs, " "))
	if port == nil {
		t.Fatalf("no port in %q", net.Addr().Addrs)
	}
	dir := filepath.Join(t.TempDir(), "image")
	image := exec.Command("mosaik", "tdx", "build", "./examples/proven", "--name", "proven", "--out", dir, "--kernel", find("linux-image-*.deb"),
		"--firmware", find("ovmf_*.deb"), "--acpi", "confined", "--arg=-program", "--arg=from the guest", "--env", "MOSAIK_REACH=lan", "--env", "MOSAIK_OPEN=on",
		"--env", "MOSAIK_PEERS=10.0.2.2:"+port[1]) // The guest reaches this host at that address.
	image.Dir = build.Root()
	proctest.MustRun(t, image)
	memory := filepath.Join(t.TempDir(), "memory")
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute) // emulation is slow on a loaded host
	defer cancel()
	running, stop := bootWithTPM(ctx, t, dir, memory)
	defer stop()
	if err := out.Send(running, "hello"); err != nil {
		t.Fatalf("the guest did not subscribe: %v\n%s", err, out.Status())
	}
	if consumers := out.Consumers(); len(consumers) != 1 || consumers[0].Consumer() == net.ID() {
		t.Errorf("the consumers are %v", consumers)
	}
	stop()

	text, err := os.ReadFile(filepath.Join(dir, "profile.json"))
	if err != nil {
		t.Fatal(err)
	}
	profile, err := attest.ParseProfile(text)
	if err != nil {
		t.Fatal(err)
	}
	measured := measuredByFirmware(t, memory)
	// Sort the events into the order of the profile.
	slices.SortStableFunc(measured, func(a, b attest.Event) int { return strings.Compare(a.Register, b.Register) })
	for i, want := range profile.Parts {
		if i >= len(measured) || measured[i].Register != want.Register || !bytes.Equal(measured[i].Digest, want.Digest) {
			t.Errorf("the firmware did not measure %s %s %s", want.Register, want.Name, want.Digest)
		}
	}
	if t.Failed() || len(measured) != len(profile.Parts) {
		t.Errorf("the firmware measured\n%s", fmt.Sprintln(measured))
	}
}

// bootWithTPM boots an image in an emulated guest with a TPM. The guest's memory is backed by the file memory, so that
// the event log can be read from it. The returned context is canceled when the guest or the TPM exits. The stop
// function stops both and is idempotent.
func bootWithTPM(ctx context.Context, t *testing.T, dir, memory string) (running context.Context, stop func()) {
	t.Helper()
	state := t.TempDir()
	proctest.MustRun(t, exec.CommandContext(ctx, "swtpm_setup", "--tpm2", "--tpmstate", state, "--pcr-banks", "sha384"))
	socket := filepath.Join(state, "socket")
	running, cancel := context.WithCancel(ctx)
	start := func(program string, args ...string) (done chan struct{}) {
		cmd := exec.CommandContext(running, program, args...)
		cmd.Env = append(os.Environ(), "EMULATE=1", "MEMORY=512")
		cmd.Stdout, cmd.Stderr = t.Output(), t.Output()
		cmd.WaitDelay = 10 * time.Second
		p := proctest.Start(t, cmd)
		done = make(chan struct{})
		go func() {
			defer close(done)
			<-p.Exited()
			cancel()
		}()
		return done
	}
	tpm := start("swtpm", "socket", "--tpm2", "--tpmstate", "dir="+state, "--ctrl", "type=unixio,path="+socket)
	for ; running.Err() == nil; time.Sleep(10 * time.Millisecond) {
		if _, err := os.Stat(socket); err == nil {
			break
		}
	}
	args := []string{"-bios", "firmware.fd", "-chardev", "socket,id=tpm,path=" + socket, "-tpmdev", "emulator,id=tpm,chardev=tpm",
		"-device", "tpm-crb,tpmdev=tpm", "-object", "memory-backend-file,id=memory,size=512M,share=on,mem-path=" + memory, "-machine", "memory-backend=memory"}
	if version, err := exec.CommandContext(ctx, "qemu-system-x86_64", "--version").Output(); err != nil {
		t.Fatal(err)
	} else if regexp.MustCompile(`version [1-9]\.`).Match(version) {
		// QEMU 10 and later pass the unmodified kernel to the firmware by default
		args = append(args, "-fw_cfg", "name=etc/boot/kernel,file=kernel")
	}
	guest := start(filepath.Join(dir, "run.sh"), args...) // the script execs QEMU
	return running, func() {
		cancel()
		<-guest
		<-tpm
	}
}

// measuredByFirmware finds the TPM event log in a guest's memory file. It returns the events that the firmware would
// measure into rtmr1 and rtmr2 under TDX.
func measuredByFirmware(t *testing.T, path string) (events []attest.Event) {
	t.Helper()
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		t.Fatal(err)
	}
	memory, err := unix.Mmap(int(f.Fd()), 0, int(info.Size()), unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Munmap(memory)
	// The first event consists of register 0 (4 bytes), type 3 (4 bytes), 20 zero bytes, and its length-prefixed data.
	first := append([]byte{4: 3, 28: 0x21, 31: 0}, "Spec ID Event03\x00"...)
	for rest := memory; ; {
		at := bytes.Index(rest, first)
		if at < 0 {
			return events
		}
		rest = rest[at+len(first):]
		if found := tpmEvents(rest[0x21-16:]); len(found) > len(events) { // the kernel has an older copy
			events = found
		}
	}
}

// tpmEvents parses events that have one digest each. An event consists of the register (4 bytes), the type (4 bytes),
// the digest count (4 bytes), the algorithm (2 bytes), the digest (48 bytes) and the length-prefixed data.
func tpmEvents(log []byte) (events []attest.Event) {
	const separator = 4
	le := binary.LittleEndian
	for len(log) > 66 && le.Uint32(log[8:]) == 1 {
		register, kind, size := le.Uint32(log), le.Uint32(log[4:]), le.Uint32(log[62:])
		e := attest.Event{Name: fmt.Sprintf("event %#x", kind), Digest: bytes.Clone(log[14:62])}
		switch {
		case register >= 2 && register <= 6:
			e.Register = "rtmr1"
		case register >= 8:
			e.Register = "rtmr2"
		}
		// The firmware writes a separator into each TPM register from 0 to 7, but only one separator into rtmr1.
		repeated := kind == separator && slices.ContainsFunc(events, func(o attest.Event) bool { return bytes.Equal(o.Digest, e.Digest) })
		if e.Register != "" && !repeated {
			events = append(events, e)
		}
		log = log[min(uint64(len(log)), 66+uint64(size)):]
	}
	return events
}
