package icy

import (
	"bufio"
	"bytes"
	"time"

	"weir/splitter/frames"
)

// A scanner finds frames of MPEG audio, and of AAC with headers (ADTS), between whatever else there is.
type frameScanner struct {
	in       *bufio.Reader
	size     int  // of the frame that was returned last, which is still in the buffer
	isSynced bool // the frame before the next one was whole: it needs no other to prove it
	f        frame
}

// maxNoise is how many bytes without a frame are enough to say that a station sends something else.
const maxGarbageSize = 256 << 10

func (s *frameScanner) next() (*frame, error) {
	s.in.Discard(s.size) //nolint:errcheck // it was there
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
		s.in.Discard(1) //nolint:errcheck // it was there
	}
	return nil, ErrFormat
}

// read takes the frame that begins with b, if one does. It leaves out the one that tells of the file that it begins.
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
		s.in.Discard(size) //nolint:errcheck // it was there
		return true
	}
	s.f, s.size = frame{data: data[head:], duration: duration, format: format}, size
	return true
}

// look reads the header of a frame: its size, how much of that is not given to players, its format and length. The size is 0 if
// it is none.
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

// sameKind reports whether two headers can be of one stream: their first bytes, but for the padding and the bit rate.
func isSameStream(a, b []byte) bool { return a[0] == b[0] && a[1] == b[1] && a[2]&0x0c == b[2]&0x0c }

// tagged is how long a tag (ID3) is that begins with b; 0: none does. Stations send them in between with the files that they
// play.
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

// tellsOfFile reports whether a frame is no sound but says how long a file is: players would take that for the stream's.
func isVBRHeader(f []byte) bool {
	for _, at := range []int{13, 21, 36} { // behind what Layer III says of one or two channels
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
