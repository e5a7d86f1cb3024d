package playlist

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// An HLS is a playlist: a multivariant one, which lists others, or a media playlist. Its URIs are
// as they stand there, but with the values of variables.
type HLS struct {
	Multivariant bool
	Variants     []Variant // of a multivariant playlist

	Target        time.Duration // the target duration, 0 if unknown
	PartTarget    time.Duration // 0: no parts
	Sequence      uint64        // number of the first segment, before what a delta update skips
	Skipped       uint64        // segments that a delta update leaves out
	Discontinuity uint64        // EXT-X-DISCONTINUITY-SEQUENCE
	Ended         bool          // nothing will be added
	Stored        bool          // ended, or said to be VOD
	VOD           bool          // said to be VOD: it was never live
	Misnumbered   bool          // something is no number that should be: what it says of how far it has come is a guess
	Independent   bool          // each segment begins with a key frame, also those of its variants
	Blocks        bool          // requests may wait for what is to come (CAN-BLOCK-RELOAD)

	Segments []MediaSegment
	Parts    []PartialSegment // of all segments, those of the one that is not there yet at the end
	Open     int              // how many of Parts are of the segment to come
	Hint     string           // URI of the part to come
	Break    bool             // as in SegmentOf, of the segment to come
	Hints    []string         // URIs of all that is to come
	Inits    []Range          // what segments are initialised with, in the order in which it is said
}

// A Variant is one playlist of a multivariant one.
type Variant struct {
	URI       string
	Bandwidth int64  // bits a second at most; 0 if unknown, and for renditions, which variants include
	Codecs    string // as RFC 6381 has them, with commas; "" if it does not say
	IFrames   bool   // key frames of another variant, for seeking
	Rendition bool   // another language or camera

	Audio   string // the group of renditions that have its sound; of such a rendition, the group that it is in
	Default bool   // of a rendition: players take it unasked
}

// A Lock is how something is encrypted.
type EncryptionKey struct {
	Method string // "AES-128", "SAMPLE-AES" …
	Format string // whose keys they are: "identity" if nobody sells them
	URI    string // where the key is
	IV     string // what decryption begins with, as a number with 0x before it; "" for the number of the segment
}

// A Range is a file, or a part of it.
type Range struct {
	URI    string
	Offset int64 // bytes
	Size   int64 // 0 for all that is there
}

// A SegmentOf is a segment of a media playlist.
type MediaSegment struct {
	Range
	Length time.Duration
	Time   time.Time // EXT-X-PROGRAM-DATE-TIME; zero if it is not said of this very segment
	Gap    bool      // it is not there
	Break  bool      // the encoder began anew with it: EXT-X-DISCONTINUITY, or the same EXT-X-MAP once more
	Init   int       // the index in Inits of what it begins with, -1 if nothing

	Locks     []EncryptionKey // the key of any opens it; none: it is not encrypted
	InitLocks []EncryptionKey // the same of what it begins with
}

// A PartOf is a part of a segment.
type PartialSegment struct {
	URI    string
	Gap    bool
	Length time.Duration
}

// First is the number of the first segment that is listed.
func (h *HLS) First() uint64 { return h.Sequence + h.Skipped }

// Next is the number of the segment to come.
func (h *HLS) Next() uint64 { return h.First() + uint64(len(h.Segments)) }

// Sound is the URI of the playlist that has the sound of a variant, in the language that players take unasked. It is "" where the
// variant has the sound itself, or none.
func (h *HLS) AudioURI(of *Variant) string {
	var best Variant
	for _, v := range h.Variants {
		if v.Rendition && v.Audio != "" && v.Audio == of.Audio && (best.URI == "" || v.Default && !best.Default) {
			best = v
		}
	}
	return best.URI
}

// ErrNotHLS says that a text is no playlist of HLS. Lists of radio stations and television channels
// have the same name and begin alike.
var ErrNotHLS = errors.New("not a playlist of HLS")

// ReadHLS reads a playlist. It fails for a text that is none, and for numbers beyond MaxSequence.
func ReadHLS(text []byte) (*HLS, error) {
	if !IsHLS(text) || len(text) > MaxSize {
		return nil, ErrNotHLS
	}
	r := hlsParser{hls: &HLS{}, init: -1}
	for line := range strings.Lines(string(normalizeText(text))) {
		line = strings.TrimSpace(line)
		switch {
		case line == "":
		case line[0] == '#':
			tag, value, _ := strings.Cut(line, ":")
			r.tag(tag, strings.TrimSpace(value))
		case r.expectURI:
			r.uri(r.expand(line))
		}
	}
	switch {
	case r.err != nil:
		return nil, r.err
	case !r.hlsOnly:
		return nil, ErrNotHLS
	}
	r.hls.Break = r.segment.Break
	return r.hls, nil
}

// A reader is a playlist that is being read.
type hlsParser struct {
	hls     *HLS
	hlsOnly bool // it has a tag that no other list has
	err     error

	variant       Variant         // whose URI comes
	segment       MediaSegment    // whose URI comes
	init          int             // the index of the latest EXT-X-MAP
	keys          []EncryptionKey // of what comes, one of each format; replaced, never changed
	initKeys      []EncryptionKey // those of the latest EXT-X-MAP
	relativeRange bool            // the segment has a BYTERANGE without a place
	expectURI     bool            // a tag has announced a URI: players take other lines for remarks

	variables []string // names as they are used, and values by turns (EXT-X-DEFINE)
	replacer  *strings.Replacer
	expanded  int // bytes that it has returned
}

func (r *hlsParser) tag(tag, value string) {
	h := r.hls
	r.hlsOnly = r.hlsOnly || strings.HasPrefix(tag, "#EXT-X-")
	switch tag {
	case "#EXT-X-STREAM-INF":
		h.Multivariant = true
		r.variant, r.expectURI = Variant{Bandwidth: r.bandwidth(value), Codecs: r.attribute(value, "CODECS"), Audio: r.attribute(value, "AUDIO")}, true
	case "#EXT-X-I-FRAME-STREAM-INF":
		h.Multivariant = true
		r.add(Variant{URI: r.attribute(value, "URI"), Bandwidth: r.bandwidth(value), IFrames: true})
	case "#EXT-X-MEDIA":
		h.Multivariant = true
		v := Variant{URI: r.attribute(value, "URI"), Rendition: true, Default: r.attribute(value, "DEFAULT") == "YES"}
		if r.attribute(value, "TYPE") == "AUDIO" {
			v.Audio = r.attribute(value, "GROUP-ID")
		}
		r.add(v)
	case "#EXT-X-DEFINE":
		r.define(value)
	case "#EXT-X-TARGETDURATION":
		h.Target = parseSeconds(value)
	case "#EXT-X-MEDIA-SEQUENCE":
		h.Sequence = r.number(tag, value)
	case "#EXT-X-DISCONTINUITY-SEQUENCE":
		h.Discontinuity = r.number(tag, value)
	case "#EXT-X-SKIP":
		h.Skipped = r.number(tag, r.attribute(value, "SKIPPED-SEGMENTS"))
	case "#EXT-X-ENDLIST":
		h.Ended, h.Stored = true, true
	case "#EXT-X-PLAYLIST-TYPE":
		h.VOD = value == "VOD"
		h.Stored = h.Stored || h.VOD
	case "#EXT-X-INDEPENDENT-SEGMENTS":
		h.Independent = true
	case "#EXT-X-SERVER-CONTROL":
		h.Blocks = r.attribute(value, "CAN-BLOCK-RELOAD") == "YES"
	case "#EXT-X-PART-INF":
		h.PartTarget = parseSeconds(r.attribute(value, "PART-TARGET"))
	default:
		r.segmentTag(tag, value)
	}
}

// segmentTag reads what is said of one segment, or of a piece of one.
func (r *hlsParser) segmentTag(tag, value string) {
	h := r.hls
	switch tag {
	case "#EXTINF":
		length, _, _ := strings.Cut(value, ",")
		r.segment.Length, r.expectURI = parseSeconds(length), true
	case "#EXT-X-BYTERANGE":
		r.segment.Size, r.segment.Offset, r.relativeRange = parseByteRange(value)
	case "#EXT-X-GAP":
		r.segment.Gap = true
	case "#EXT-X-DISCONTINUITY":
		r.segment.Break = true
	case "#EXT-X-PROGRAM-DATE-TIME":
		r.segment.Time = parseDateTime(value)
	case "#EXT-X-KEY":
		r.key(value)
	case "#EXT-X-MAP":
		m := Range{URI: r.attribute(value, "URI")}
		m.Size, m.Offset, _ = parseByteRange(r.attribute(value, "BYTERANGE"))
		r.segment.Break = r.segment.Break || r.init >= 0 && h.Inits[r.init] == m
		h.Inits = append(h.Inits, m)
		r.init, r.initKeys = len(h.Inits)-1, r.keys
	case "#EXT-X-PART":
		h.Parts = append(h.Parts, PartialSegment{r.attribute(value, "URI"), r.attribute(value, "GAP") == "YES", parseSeconds(r.attribute(value, "DURATION"))})
		h.Open++
	case "#EXT-X-PRELOAD-HINT":
		uri := r.attribute(value, "URI")
		if r.attribute(value, "TYPE") == "PART" {
			h.Hint = uri
		}
		h.Hints = append(h.Hints, uri)
	}
}

// uri ends what was said before it: a variant or a segment.
func (r *hlsParser) uri(uri string) {
	h := r.hls
	if h.Multivariant {
		r.variant.URI = uri
		r.add(r.variant)
		r.variant, r.expectURI = Variant{}, false
		return
	}
	s := r.segment
	s.URI, s.Init, s.Locks, s.InitLocks = uri, r.init, r.keys, r.initKeys
	// A range without a place is behind the one before (RFC 8216 §4.3.2.2).
	if n := len(h.Segments); r.relativeRange && n > 0 && h.Segments[n-1].URI == uri {
		s.Offset = h.Segments[n-1].Offset + h.Segments[n-1].Size
	}
	h.Segments = append(h.Segments, s)
	r.segment, r.relativeRange, r.expectURI, h.Open = MediaSegment{}, false, false, 0
}

// maxLocks is how many ways there are to open one segment at most.
const maxKeyFormats = 4

// key takes what opens all that follows. One of another format stands beside those before it.
func (r *hlsParser) key(value string) {
	k := EncryptionKey{r.attribute(value, "METHOD"), r.attribute(value, "KEYFORMAT"), r.attribute(value, "URI"), r.attribute(value, "IV")}
	if k.Method == "NONE" {
		r.keys = nil
		return
	}
	if k.Format == "" {
		k.Format = "identity"
	}
	others := slices.DeleteFunc(slices.Clone(r.keys), func(o EncryptionKey) bool { return o.Format == k.Format })
	if len(others) < maxKeyFormats {
		r.keys = append(others, k)
	}
}

func (r *hlsParser) add(v Variant) {
	if v.URI != "" { // renditions that are in the variants' own segments have none
		r.hls.Variants = append(r.hls.Variants, v)
	}
}

func (r *hlsParser) bandwidth(list string) int64 { return parseBitrate(r.attribute(list, "BANDWIDTH")) }

// attribute returns one value of an attribute list; "" for none.
func (r *hlsParser) attribute(list, name string) string {
	for n, v := range attributes(list) {
		if n == name {
			return r.expand(v)
		}
	}
	return ""
}

// number reads as much of a number as there is, as players do.
func (r *hlsParser) number(tag, s string) uint64 {
	digits := len(s) - len(strings.TrimLeft(s, "0123456789"))
	r.hls.Misnumbered = r.hls.Misnumbered || digits == 0 || digits < len(s)
	if digits == 0 {
		return 0
	}
	n, err := strconv.ParseUint(s[:digits], 10, 64)
	if r.err == nil && (err != nil || n > MaxSequence) {
		r.err = fmt.Errorf("%s: %.40q is beyond all numbers of segments", tag, s)
	}
	return n
}

// byteRange reads n[@o]; relative is true without a place. Of what is none the length is 0.
func parseByteRange(s string) (length, offset int64, relative bool) {
	n, o, placed := strings.Cut(s, "@")
	length, err := strconv.ParseInt(n, 10, 64)
	if err != nil || length < 0 {
		return 0, 0, false
	}
	if placed {
		offset, err = strconv.ParseInt(o, 10, 64)
		if err != nil || offset < 0 {
			return 0, 0, false
		}
	}
	return length, offset, !placed
}

const (
	maxVariables = 32
	maxName      = 64   // bytes of a variable's name
	maxVariable  = 1024 // and of its value
)

// define takes a variable. Of IMPORT and QUERYPARAM the value is not known here: URIs with those
// keep "{$name}", which is part of no URI.
func (r *hlsParser) define(list string) {
	name, value := r.attribute(list, "NAME"), r.attribute(list, "VALUE")
	if name != "" && len(name) <= maxName && len(value) <= maxVariable && len(r.variables) < 2*maxVariables {
		r.variables = append(r.variables, "{$"+name+"}", value)
		r.replacer = strings.NewReplacer(r.variables...)
	}
}

// replaced puts the values of variables in, as long as the whole does not get much longer by it.
func (r *hlsParser) expand(s string) string {
	if r.replacer == nil || len(s) > maxURI || r.expanded > MaxSize || !strings.Contains(s, "{$") {
		return s
	}
	t := r.replacer.Replace(s)
	r.expanded += len(t)
	return t
}
