package timeshift

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"

	"weir/splitter/internal/format/manifest"
)

// This file has the stored format, which docs/design/timeshift.md describes. Edges exchange it too.
const (
	formatName     = "WEIRTS"
	formatVersion  = "1"
	magic          = formatName + formatVersion + "\n"
	extension      = ".wts"
	blockHeadSize  = 8 // a length and a checksum
	footerSize     = 4 // the length of the index
	maxIndexSize   = 16 << 20
	maxSegmentSize = 256 << 20
)

// The flags of an index entry.
const (
	keyFlag = 1 << iota
	gapFlag

	slewShift = 4 // the bits from here on hold Segment.Slew
)

var (
	errDamaged = errors.New("the file is damaged")
	errVersion = errors.New("the file has an unknown format version; a later release of Weir may have written it")

	castagnoli      = crc32.MakeTable(crc32.Castagnoli)
	nonAlphanumeric = regexp.MustCompile(`[^a-zA-Z0-9]+`)
	streamDirectory = regexp.MustCompile(`-[0-9a-f]{24}$`)
)

// directoryOf returns the name of a stream's directory. The hash makes it unique, and the rest is for operators.
func directoryOf(stream string) string {
	hash := sha256.Sum256([]byte(stream))
	stream, _, _ = strings.Cut(stream, "=") // a password may follow
	label := strings.Trim(nonAlphanumeric.ReplaceAllString(stream, "-"), "-")
	return fmt.Sprintf("%.40s-%x", cmp.Or(label, "stream"), hash[:12])
}

// A fileName is what the name of a file says about it. Its times are Unix nanoseconds.
type fileName struct {
	rendition  string
	start      int64
	since      int64 // when its recording began
	end, bytes int64 // 0 until the file is sealed
}

// prefix returns the part of the name that sealing does not change.
func (n fileName) prefix() string {
	return n.rendition + "_" + strconv.FormatInt(n.start, 10) + "_" + strconv.FormatInt(n.since, 10)
}

func (n fileName) isSealed() bool { return n.bytes > 0 }

func (n fileName) String() string {
	if !n.isSealed() {
		return n.prefix() + extension + formatVersion
	}
	return n.prefix() + "_" + strconv.FormatInt(n.end, 10) + "_" + strconv.FormatInt(n.bytes, 10) +
		extension + formatVersion
}

// parseFileName is the inverse of fileName.String.
func parseFileName(name string) (n fileName, ok bool) {
	base, _, _ := strings.Cut(name, ".")
	n.rendition, base, _ = strings.Cut(base, "_")
	for _, field := range []*int64{&n.start, &n.since, &n.end, &n.bytes} {
		var text string
		text, base, _ = strings.Cut(base, "_")
		*field, _ = strconv.ParseInt(text, 10, 64) // the comparison below detects errors
	}
	return n, n.String() == name && !strings.ContainsAny(name, `/\`)
}

// A header is the first block of a file.
type header struct {
	Stream string        // escaped, since JSON cannot hold every path
	Window time.Duration // applies while the stream has no rule
	Format *Format
}

// encodeHeader returns the start of a file.
func encodeHeader(stream string, window time.Duration, f *Format) ([]byte, error) {
	text, err := json.Marshal(header{url.PathEscape(stream), window, f})
	return appendBlock([]byte(magic), text), err
}

// cutHeader parses the start of a file or an index, and unescapes the stream.
func cutHeader(b []byte) (h header, rest []byte, err error) {
	if len(b) < len(magic) || string(b[:len(formatName)]) != formatName {
		return h, nil, errDamaged
	}
	if string(b[:len(magic)]) != magic {
		return h, nil, errVersion
	}
	text, rest, ok := cutBlock(b[len(magic):])
	if !ok || json.Unmarshal(text, &h) != nil || h.Format == nil {
		return h, nil, errDamaged
	}
	h.Stream, err = url.PathUnescape(h.Stream)
	return h, rest, err
}

func appendBlock(b, payload []byte) []byte {
	b = binary.BigEndian.AppendUint32(b, uint32(len(payload)))
	b = binary.BigEndian.AppendUint32(b, crc32.Checksum(payload, castagnoli))
	return append(b, payload...)
}

func cutBlock(b []byte) (payload, rest []byte, ok bool) {
	if len(b) < blockHeadSize || int64(binary.BigEndian.Uint32(b)) > int64(len(b)-blockHeadSize) {
		return nil, nil, false
	}
	end := blockHeadSize + int(binary.BigEndian.Uint32(b))
	payload = b[blockHeadSize:end]
	return payload, b[end:], crc32.Checksum(payload, castagnoli) == binary.BigEndian.Uint32(b[4:])
}

// An extent is the place of a segment's content in its file.
type extent struct {
	offset, size int64
	checksum     uint32
}

func (e extent) end() int64 { return e.offset + e.size }

func (e extent) matches(content []byte) bool {
	return int64(len(content)) == e.size && crc32.Checksum(content, castagnoli) == e.checksum
}

// encodeEntry returns the block that precedes the content of a segment.
func encodeEntry(s *Segment, content []byte) ([]byte, error) {
	flags := s.Slew.Milliseconds() << slewShift
	if s.IsKey {
		flags |= keyFlag
	}
	if s.IsGap {
		flags |= gapFlag
	}
	var b []byte
	for _, field := range []int64{
		s.Number, s.Start.UnixNano(), int64(s.Duration), flags,
		int64(len(content)), int64(crc32.Checksum(content, castagnoli)), int64(len(s.Spans)),
	} {
		b = binary.AppendVarint(b, field)
	}
	for _, span := range s.Spans {
		b = binary.AppendVarint(binary.AppendVarint(b, span.Start), span.Duration)
	}
	if len(s.Splices) == 0 {
		return appendBlock(nil, b), nil
	}
	splices, err := json.Marshal(s.Splices)
	return appendBlock(nil, append(b, splices...)), err
}

// cutEntry parses the entry at the start of b, which has the given offset in its file. It returns nil if the entry is
// damaged. The caller sets the format and the file.
func cutEntry(b []byte, offset int64) (s *Segment, rest []byte) {
	fields, rest, ok := cutBlock(b)
	next := func() int64 {
		value, n := binary.Varint(fields)
		fields, ok = fields[max(n, 0):], ok && n > 0
		return value
	}
	s = &Segment{Number: next(), Start: time.Unix(0, next()), Duration: time.Duration(next())}
	flags := next()
	s.IsKey, s.IsGap = flags&keyFlag != 0, flags&gapFlag != 0
	s.Slew = time.Duration(flags>>slewShift) * time.Millisecond
	s.extent = extent{offset + int64(len(b)-len(rest)), next(), uint32(next())}
	for n := next(); n > 0 && ok; n-- {
		s.Spans = append(s.Spans, manifest.Span{Start: next(), Duration: next()})
	}
	if !ok || uint64(s.extent.size) > maxSegmentSize {
		return nil, nil
	}
	if len(fields) > 0 && json.Unmarshal(fields, &s.Splices) != nil {
		return nil, nil
	}
	return s, rest
}

// An index lists the segments of a file, of which there is at least one. It is immutable.
type index struct {
	encoded  []byte // the file without the content of its segments
	segments []*Segment
}

func (x *index) last() *Segment { return x.segments[len(x.segments)-1] }

// sealedSize returns the size of the file with the index at its end.
func (x *index) sealedSize() int64 { return x.last().extent.end() + int64(len(x.encoded)) + footerSize }

func parseIndex(encoded []byte, file *fileRef) (*index, error) {
	h, b, err := cutHeader(encoded)
	if err != nil {
		return nil, err
	}
	x := &index{encoded: encoded}
	for offset := int64(len(encoded) - len(b)); len(x.segments) == 0 || len(b) > 0; {
		var s *Segment
		if s, b = cutEntry(b, offset); s == nil {
			return nil, errDamaged
		}
		s.Format, s.file = h.Format, file
		x.segments, offset = append(x.segments, s), s.extent.end()
	}
	return x, nil
}

// appendContent appends the elements of a segment's Content, each of which is in pieces, with their lengths.
func appendContent(b []byte, content [][][]byte) []byte {
	for _, pieces := range content {
		b = append(b, 0, 0, 0, 0)
		start := len(b)
		for _, piece := range pieces {
			b = append(b, piece...)
		}
		binary.BigEndian.PutUint32(b[start-4:], uint32(len(b)-start))
	}
	return b
}

func parseContent(b []byte) (c Content, err error) {
	for len(b) > 0 {
		if len(b) < 4 || int64(binary.BigEndian.Uint32(b)) > int64(len(b)-4) {
			return nil, errDamaged
		}
		end := 4 + int(binary.BigEndian.Uint32(b))
		c, b = append(c, b[4:end:end]), b[end:]
	}
	return c, nil
}
