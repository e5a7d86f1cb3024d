package icy

import (
	"bufio"
	"bytes"
	"slices"
	"time"

	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"

	"weir/splitter/internal/media/frames"
)

// A frameScanner finds MPEG audio and ADTS frames in a byte stream, and skips everything else.
type frameScanner struct {
	in       *bufio.Reader
	size     int  // of the last returned frame, which is still buffered
	isSynced bool // a valid frame came last, so the next needs no confirmation
	f        frame

	adts   codec.ADTSConfig
	blocks [][]byte // the AAC frames of the last ADTS frame that next has yet to return
}

// maxGarbageSize is the number of bytes without a frame after which the format counts as unsupported.
const maxGarbageSize = 256 << 10

func (s *frameScanner) next() (*frame, error) {
	if s.nextBlock() {
		return &s.f, nil
	}
	s.in.Discard(s.size) //nolint:errcheck // the bytes are buffered
	s.size = 0
	for skipped := 0; skipped < maxGarbageSize; skipped++ {
		b, err := s.in.Peek(10)
		if err != nil {
			return nil, err
		}
		if n := id3Size(b); n > 0 {
			if _, err := s.in.Discard(n); err != nil {
				return nil, err
			}
			continue
		}
		if s.tryFrame(b) {
			if s.size > 0 {
				return &s.f, nil
			}
			continue
		}
		s.isSynced = false
		s.in.Discard(1) //nolint:errcheck // the bytes are buffered
	}
	return nil, ErrFormat
}

// tryFrame reports whether a frame starts at b, and makes it the current frame. It discards a VBR header frame,
// and an unusable one.
func (s *frameScanner) tryFrame(b []byte) (is bool) {
	h, isMPEG := frames.MPEGHeader(b)
	size := h.Size
	if !isMPEG {
		_, _, size = codec.ParseADTS(b)
	}
	if size == 0 {
		return false
	}
	if !s.isSynced {
		more, err := s.in.Peek(size + 10)
		if err != nil || !isSameStream(b, more[size:]) && id3Size(more[size:]) == 0 {
			return false
		}
	}
	data, err := s.in.Peek(size)
	if err != nil {
		return false
	}
	s.isSynced = true
	switch {
	case !isMPEG:
		if s.blocks = s.adts.Split(s.blocks, data); s.nextBlock() {
			s.size = size
		}
	case !isVBRHeader(data):
		duration := time.Duration(h.Samples) * time.Second / time.Duration(h.Rate)
		s.f, s.size = frame{data, duration, audioFormat{codec: media.MPEGAudio}}, size
	}
	s.in.Discard(size - s.size) //nolint:errcheck // the bytes are buffered
	return true
}

// nextBlock makes the next AAC frame within the last ADTS frame the current frame, if there is a usable one.
func (s *frameScanner) nextBlock() (ok bool) {
	if len(s.blocks) == 0 || s.blocks[0] == nil || s.adts.Channels() == 0 {
		s.blocks = s.blocks[:0]
		return false
	}
	s.f = frame{
		data: s.blocks[0], duration: 1024 * time.Second / time.Duration(s.adts.SampleRate()),
		format: audioFormat{codec: media.AAC, aac: s.adts},
	}
	s.blocks = slices.Delete(s.blocks, 0, 1)
	return true
}

// isSameStream reports whether two frame headers match, apart from the bitrate and the padding.
func isSameStream(a, b []byte) bool { return a[0] == b[0] && a[1] == b[1] && a[2]&0x0c == b[2]&0x0c }

// id3Size returns the size of the ID3v1 or ID3v2 tag that starts at b, or 0. Servers pass on the tags of the files that
// they play.
func id3Size(b []byte) int {
	if bytes.HasPrefix(b, []byte("TAG")) {
		return 128
	}
	return codec.ID3Size(b)
}

// isVBRHeader reports whether a frame is a Xing, Info or VBRI header. Players would take the file length in it for the
// length of the stream.
func isVBRHeader(f []byte) bool {
	for _, at := range []int{13, 21, 36} { // the possible ends of the Layer III side information
		if len(f) < at+4 {
			return false
		}
		switch string(f[at : at+4]) {
		case "Xing", "Info", "VBRI":
			return true
		}
	}
	return false
}
