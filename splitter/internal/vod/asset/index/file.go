package index

import (
	"context"
	"fmt"
	"slices"
)

// Read sizes of a Source.
const (
	PeekSize    = 1 << 20 // bytes per read
	maxTailSize = 8 << 20 // bytes before the end of the file that are read in one request
)

// A Source is a file that is being opened. It buffers the last range that peek has read.
type Source struct {
	Ctx  context.Context
	File File
	From int64 // the offset of Data
	Data []byte

	Reads         int  // requests so far
	HasCaptionSEI bool // in any of them
}

// Preloaded returns the file with the buffered range.
func (s *Source) Preloaded() *PreloadedFile {
	return &PreloadedFile{s.File, []FileRange{{s.From, s.From + int64(len(s.Data)), s.Data}}}
}

// Truncated returns the error for a file that is too short.
func Truncated(want, have int64) error {
	return Malformed("the file is truncated: it has %d bytes, expected at least %d", have, want)
}

// Peek returns n bytes at an offset, or fewer at the end of the file.
func (s *Source) Peek(at, n int64) ([]byte, error) {
	if at < s.From || at+n > s.From+int64(len(s.Data)) && s.From+int64(len(s.Data)) < s.Size() {
		to := at + PeekSize
		if end := s.Size(); at > 0 && end-at <= maxTailSize {
			to = end
		}
		b, err := s.File.Range(s.Ctx, at, to)
		if err != nil {
			return nil, fmt.Errorf("read at %d: %w", at, err)
		}
		s.From, s.Data, s.Reads = at, b, s.Reads+1
		s.HasCaptionSEI = s.HasCaptionSEI || HasCaptionSEI(b)
	}
	b := s.Data[min(at-s.From, int64(len(s.Data))):]
	return b[:min(n, int64(len(b)))], nil
}

// Size returns the file's size, or 1 before the first read, when it is still unknown.
func (s *Source) Size() int64 {
	if s.Data == nil {
		return 1
	}
	return s.File.Size()
}

// A FileRange is a byte range of a file, with its data once it has been read.
type FileRange struct {
	From, To int64
	Data     []byte
}

// Size implements File, for a file that ends with the range.
func (p *FileRange) Size() int64 { return p.To }

// Range implements File.
func (p *FileRange) Range(_ context.Context, from, to int64) ([]byte, error) {
	return p.Data[min(from, p.To)-p.From : min(to, p.To)-p.From], nil
}

// Read fetches the range's data, unless it is already present.
func (p *FileRange) Read(ctx context.Context, f File) (err error) {
	if p.Data != nil || p.To <= p.From {
		return nil
	}
	if p.To-p.From > MaxSegmentSize {
		return Malformed("the samples of a segment span %d bytes; remux the file to interleave its tracks", p.To-p.From)
	}
	if p.Data, err = f.Range(ctx, p.From, p.To); err != nil {
		return err
	}
	if int64(len(p.Data)) != p.To-p.From {
		return Truncated(p.To, p.From+int64(len(p.Data)))
	}
	return nil
}

// A PreloadedFile serves the ranges that have been read already from memory.
type PreloadedFile struct {
	File
	Ranges []FileRange // in file order
}

// Add appends a range at the end of the file.
func (f *PreloadedFile) Add(p FileRange) {
	if last := &f.Ranges[len(f.Ranges)-1]; p.From <= last.To {
		last.Data, last.To = slices.Concat(last.Data[:p.From-last.From], p.Data), p.To
	} else {
		f.Ranges = append(f.Ranges, p)
	}
}

// Range implements File.
func (f *PreloadedFile) Range(ctx context.Context, from, to int64) ([]byte, error) {
	for _, p := range f.Ranges {
		if p.From <= from && to <= p.To {
			return p.Data[from-p.From : to-p.From], nil
		}
	}
	return f.File.Range(ctx, from, to)
}
