package guest

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
)

// entry is a file, directory or device node in an initrd.
type entry struct {
	path    string // without a leading slash
	mode    uint32
	content []byte
	device  [2]uint32 // major and minor number
}

const (
	modeFile     = 0o100000
	modeDir      = 0o040000
	modeDevice   = 0o020000 // character device
	modeTypeMask = 0o170000 // mask of the file type bits
)

// writeCPIO writes an initrd as a cpio archive in the "newc" format. It does not compress the archive, so the output
// depends only on the entries.
func writeCPIO(w io.Writer, entries []entry) error {
	var size int
	write := func(b []byte) error {
		n, err := w.Write(b)
		size += n
		return err
	}
	pad := func(to int) error { return write(make([]byte, (to-size%to)%to)) }
	for i, e := range append(entries, entry{path: "TRAILER!!!"}) {
		links := 1
		if e.mode&modeTypeMask == modeDir {
			links = 2
		}
		inode := i + 1
		if i == len(entries) {
			inode = 0
		}
		head := fmt.Sprintf("070701%08X%08X%08X%08X%08X%08X%08X%08X%08X%08X%08X%08X%08X%s\x00", inode, e.mode, 0, 0, links, 0, len(e.content), 0, 0,
			e.device[0], e.device[1], len(e.path)+1, 0, e.path)
		for _, step := range []func() error{
			func() error { return write([]byte(head)) }, func() error { return pad(4) },
			func() error { return write(e.content) }, func() error { return pad(4) },
		} {
			if err := step(); err != nil {
				return err
			}
		}
	}
	return pad(512)
}

// maxMemberSize is the maximum size of an ar member in a Debian package, in bytes.
const maxMemberSize = 1 << 30

// readPackage returns the files of a Debian package for which want returns true. Their names have no leading "./".
func readPackage(path string, want func(name string) bool) (map[string][]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	files, err := readDeb(f, info.Size(), want)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return files, nil
}

var errNotDeb = errors.New("not a Debian package")

// readDeb reads a Debian package of fileSize bytes. The package is an ar archive whose member data.tar contains the
// files.
func readDeb(r io.Reader, fileSize int64, want func(name string) bool) (map[string][]byte, error) {
	const headerSize, magic = 60, "!<arch>\n"
	start := make([]byte, len(magic))
	if _, err := io.ReadFull(r, start); err != nil || string(start) != magic {
		return nil, errNotDeb
	}
	for {
		h := make([]byte, headerSize)
		if _, err := io.ReadFull(r, h); err != nil || h[58] != '`' {
			return nil, errNotDeb
		}
		size, err := strconv.ParseInt(strings.TrimSpace(string(h[48:58])), 10, 64)
		if err != nil || size < 0 || size > maxMemberSize {
			return nil, errNotDeb
		}
		member := io.LimitReader(r, size)
		switch name := strings.TrimRight(string(h[:16]), " /"); name {
		case "data.tar":
			return readTar(member, want)
		case "data.tar.gz":
			z, err := gzip.NewReader(member)
			if err != nil {
				return nil, err
			}
			return readTar(limitContent(z, fileSize), want)
		case "data.tar.xz":
			z, err := newXZReader(member, fileSize)
			if err != nil {
				return nil, err
			}
			return readTar(limitContent(z, fileSize), want)
		default:
			if strings.HasPrefix(name, "data.tar") {
				return nil, fmt.Errorf("unsupported compression in %s, want .xz or .gz: unpack the package with dpkg-deb -x and pass the files", name)
			}
		}
		if _, err := io.CopyN(io.Discard, r, size+size%2); err != nil {
			return nil, errNotDeb
		}
	}
}

func readTar(r io.Reader, want func(name string) bool) (map[string][]byte, error) {
	files := make(map[string][]byte)
	for t := tar.NewReader(r); ; {
		h, err := t.Next()
		if errors.Is(err, io.EOF) {
			return files, nil
		}
		if err != nil {
			return nil, err
		}
		name := strings.TrimPrefix(h.Name, "./")
		if h.Typeflag != tar.TypeReg || !want(name) {
			continue
		}
		var content bytes.Buffer
		if _, err := io.Copy(&content, io.LimitReader(t, h.Size)); err != nil {
			return nil, err
		}
		files[name] = content.Bytes()
	}
}
