package codec

import (
	"bytes"
	"strconv"
	"strings"

	"weir/proxy/format/rtp"
)

// ccDataPrefix starts the SEI payload with closed captions (ATSC A/72 part 1 §6.4.2). The marker bits of cc_data rule
// out emulation prevention bytes in it.
var ccDataPrefix = []byte("\xb5\x00\x31GA94\x03")

// A CaptionScanner finds the CEA-608 channels and CEA-708 services of a video track that carry more than padding.
type CaptionScanner struct {
	found  captionSet
	listed captionSet
	list   string // listed, as String returns it

	fields [2]captionField
}

// A captionSet has bit n set for CCn, and for SERVICEn.
type captionSet struct{ channels, services uint64 }

// A captionField is the state of one of CEA-608's two byte streams.
type captionField struct {
	channel int  // that characters belong to, 1 or 2; 0 if unknown, and within XDS packets
	isText  bool // they belong to the channel's text service instead
}

// Scan reads the SEI of an H.264 or H.265 MP4 sample.
func (s *CaptionScanner) Scan(c rtp.Codec, sample []byte) {
	for nal := range NALUnits(sample) {
		if IsSlice(c, nal) {
			return
		}
		if !isType(c, nal, 6, 39) {
			continue
		}
		for _, b, ok := bytes.Cut(nal, ccDataPrefix); ok && len(b) > 2; _, b, ok = bytes.Cut(b, ccDataPrefix) {
			s.scanTriplets(b[2:min(len(b), 2+3*int(b[0]&31))])
		}
	}
}

// scanTriplets reads the body of cc_data (CEA-708 §4.4). Frames arrive in decode order, so it reads only the part of a
// DTVCC packet that is in the frame in which the packet starts.
func (s *CaptionScanner) scanTriplets(b []byte) {
	const isValid, packetData, packetStart = 4, 2, 3
	packet, size := make([]byte, 0, 2*31), 0
	for ; len(b) >= 3; b = b[3:] {
		switch kind := b[0] & 3; {
		case b[0]&isValid == 0:
		case kind == packetStart:
			s.scanServiceBlocks(packet)
			packet, size = append(packet[:0], b[2]), int((b[1]-1)&63)*2+1
		case kind != packetData:
			s.scanPair(int(kind), b[1]&0x7f, b[2]&0x7f)
		case len(packet) < size:
			packet = append(packet, b[1], b[2])
		}
	}
	s.scanServiceBlocks(packet)
}

// scanPair reads two bytes of CEA-608, without their parity.
func (s *CaptionScanner) scanPair(field int, first, second byte) {
	f := &s.fields[field]
	switch {
	case first == 0:
	case first < 0x10:
		f.channel = 0
	case first < 0x20:
		f.channel = 1 + int(first>>3&1)
		if isCommand := first&0x16 == 0x14; isCommand {
			f.setMode(second)
		}
	case f.channel != 0 && !f.isText:
		s.found.channels |= 1 << (2*field + f.channel)
	}
}

func (f *captionField) setMode(command byte) {
	switch command {
	case 0x20, 0x25, 0x26, 0x27, 0x29: // pop-on, roll-up and paint-on captions
		f.isText = false
	case 0x2a, 0x2b:
		f.isText = true
	}
}

// scanServiceBlocks reads the data of a DTVCC packet (CEA-708 §6.2).
func (s *CaptionScanner) scanServiceBlocks(b []byte) {
	const extended = 7
	for len(b) > 1 && b[0] != 0 {
		service, size := b[0]>>5, int(b[0]&31)
		b = b[1:]
		if service == extended {
			service, b = b[0]&63, b[1:]
		}
		size = min(size, len(b))
		if len(bytes.TrimLeft(b[:size], "\x00")) > 0 {
			s.found.services |= 1 << service
		}
		b = b[size:]
	}
}

// String returns what has been found so far, such as "CC1,CC3,SERVICE1".
func (s *CaptionScanner) String() string {
	if s.listed != s.found {
		ids := appendIDs(appendIDs(nil, "CC", s.found.channels), "SERVICE", s.found.services)
		s.listed, s.list = s.found, strings.Join(ids, ",")
	}
	return s.list
}

func appendIDs(ids []string, prefix string, set uint64) []string {
	for n := 1; n < 64; n++ {
		if set>>n&1 != 0 {
			ids = append(ids, prefix+strconv.Itoa(n))
		}
	}
	return ids
}
