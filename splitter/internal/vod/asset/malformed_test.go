package asset

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"testing"

	"weir/proxy/proxytest"
	"weir/splitter/internal/vod/asset/index"
	"weir/splitter/splittertest"
)

// memoryFile is a File in memory.
type memoryFile []byte

func (m memoryFile) Size() int64 { return int64(len(m)) }

func (m memoryFile) Range(_ context.Context, from, to int64) ([]byte, error) {
	return m[min(from, m.Size()):min(to, m.Size())], nil
}

// Any file is either opened or refused, without a panic.
func FuzzOpen(f *testing.F) {
	f.Add([]byte("\x00\x00\x00\x10ftypisom\x00\x00\x02\x00\x00\x00\x00\x08moov"))
	if b, err := clip(); err == nil {
		f.Add(b[bytes.LastIndex(b, []byte("moov"))-4:])
	}
	f.Fuzz(func(t *testing.T, file []byte) {
		asset, err := Open(t.Context(), memoryFile(file))
		if err != nil {
			return
		}
		for n := range min(len(asset.Segments), 20) {
			asset.MuxSegment(t.Context(), memoryFile(file), n, index.AllTracks, 0) //nolint:errcheck // errors are expected
		}
	})
}

// sparseFragments is a file of identical fragments that lie far apart.
type sparseFragments struct {
	head, fragment []byte
	stride, count  int64
	reads          int
}

func (w *sparseFragments) Size() int64 { return int64(len(w.head)) + w.stride*w.count }

func (w *sparseFragments) Range(_ context.Context, from, to int64) ([]byte, error) {
	w.reads++
	b := make([]byte, min(to, w.Size())-from)
	put := func(at int64, what []byte) {
		if at < to && at+int64(len(what)) > from {
			copy(b[max(0, at-from):], what[max(0, from-at):])
		}
	}
	put(0, w.head)
	for n := range w.count {
		put(int64(len(w.head))+n*w.stride, w.fragment)
	}
	return b, nil
}

// A large file with many fragments and no index is refused after a few reads.
func TestUnindexedFragmentsAreRefusedEarly(t *testing.T) {
	b := splittertest.FragmentedMP4(1)
	moof, mdat := bytes.Index(b, []byte("moof"))-4, bytes.Index(b, []byte("mdat"))-4
	w := &sparseFragments{head: b[:moof], fragment: b[moof:], stride: 20 << 20, count: 1000}
	binary.BigEndian.PutUint32(b[mdat:], uint32(w.stride)-uint32(mdat-moof))
	_, err := Open(t.Context(), w)
	if formatErr := index.FormatError(""); !errors.As(err, &formatErr) || !strings.Contains(err.Error(), "no index") ||
		w.reads > 15 {
		t.Errorf("%v after %d reads, want a FormatError after 15 at most", err, w.reads)
	}
}

// A few bytes of trun boxes can declare any number of samples. The segment is refused before they are allocated.
func TestSegmentSampleLimit(t *testing.T) {
	file := splittertest.FragmentedMP4(1)
	a, err := Open(t.Context(), memoryFile(file))
	proxytest.Must(t, err)
	trun := []byte("\x00\x00\x00\x10trun\x00\x00\x00\x00\x00\x00\x04\x00") // 1024 samples with default values
	moof := makeBox("moof", makeBox("traf", append(makeBox("tfhd", []byte{0, 0, 0, 0, 0, 0, 0, 1}),
		bytes.Repeat(trun, index.MaxSegmentSamples/1024+1)...)))
	copy(file[bytes.Index(file, []byte("moof"))-4:], moof)
	_, err = a.MuxSegment(t.Context(), memoryFile(file), 0, index.AllTracks, 0)
	if !strings.Contains(fmt.Sprint(err), "too many samples") {
		t.Errorf("got %v", err)
	}
}
