package bmff

import (
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/Eyevinn/mp4ff/bits"
	box "github.com/Eyevinn/mp4ff/mp4"
)

var errMalformed = errors.New("malformed MP4")

// A Box is an undecoded box in a byte slice.
type Box struct {
	Type    string
	Offset  int    // from the start of the slice
	Data    []byte // the header and the payload
	Payload []byte
}

// ParseHeader parses the box header at the start of head, which has at least 8 bytes. A size field of 0 means that
// the box takes all remaining bytes. The caller validates the size.
func ParseHeader(head []byte, remaining int64) (typ string, size int64, headerSize int) {
	size, headerSize = int64(binary.BigEndian.Uint32(head)), 8
	switch {
	case size == 0:
		size = remaining
	case size == 1 && len(head) >= 16:
		size, headerSize = int64(binary.BigEndian.Uint64(head[8:])), 16
	}
	return string(head[4:8]), size, headerSize
}

// boxes yields the boxes in b, and an error if b does not end with a complete box.
func boxes(b []byte) iter.Seq2[Box, error] {
	return func(yield func(Box, error) bool) {
		for offset := 0; offset < len(b); {
			rest := b[offset:]
			if len(rest) < 8 {
				yield(Box{}, errMalformed)
				return
			}
			typ, size, headerSize := ParseHeader(rest, int64(len(rest)))
			if size < int64(headerSize) || size > int64(len(rest)) {
				yield(Box{}, errMalformed)
				return
			}
			if !yield(Box{typ, offset, rest[:size], rest[headerSize:size]}, nil) {
				return
			}
			offset += int(size)
		}
	}
}

// children yields the boxes in b up to the first malformed one, or up to the zero bytes with which QuickTime ends
// some lists.
func children(b []byte) iter.Seq[Box] {
	return func(yield func(Box) bool) {
		for x, err := range boxes(b) {
			if err != nil || binary.BigEndian.Uint32(x.Data) == 0 || !yield(x) {
				return
			}
		}
	}
}

// Find returns the payloads of the nested boxes in b that match path, a list of box types from outermost to innermost.
func Find(b []byte, path ...string) (payloads [][]byte) {
	if len(path) == 0 {
		return [][]byte{b}
	}
	for x := range children(b) {
		if x.Type == path[0] {
			payloads = append(payloads, Find(x.Payload, path[1:]...)...)
		}
	}
	return payloads
}

// Decode decodes the box in b, which is at offset in its file and must be of type B. It skips the child boxes that
// playback does not need.
func Decode[B box.Box](b []byte, offset int64) (decoded B, err error) {
	for x, err := range boxes(b) {
		if err != nil {
			return decoded, err
		}
		stripped := appendStripped(make([]byte, 0, len(b)), x)
		generic, err := box.DecodeBoxSR(uint64(offset), bits.NewFixedSliceReader(stripped))
		if err != nil {
			return decoded, fmt.Errorf("%w: %w", errMalformed, err)
		}
		if decoded, ok := generic.(B); ok {
			return decoded, nil
		}
		break
	}
	return decoded, errMalformed
}

// neededChildren lists the child boxes that playback needs, by parent. mp4ff cannot parse QuickTime's variants of
// some other boxes, and it trusts the entry counts of others, such as sgpd and subs.
var neededChildren = map[string][]string{
	"moov": {"mvhd", "trak", "mvex"},
	"mvex": {"trex"},
	"trak": {"tkhd", "edts", "mdia"},
	"edts": {"elst"},
	"mdia": {"mdhd", "hdlr", "minf"},
	"minf": {"stbl"},
	"stbl": {"stsd", "stts", "ctts", "stss", "stsc", "stsz", "stco", "co64"},
	"wave": {"esds", "dac3", "dec3"},
	"moof": {"traf"},
	"traf": {"tfhd", "tfdt", "trun"},
	"mfra": {"tfra"},
}

// appendStripped appends x to dst, without the descendants that playback does not need.
func appendStripped(dst []byte, x Box) []byte {
	start := len(dst)
	dst = append(append(dst, 0, 0, 0, 0), x.Type...)
	switch needed := neededChildren[x.Type]; {
	case x.Type == "stsd" && len(x.Payload) >= 8 && x.Payload[0] == 0:
		dst = append(dst, x.Payload[:8]...)
		for entry := range children(x.Payload[8:]) {
			dst = appendSampleEntry(dst, entry)
		}
	case needed == nil:
		dst = append(dst, x.Payload...)
	default:
		for child := range children(x.Payload) {
			if slices.Contains(needed, child.Type) {
				dst = appendStripped(dst, child)
			}
		}
	}
	binary.BigEndian.PutUint32(dst[start:], uint32(len(dst)-start))
	return dst
}

// appendSampleEntry appends a sample entry in its ISO form. A QuickTime version 1 audio entry has 16 more bytes, and
// wraps the decoder configuration in a wave box.
func appendSampleEntry(dst []byte, x Box) []byte {
	const isoSize, extra, version = 36, 16, 17 // two sizes and an offset, in bytes
	b := x.Data
	if !slices.Contains([]string{"mp4a", "ac-3", "ec-3"}, x.Type) || len(b) < isoSize+extra || b[version] != 1 {
		return append(dst, b...)
	}
	start := len(dst)
	dst = append(dst, b[:isoSize]...)
	dst[start+version] = 0
	for child := range children(b[isoSize+extra:]) {
		if child.Type == "wave" {
			dst = append(dst, appendStripped(nil, child)[8:]...)
		} else if slices.Contains(neededChildren["wave"], child.Type) {
			dst = append(dst, child.Data...)
		}
	}
	binary.BigEndian.PutUint32(dst[start:], uint32(len(dst)-start))
	return dst
}
