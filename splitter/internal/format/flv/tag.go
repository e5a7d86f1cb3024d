// Package flv converts between RTP and the tags of FLV, which are also the media messages of RTMP. It follows Adobe's
// "Video File Format Specification" 10.1, and "Enhanced RTMP" v2 for the newer codecs.
//
//	tags ──► Demuxer ──► RTP
//	frames ──► Packager ──► burst ──► burst ──► …   (a list; each viewer has a position in it)
//
// A stream has at most one video track (H.264, H.265 or AV1). The Packager writes one audio track (AAC, MP3, G.711,
// Opus, AC-3 or E-AC-3), and the Demuxer reads several. The package opens no connections and starts no goroutines.
//
// It does not use gortmplib's reader, which ends a stream at an empty frame, a late track or a message that it does not
// know, and always holds back the first two seconds.
package flv

import (
	"encoding/binary"
	"iter"
)

// A TagType is the type of an FLV tag, and of an RTMP message.
type TagType uint8

// The types of FLV tags.
const (
	Audio TagType = 8
	Video TagType = 9
	Data  TagType = 18 // AMF0 values, such as onMetaData
)

// A Tag is an FLV tag.
type Tag struct {
	Type TagType
	Time uint32 // DTS in milliseconds
	Body []byte
}

const (
	tagHeaderLen  = 11
	tagTrailerLen = 4 // PreviousTagSize
	// MaxBody is the size of the largest body that a tag or an RTMP message can have.
	MaxBody = 1<<24 - 1
)

// IsKey reports whether a video tag has a keyframe or a decoder configuration.
func (t Tag) IsKey() bool { return len(t.Body) > 0 && t.Body[0]>>4&7 == keyFrame }

// Append appends the tag as it is stored in a file, followed by its size.
func (t Tag) Append(b []byte) []byte { return appendTag(b, t.Type, t.Time, t.Body, nil) }

// appendTag appends a tag whose body consists of head and data.
func appendTag(b []byte, typ TagType, ms uint32, head, data []byte) []byte {
	size := uint32(len(head) + len(data))
	b = binary.BigEndian.AppendUint32(b, uint32(typ)<<24|size)
	b = binary.BigEndian.AppendUint32(b, ms<<8|ms>>24) // the top byte comes last
	b = append(append(append(b, 0, 0, 0), head...), data...)
	return binary.BigEndian.AppendUint32(b, tagHeaderLen+size)
}

// Tags iterates over the complete tags in b, which is a Burst, an RTMP aggregate message, or a file after its header.
func Tags(b []byte) iter.Seq[Tag] {
	return func(yield func(Tag) bool) {
		for r := (reader{data: b}); ; r.bytes(tagTrailerLen) {
			t, size := readTagHeader(&r)
			if t.Body = r.bytes(size); r.isShort || !yield(t) {
				return
			}
		}
	}
}

// CutTag returns the tag at the start of b, and its size in a file. That is 0 if the tag is incomplete.
func CutTag(b []byte) (t Tag, size int) {
	r := reader{data: b}
	t, size = readTagHeader(&r)
	t.Body = r.bytes(size)
	r.bytes(tagTrailerLen)
	if r.isShort {
		return Tag{}, 0
	}
	return t, len(b) - len(r.data)
}

// readTagHeader returns a tag without its body, and the size of that.
func readTagHeader(r *reader) (t Tag, size int) {
	t.Type, size = TagType(r.uint(1)), r.uint(3)
	t.Time = uint32(r.uint(3)) | uint32(r.uint(1))<<24
	r.bytes(3)
	return t, size
}

// A reader reads big-endian fields. Past the end of its data it returns zero values.
type reader struct {
	data    []byte
	isShort bool // a read has gone past the end
}

func (r *reader) bytes(n int) (b []byte) {
	if n < 0 || n > len(r.data) {
		r.data, r.isShort = nil, true
		return nil
	}
	b, r.data = r.data[:n], r.data[n:]
	return b
}

func (r *reader) uint(size int) (n int) {
	for _, b := range r.bytes(size) {
		n = n<<8 | int(b)
	}
	return n
}
