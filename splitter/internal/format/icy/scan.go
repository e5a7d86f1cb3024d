package icy

import (
	"bufio"
	"bytes"
	"time"

	"weir/splitter/frames"
)

// A frameScanner finds MPEG audio and ADTS frames in a byte stream, and skips everything else.
type frameScanner struct {
	in       *bufio.Reader
	size     int  // of the last returned frame, which is still buffered
	isSynced bool // a valid frame came last, so the next needs no confirmation
	f        frame
}

// maxGarbageSize is the number of bytes without a frame after which the format counts as unsupported.
const maxGarbageSize = 256 << 10

func (s *frameScanner) next() (*frame, error) {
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

// tryFrame reports whether a frame starts at b, and makes it the current frame. It discards a VBR header frame.
func (s *frameScanner) tryFrame(b []byte) (is bool) {
	size, head, format, duration := parseFrameHeader(b)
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
	if format.codec == mpeg && isVBRHeader(data) {
		s.in.Discard(size) //nolint:errcheck // the bytes are buffered
		return true
	}
	s.f, s.size = frame{data: data[head:], duration: duration, format: format}, size
	return true
}

// parseFrameHeader returns a frame's size, the length of the header to strip for RTP, and its format and duration. The
// size is 0 if b does not start a frame.
func parseFrameHeader(b []byte) (size, head int, format audioFormat, duration time.Duration) {
	if h, ok := frames.MPEGHeader(b); ok {
		return h.Size, 0, audioFormat{codec: mpeg}, time.Duration(h.Samples) * time.Second / time.Duration(h.Rate)
	}
	if b[0] != 0xff || b[1]&0xf6 != 0xf0 || b[6]&3 != 0 { // more than one frame behind a header nobody sends
		return 0, 0, format, 0
	}
	rate, channels := int(b[2]>>2&15), int(b[2]&1<<2|b[3]>>6)
	size, head = int(b[3]&3)<<11|int(b[4])<<3|int(b[5]>>5), 7
	if b[1]&1 == 0 {
		head = 9
	}
	if rate >= len(adtsRates) || channels == 0 || size <= head {
		return 0, 0, format, 0
	}
	if channels == 7 {
		channels = 8
	}
	format = audioFormat{codec: aac, rate: adtsRates[rate], channels: channels, profile: int(b[2]>>6) + 1}
	return size, head, format, 1024 * time.Second / time.Duration(format.rate)
}

// adtsRates are in the order of their numbers (ISO/IEC 14496-3 table 1.18).
var adtsRates = []int{96000, 88200, 64000, 48000, 44100, 32000, 24000, 22050, 16000, 12000, 11025, 8000, 7350}

// isSameStream reports whether two frame headers match, apart from the bitrate and the padding.
func isSameStream(a, b []byte) bool { return a[0] == b[0] && a[1] == b[1] && a[2]&0x0c == b[2]&0x0c }

// id3Size returns the size of the ID3v1 or ID3v2 tag that starts at b, or 0. Servers pass on the tags of the files that
// they play.
func id3Size(b []byte) int {
	switch {
	case bytes.HasPrefix(b, []byte("ID3")) && b[6]|b[7]|b[8]|b[9] < 0x80:
		n := 10 + int(b[6])<<21 + int(b[7])<<14 + int(b[8])<<7 + int(b[9])
		if b[5]&0x10 != 0 {
			n += 10
		}
		return n
	case bytes.HasPrefix(b, []byte("TAG")):
		return 128
	}
	return 0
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
