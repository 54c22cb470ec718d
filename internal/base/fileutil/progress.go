package fileutil

import "io"

// ProgressReader returns a reader that calls report after each read of src, with the number of bytes read so far.
func ProgressReader(src io.Reader, report func(read int64)) io.Reader {
	return &progressReader{src: src, report: report}
}

type progressReader struct {
	src    io.Reader
	report func(int64)
	read   int64
}

func (r *progressReader) Read(p []byte) (int, error) {
	n, err := r.src.Read(p)
	r.read += int64(n)
	r.report(r.read)
	return n, err
}
